//! Live queries: the result of a service's query, and a new one whenever it changes.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::commands::parse;
use crate::error::RefusalData;
use crate::keys::{encoded, to_json};
use crate::stream::{Item, Stream};
use crate::transport::Call;
use crate::{Client, Error, Failure};

/// The result of a live query at one point of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Update<T> {
    /// The result reflects exactly the log entries up to this index. It never decreases.
    pub index: u64,
    /// The result of the query, or the error that the service returned. Such an error does not end the live query.
    pub result: Result<T, Failure>,
}

/// A live query. It continues on another node if its node fails.
#[derive(Debug)]
pub struct LiveQuery {
    stream: Stream,
    last: Option<Result<Bytes, Failure>>,
}

impl LiveQuery {
    /// Returns the current result at the first call, and then waits for a different one. Results that were current only
    /// briefly may be skipped.
    ///
    /// # Errors
    /// If the cluster refuses the query, or no node can continue it within the client's timeout. The call can be repeated.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Update<T>, Error> {
        let Update { index, result } = self.next_bytes().await?;
        let result = match result {
            Ok(json) => Ok(parse(&json)?),
            Err(failure) => Err(failure),
        };
        Ok(Update { index, result })
    }

    /// As [`next`](Self::next), with JSON as it is.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn next_bytes(&mut self) -> Result<Update<Bytes>, Error> {
        loop {
            let item = self.stream.next().await?;
            // A live query has no position to resume from: another node runs the query again.
            let index = self.stream.position.take().and_then(|id| id.parse().ok());
            let (Item::Event(event), Some(index)) = (item, index) else {
                continue;
            };
            let result = match &event.kind[..] {
                "result" => Ok(Bytes::from(event.data)),
                "refused" => {
                    let failure: Failure = self.stream.parse(&event)?;
                    let RefusalData { data } = self.stream.parse(&event)?;
                    Err(failure.with_data(data))
                }
                // A kind that newer nodes may send.
                _ => continue,
            };
            if self.last.replace(result.clone()).as_ref() != Some(&result) {
                return Ok(Update { index, result });
            }
        }
    }
}

impl Client {
    /// Follows a query of this client's [state machine](Self::machine). Sends no request before the first `next`.
    pub fn live(&self, name: &str, arguments: &impl Serialize) -> LiveQuery {
        self.live_bytes(name, to_json(arguments))
    }

    /// As [`live`](Self::live), with JSON as it is.
    pub fn live_bytes(&self, name: &str, arguments: impl Into<Bytes>) -> LiveQuery {
        let target = self.route(&format!("queries/{}?watch=true", encoded(name)));
        let call = Call {
            is_stream: true,
            ..Call::post(target, arguments)
        };
        LiveQuery {
            stream: Stream::new(self, call, None),
            last: None,
        }
    }
}
