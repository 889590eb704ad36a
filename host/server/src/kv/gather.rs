//! etcd's range reads. A range is read in pieces, so that no single call into the module takes long.

use std::sync::Arc;

use rkv_kv_api::etcd::{RangeRequest, RangeResponse, ResponseHeader};
use rkv_kv_api::{Message, Refusal, answer, query};
use rkv_raft::ReadError;
use tokio::sync::OwnedSemaphorePermit;

use super::gathering::{Gathering, PIECE_BYTES, PIECE_KEYS};
use super::piece::{EncodedKvs, Piece};
use super::{Consistency, Error, Service, limited};

/// The maximum size of the keys and values in a page. A page with a single key may be larger.
pub(super) const PAGE_BYTES: u64 = 1 << 20;

/// Responses up to this size bypass the shared memory budget, so that large responses cannot starve them.
const UNCOUNTED_BYTES: usize = 64 << 10;

/// How often the checksum of the current revision is begun.
const CHECKSUM_ATTEMPTS: usize = 5;

/// A response's share of the memory budget. Keep it until the response is sent.
pub(crate) type Reservation = Option<Arc<OwnedSemaphorePermit>>;

/// The result of [`Service::range`].
#[derive(Debug)]
pub(crate) struct Listed {
    /// The revision of the store.
    pub(crate) revision: i64,
    /// Lacks the keys in `encoded`.
    pub(crate) response: RangeResponse,
    pub(crate) encoded: EncodedKvs,
    /// `None` for a small response.
    pub(crate) reserved: Reservation,
}

impl Listed {
    /// The response with all keys.
    pub(crate) fn decode(self) -> Result<RangeResponse, Error> {
        whole((self.response, self.encoded))
    }
}

fn whole((mut response, encoded): (RangeResponse, EncodedKvs)) -> Result<RangeResponse, Error> {
    if encoded.keys > 0 {
        response.kvs = encoded.decode()?;
    }
    Ok(response)
}

impl Service {
    /// Reads a range.
    pub(crate) async fn range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<Listed, Error> {
        let mut gathering = Gathering::new(request)?;
        let mut reserved = None;
        let mut piece = self.piece(&gathering, consistency).await?;
        let revision = piece.revision;
        while gathering.add(piece)? {
            self.reserve(&mut reserved, gathering.bytes())?;
            // A stale read is enough: this node has already applied the revision of the first piece.
            piece = self.piece(&gathering, Consistency::Stale).await?;
        }
        self.reserve(&mut reserved, gathering.bytes())?;
        let (response, encoded) = gathering.finish();
        Ok(Listed {
            revision,
            response,
            encoded,
            reserved: reserved.map(Arc::new),
        })
    }

    async fn piece(&self, of: &Gathering, consistency: Consistency) -> Result<Piece, Error> {
        let query = limited(query::Kind::Range(of.next.clone()), PIECE_BYTES as u64);
        Piece::of(self.ask_encoded(query, consistency).await?)
    }

    /// Prepares to read a range in chunks. The request must not ask for an order other than ascending by key.
    pub(crate) fn chunks(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<Chunks, Error> {
        Ok(Chunks {
            service: self.clone(),
            gathering: Some(Gathering::new(request)?),
            consistency,
            revision: None,
            reserved: None,
        })
    }

    /// Grows a response's share of the memory budget to `bytes`.
    fn reserve(
        &self,
        reserved: &mut Option<OwnedSemaphorePermit>,
        bytes: usize,
    ) -> Result<(), Error> {
        let before = reserved
            .as_ref()
            .map_or(0, OwnedSemaphorePermit::num_permits);
        if bytes <= UNCOUNTED_BYTES || bytes <= before {
            return Ok(());
        }
        if bytes > self.limits.max_answer_bytes {
            return Err(Error::RefusedRead(Refusal::AnswerTooLarge));
        }
        let missing = u32::try_from(bytes - before).unwrap_or(u32::MAX);
        let more = Arc::clone(&self.answers).try_acquire_many_owned(missing);
        let more = more.map_err(|_| ReadError::Overloaded)?;
        match reserved {
            Some(reserved) => reserved.merge(more),
            None => *reserved = Some(more),
        }
        Ok(())
    }

    /// A checksum of all keys at a revision, which is equal on all nodes. Returns the revision that was read.
    pub(crate) async fn checksum(&self, revision: i64) -> Result<(i64, u32), Error> {
        for _ in 1..CHECKSUM_ATTEMPTS {
            match self.try_checksum(revision).await {
                // A compaction has overtaken the scan, and the client has not asked for that revision.
                Err(Error::RefusedRead(Refusal::Compacted)) if revision == 0 => {}
                result => return result,
            }
        }
        self.try_checksum(revision).await
    }

    async fn try_checksum(&self, revision: i64) -> Result<(i64, u32), Error> {
        let mut request = RangeRequest {
            key: vec![0],
            range_end: vec![0],
            revision,
            no_count: true,
            max_visited: PIECE_KEYS,
            ..RangeRequest::default()
        };
        // Start at 1: clients treat 0, the checksum of empty input, as a missing checksum.
        let mut hasher = crc32fast::Hasher::new_with_initial(1);
        loop {
            let (present, found) = self.first_page(request.clone(), Consistency::Stale).await?;
            if request.revision == 0 {
                request.revision = present;
            }
            for kv in found.kvs {
                hasher.update(&kv.encode_length_delimited_to_vec());
            }
            if found.next_key.is_empty() {
                return Ok((request.revision, hasher.finalize()));
            }
            request.key = found.next_key;
        }
    }

    /// Reads as much of a range as one call returns.
    pub(super) async fn first_page(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<(i64, RangeResponse), Error> {
        let query = limited(query::Kind::Range(request), PAGE_BYTES);
        expect_range(self.ask(query, consistency).await?)
    }
}

/// Fails unless the store has answered with a range. Also returns the store's revision.
pub(super) fn expect_range(answer: (i64, answer::Kind)) -> Result<(i64, RangeResponse), Error> {
    match answer {
        (revision, answer::Kind::Range(found)) => Ok((revision, found)),
        _ => Err(Error::BrokenModule),
    }
}

/// A range at one revision, of which only one chunk is in memory.
pub(crate) struct Chunks {
    service: Service,
    /// `None` after the last chunk, and after an error.
    gathering: Option<Gathering>,
    consistency: Consistency,
    /// The store's revision at the first piece.
    revision: Option<i64>,
    reserved: Option<OwnedSemaphorePermit>,
}

impl Chunks {
    /// Reads the next chunk. Only the last chunk has `more`, `count`, and a header with the store's revision.
    pub(crate) async fn next(&mut self) -> Result<Option<RangeResponse>, Error> {
        let Some(mut gathering) = self.gathering.take() else {
            return Ok(None);
        };
        loop {
            let consistency = std::mem::replace(&mut self.consistency, Consistency::Stale);
            let piece = self.service.piece(&gathering, consistency).await?;
            let revision = *self.revision.get_or_insert(piece.revision);
            if !gathering.add(piece)? {
                self.service
                    .reserve(&mut self.reserved, gathering.bytes())?;
                let mut last = whole(gathering.finish())?;
                last.header = Some(ResponseHeader {
                    revision,
                    ..ResponseHeader::default()
                });
                return Ok(Some(last));
            }
            // A whole piece, so that a busy node refuses the first chunk rather than a later one.
            let bytes = gathering.bytes().max(PIECE_BYTES);
            self.service.reserve(&mut self.reserved, bytes)?;
            if let Some(chunk) = gathering.take_chunk() {
                self.gathering = Some(gathering);
                return whole((RangeResponse::default(), chunk)).map(Some);
            }
        }
    }
}
