//! Commands and queries in a module's own encoding.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::batch::Request;
use crate::call::Repeat;
use crate::keys::to_json;
use crate::transport::Call;
use crate::{Client, Error};

impl Client {
    /// Sends a command in the module's own encoding. It takes effect at most once, even if it is retried.
    ///
    /// # Errors
    /// See [`Error`]. A refusal of the module has its code in [`Problem::failure`](crate::Problem::failure).
    pub async fn apply_bytes(&self, command: impl Into<Bytes>) -> Result<Bytes, Error> {
        Ok(self.request(Request::apply(command)).await?.body)
    }

    /// Like [`apply_bytes`](Self::apply_bytes), for a command that only deletes data. The cluster accepts the command
    /// even if the machine or the disks are full. Only for root.
    ///
    /// # Errors
    /// As [`apply_bytes`](Self::apply_bytes).
    pub async fn apply_deletion(&self, command: impl Into<Bytes>) -> Result<Bytes, Error> {
        let call = Call::post(self.route("apply?deletes=true"), command).once();
        Ok(self.call(call, Repeat::Safe).await?.body)
    }

    /// Sends a command as JSON.
    ///
    /// # Errors
    /// As [`apply_bytes`](Self::apply_bytes).
    pub async fn apply<R: DeserializeOwned>(&self, command: &impl Serialize) -> Result<R, Error> {
        let reply = self.apply_bytes(to_json(command)).await?;
        parse(&reply)
    }

    /// Sends a query in the module's own encoding.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn query_bytes(&self, query: impl Into<Bytes>) -> Result<Bytes, Error> {
        Ok(self.request(Request::query(query)).await?.body)
    }

    /// Sends a query as JSON.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn query<A: DeserializeOwned>(&self, query: &impl Serialize) -> Result<A, Error> {
        let answer = self.query_bytes(to_json(query)).await?;
        parse(&answer)
    }
}

pub(crate) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json).map_err(|error| Error::Answer {
        node: "the state machine".to_owned(),
        reason: error.to_string(),
    })
}
