//! etcd's range reads. A range is read in pieces, so that no single call into the module takes long.

use std::cmp::Ordering;
use std::sync::Arc;

use rkv_kv_api::etcd::{
    KeyValue, RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget,
};
use rkv_kv_api::{Message, Refusal, answer, query};
use rkv_raft::ReadError;
use tokio::sync::OwnedSemaphorePermit;

use super::{Consistency, Error, Service, limited};

/// The maximum number of keys that one call into the module visits, which takes about a millisecond.
pub(super) const PIECE_KEYS: i64 = 10_000;

/// The maximum size of the keys and values in a piece. A piece with a single key may be larger.
const PIECE_BYTES: u64 = 1 << 20;

/// Responses up to this size bypass the shared memory budget, so that large responses cannot starve them.
const UNCOUNTED_BYTES: usize = 64 << 10;

/// How often the checksum of the current revision is begun.
const CHECKSUM_ATTEMPTS: usize = 5;

/// A response's share of the memory budget. Keep it until the response is sent.
pub(crate) type Reservation = Option<Arc<OwnedSemaphorePermit>>;

impl Service {
    /// Reads a range. Also returns the store's revision and the response's share of the memory budget.
    pub(crate) async fn range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<(i64, RangeResponse, Reservation), Error> {
        let mut gathering = Gathering::new(request)?;
        let mut reserved = None;
        let piece = gathering.next.clone();
        let (revision, mut found) = self.piece(piece, consistency).await?;
        while gathering.add(revision, found)? {
            self.reserve(&mut reserved, gathering.bytes)?;
            // A stale read is enough: this node has already applied the revision of the first piece.
            let piece = gathering.next.clone();
            found = self.piece(piece, Consistency::Stale).await?.1;
        }
        self.reserve(&mut reserved, gathering.bytes)?;
        Ok((revision, gathering.finish(), reserved.map(Arc::new)))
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
            let (present, found) = self.piece(request.clone(), Consistency::Stale).await?;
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

    /// Reads the first piece of a range.
    pub(super) async fn piece(
        &self,
        piece: RangeRequest,
        consistency: Consistency,
    ) -> Result<(i64, RangeResponse), Error> {
        let query = limited(query::Kind::Range(piece), PIECE_BYTES);
        match self.ask(query, consistency).await? {
            (revision, answer::Kind::Range(found)) => Ok((revision, found)),
            _ => Err(Error::BrokenModule),
        }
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
            let piece = gathering.next.clone();
            let (present, found) = self.service.piece(piece, consistency).await?;
            let revision = *self.revision.get_or_insert(present);
            if !gathering.add(revision, found)? {
                self.service.reserve(&mut self.reserved, gathering.bytes)?;
                let mut last = gathering.finish();
                last.header = Some(ResponseHeader {
                    revision,
                    ..ResponseHeader::default()
                });
                return Ok(Some(last));
            }
            // A whole piece, so that a busy node refuses the first chunk rather than a later one.
            let bytes = gathering.bytes.max(PIECE_BYTES as usize);
            self.service.reserve(&mut self.reserved, bytes)?;
            if let Some(chunk) = gathering.take_chunk() {
                self.gathering = Some(gathering);
                return Ok(Some(chunk));
            }
        }
    }
}

/// A response that is assembled from pieces.
struct Gathering {
    /// The request for the next piece.
    next: RangeRequest,
    order: SortOrder,
    target: SortTarget,
    limit: usize,
    keys_only: bool,
    response: RangeResponse,
    bytes: usize,
}

impl Gathering {
    fn new(request: RangeRequest) -> Result<Self, Error> {
        let invalid = |_| Error::RefusedRead(Refusal::InvalidSort);
        let order = SortOrder::try_from(request.sort_order).map_err(invalid)?;
        let target = SortTarget::try_from(request.sort_target).map_err(invalid)?;
        let limit = usize::try_from(request.limit).ok();
        let mut gathering = Self {
            order,
            target,
            limit: limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX),
            keys_only: request.keys_only,
            response: RangeResponse::default(),
            bytes: 0,
            next: RangeRequest {
                sort_order: SortOrder::None.into(),
                sort_target: SortTarget::Key.into(),
                max_visited: PIECE_KEYS,
                ..request
            },
        };
        if gathering.is_sorted() {
            gathering.next.limit = 0;
            gathering.next.keys_only &= target != SortTarget::Value;
        }
        Ok(gathering)
    }

    /// Whether the client wants an order other than ascending by key.
    fn is_sorted(&self) -> bool {
        self.target != SortTarget::Key || self.order == SortOrder::Descend
    }

    /// Adds a piece. Returns whether there is another.
    fn add(&mut self, revision: i64, found: RangeResponse) -> Result<bool, Error> {
        let response = &mut self.response;
        response.count += found.count;
        response.more |= found.more;
        self.bytes += found.kvs.iter().map(size).sum::<usize>();
        if response.kvs.is_empty() {
            response.kvs = found.kvs;
        } else {
            response.kvs.extend(found.kvs);
        }
        if response.kvs.len() > self.limit {
            self.cut();
        }
        if found.next_key.is_empty() {
            return Ok(false);
        }
        self.next.key = found.next_key;
        if self.next.revision <= 0 {
            self.next.revision = revision;
        }
        if !self.is_sorted() && self.limit < usize::MAX {
            let left = self.limit - self.response.kvs.len();
            // Reading one key beyond the limit shows whether there are more. After that, only count the rest.
            self.next.limit = left.max(1) as i64;
            self.next.count_only |= self.response.more;
        }
        Ok(true)
    }

    /// Removes the keys that were read so far. Keys that reach the limit stay for the last chunk, because Kubernetes
    /// rejects a chunk that has `more` and no keys.
    fn take_chunk(&mut self) -> Option<RangeResponse> {
        let taken = self.response.kvs.len();
        if taken == 0 || taken == self.limit {
            return None;
        }
        if self.limit < usize::MAX {
            self.limit -= taken;
        }
        self.bytes = 0;
        Some(RangeResponse {
            kvs: std::mem::take(&mut self.response.kvs),
            ..RangeResponse::default()
        })
    }

    /// Sorts the results and truncates them to the limit.
    fn cut(&mut self) {
        self.sort();
        self.response.kvs.truncate(self.limit);
        self.response.more = true;
        self.bytes = self.response.kvs.iter().map(size).sum();
    }

    fn sort(&mut self) {
        if !self.is_sorted() {
            return;
        }
        let (order, target) = (self.order, self.target);
        // The sort is stable, so ties stay in key order.
        self.response.kvs.sort_by(|left, right| match order {
            SortOrder::Descend => compare(target, right, left),
            SortOrder::None | SortOrder::Ascend => compare(target, left, right),
        });
    }

    fn finish(mut self) -> RangeResponse {
        self.sort();
        if self.keys_only {
            for kv in &mut self.response.kvs {
                kv.value = Vec::new();
            }
        }
        self.response
    }
}

fn size(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len()
}

fn compare(target: SortTarget, left: &KeyValue, right: &KeyValue) -> Ordering {
    match target {
        SortTarget::Key => left.key.cmp(&right.key),
        SortTarget::Version => left.version.cmp(&right.version),
        SortTarget::Create => left.create_revision.cmp(&right.create_revision),
        SortTarget::Mod => left.mod_revision.cmp(&right.mod_revision),
        SortTarget::Value => left.value.cmp(&right.value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the pairs in `keys` as the store would, in pieces of two.
    fn gather(keys: &[(&str, &str)], request: RangeRequest) -> RangeResponse {
        gather_with(keys, request, |_| {})
    }

    fn gather_with(
        keys: &[(&str, &str)],
        request: RangeRequest,
        mut between_pieces: impl FnMut(&mut Gathering),
    ) -> RangeResponse {
        let mut gathering = Gathering::new(request).ok().unwrap();
        loop {
            let request = &gathering.next;
            let rest: Vec<_> = keys
                .iter()
                .filter(|(key, _)| key.as_bytes() >= &request.key[..])
                .collect();
            let limit = match request.limit {
                0 => usize::MAX,
                limit => limit as usize,
            };
            let kv = |(key, value): &&(&str, &str)| KeyValue {
                key: (*key).into(),
                value: (*value).into(),
                ..KeyValue::default()
            };
            let visited = rest.iter().take(2);
            let is_listed = !request.count_only;
            let found = RangeResponse {
                count: visited.len() as i64,
                more: is_listed && visited.len() > limit,
                kvs: visited.take(limit).filter(|_| is_listed).map(kv).collect(),
                next_key: rest.get(2).map_or(Vec::new(), |(key, _)| (*key).into()),
                ..RangeResponse::default()
            };
            if !gathering.add(7, found).unwrap() {
                return gathering.finish();
            }
            assert_eq!(gathering.next.revision, 7);
            between_pieces(&mut gathering);
        }
    }

    fn names(response: &RangeResponse) -> String {
        let keys = response.kvs.iter();
        keys.map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
            .collect()
    }

    const KEYS: [(&str, &str); 5] = [("a", "3"), ("b", "1"), ("c", "5"), ("d", "1"), ("e", "2")];

    #[test]
    fn a_limit_holds_over_all_pieces() {
        for limit in 0..7 {
            let request = RangeRequest {
                limit,
                ..RangeRequest::default()
            };
            let response = gather(&KEYS, request);
            let expected = if limit == 0 { 5 } else { limit.min(5) };
            assert_eq!(response.kvs.len() as i64, expected);
            assert_eq!(response.more, expected < 5, "limit {limit}");
            assert_eq!(response.count, 5);
        }
    }

    #[test]
    fn chunks_add_up_to_the_response_and_none_is_empty() {
        let splits = ["ab cd e", "a", "ab", "ab c", "ab cd", "ab cd e", "ab cd e"];
        for (limit, expected) in (0..).zip(splits) {
            let request = RangeRequest {
                limit,
                ..RangeRequest::default()
            };
            let mut chunks = Vec::new();
            let last = gather_with(&KEYS, request.clone(), |gathering| {
                chunks.extend(gathering.take_chunk().as_ref().map(names));
            });
            chunks.push(names(&last));
            assert_eq!(chunks.join(" "), expected);
            let whole = gather(&KEYS, request);
            assert_eq!((last.more, last.count), (whole.more, whole.count));
        }
    }

    #[test]
    fn keys_are_sorted_before_the_limit_and_before_values_are_dropped() {
        let sorted = |target: SortTarget, order: SortOrder, limit| {
            let request = RangeRequest {
                sort_target: target.into(),
                sort_order: order.into(),
                keys_only: true,
                limit,
                ..RangeRequest::default()
            };
            let response = gather(&KEYS, request);
            assert!(response.kvs.iter().all(|kv| kv.value.is_empty()));
            assert_eq!(response.more, limit > 0 && limit < 5);
            names(&response)
        };
        assert_eq!(sorted(SortTarget::Value, SortOrder::None, 0), "bdeac");
        assert_eq!(sorted(SortTarget::Value, SortOrder::Ascend, 3), "bde");
        assert_eq!(sorted(SortTarget::Key, SortOrder::Descend, 2), "ed");
    }

    #[test]
    fn counting_returns_no_keys() {
        let request = RangeRequest {
            count_only: true,
            ..RangeRequest::default()
        };
        let response = gather(&KEYS, request);
        assert_eq!((response.count, response.kvs.len()), (5, 0));
    }
}
