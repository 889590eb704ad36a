//! The steps of a call whose message a batch sends.

use bytes::Bytes;

use super::cursors::Sealer;
use super::{Call, Service};
use crate::machines;
use crate::request::Problem;
use crate::request::body::Received;

/// An admitted call whose arguments are encoded.
pub(crate) struct Encoded {
    call: Call,
    sealer: Option<Sealer>,
}

impl Service {
    /// Returns the message for the module.
    pub(crate) async fn encode(
        &self,
        call: Call,
        arguments: &Received,
    ) -> Result<(Bytes, Encoded), Problem> {
        let prepared = self.prepare(&call, arguments).await?;
        let (message, sealer) = (prepared.message, prepared.sealer);
        drop(prepared.grant);
        Ok((message, Encoded { call, sealer }))
    }

    /// Fails if the caller has lost the right. Returns the auth revision that was checked.
    pub(crate) async fn confirm(&self, encoded: &Encoded) -> Result<u64, Problem> {
        Ok(self.grant(&encoded.call).await?.confirm().await?)
    }

    /// Converts the module's response to what the caller may see.
    pub(crate) async fn decode(
        &self,
        encoded: &mut Encoded,
        response: Result<Bytes, machines::Error>,
    ) -> Result<Bytes, Problem> {
        self.shown(&mut encoded.sealer, response).await
    }
}
