//! Encodes the calls of a batch for the store. The batch sends them, after [`Service::confirm`] has checked their rights.

use bytes::Bytes;
use rkv_kv_api::etcd::{RangeRequest, RangeResponse};
use rkv_kv_api::{command, query};
use rkv_raft::{ClientCommand, ReadError};

use super::gather::{PAGE_BYTES, expect_range};
use super::{Error, Rights, Service, decode, encode, encode_query, limited, sizes};

impl Service {
    /// Validates a command, and returns it with the rights that it needs.
    pub(crate) async fn encode_command(
        &self,
        kind: command::Kind,
        client: ClientCommand,
    ) -> Result<(ClientCommand, Rights), Error> {
        self.expect_kv().await?;
        sizes::check(&kind, &self.limits)?;
        if let command::Kind::DeleteRange(delete) = &kind {
            sizes::check_key(&delete.key, &self.limits)?;
        }
        let rights = Rights::of_command(&kind);
        Ok((encode(kind, client), rights))
    }

    /// Validates a read of at most one page, and returns it with the rights that it needs.
    pub(crate) async fn encode_range(
        &self,
        mut range: RangeRequest,
    ) -> Result<(Bytes, Rights), Error> {
        self.expect_kv().await?;
        sizes::check_key(&range.key, &self.limits)?;
        range.no_count = true;
        let kind = query::Kind::Range(range);
        let rights = Rights::of_query(&kind);
        Ok((encode_query(&limited(kind, PAGE_BYTES)), rights))
    }
}

/// The store's revision, and the keys that it has found.
pub(crate) fn decode_range(
    answer: Result<Bytes, ReadError>,
) -> Result<(i64, RangeResponse), Error> {
    expect_range(decode(
        answer.map_err(|error| Error::of_query(error.into()))?,
    )?)
}
