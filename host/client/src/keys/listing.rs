//! Reads a list of keys line by line, as the node sends it.

use std::time::Duration;

use rkv_api::store::EndOfList;
use serde::Deserialize;

use crate::Error;
use crate::answer::Answer;
use crate::json::KeyValue;

/// Keys of one revision that are being read.
#[derive(Debug)]
pub struct Listing {
    answer: Answer,
    timeout: Duration,
    received: Vec<u8>,
    revision: Option<i64>,
}

impl Listing {
    pub(super) fn new(answer: Answer, timeout: Duration) -> Self {
        Self {
            answer,
            timeout,
            received: Vec::new(),
            revision: None,
        }
    }

    /// The next key. `None` after the last one.
    ///
    /// # Errors
    /// If the response ends early, or stalls for longer than the client's timeout.
    pub async fn next(&mut self) -> Result<Option<KeyValue>, Error> {
        self.next_as().await
    }

    /// As [`next`](Self::next), with the seconds that the key's lease has left. Only a listing of the rollback state has them.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn next_with_ttl(&mut self) -> Result<Option<(KeyValue, Option<u64>)>, Error> {
        #[derive(Deserialize)]
        struct Line {
            #[serde(flatten)]
            kv: KeyValue,
            ttl: Option<u64>,
        }
        Ok(self.next_as().await?.map(|line: Line| (line.kv, line.ttl)))
    }

    async fn next_as<T: serde::de::DeserializeOwned>(&mut self) -> Result<Option<T>, Error> {
        while self.revision.is_none() {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.received.drain(..=end).collect();
                if line.starts_with(b"{\"complete\"") {
                    self.revision = Some(self.answer.parse::<EndOfList>(&line)?.revision);
                    break;
                }
                return self.answer.parse(&line).map(Some);
            }
            let piece = self.answer.piece(self.timeout).await;
            let piece = piece.and_then(|piece| piece.ok_or("its last line is missing".to_owned()));
            let piece = piece.map_err(|reason| self.answer.broken("the list", &reason))?;
            self.received.extend_from_slice(&piece);
        }
        Ok(None)
    }

    /// The revision that was read. Available after the last key.
    pub fn revision(&self) -> Option<i64> {
        self.revision
    }
}
