//! Assembles the response to a range request from pieces.

use std::cmp::Ordering;

use rkv_kv_api::Refusal;
use rkv_kv_api::etcd::{KeyValue, RangeRequest, RangeResponse, SortOrder, SortTarget};

use super::Error;
use super::piece::{EncodedKvs, Piece};

/// The maximum number of keys that one call into the module visits, which takes a few milliseconds.
pub(super) const PIECE_KEYS: i64 = 10_000;

/// The maximum size of the keys and values in a piece. Commands wait while a piece is read. A piece with a single key may be
/// larger.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// The maximum number of keys that one call counts. The host's map remembers counts, so only the first one takes long.
const COUNTED_KEYS: i64 = 250_000;

/// A response that is assembled from pieces.
pub(super) struct Gathering {
    /// The request for the next piece.
    pub(super) next: RangeRequest,
    order: SortOrder,
    target: SortTarget,
    limit: usize,
    keys_only: bool,
    /// Has keys only if they are sorted.
    response: RangeResponse,
    sorted_bytes: usize,
    /// The keys, unless they are sorted.
    encoded: EncodedKvs,
}

impl Gathering {
    pub(super) fn new(request: RangeRequest) -> Result<Self, Error> {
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
            sorted_bytes: 0,
            encoded: EncodedKvs::default(),
            next: RangeRequest {
                sort_order: SortOrder::None.into(),
                sort_target: SortTarget::Key.into(),
                max_visited: PIECE_KEYS,
                max_counted: COUNTED_KEYS,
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

    /// The size of the keys and values so far.
    pub(super) fn bytes(&self) -> usize {
        self.sorted_bytes + self.encoded.bytes
    }

    /// Adds a piece. Returns whether there is another.
    pub(super) fn add(&mut self, piece: Piece) -> Result<bool, Error> {
        let Piece { kvs, summary, .. } = piece;
        self.response.count += summary.count;
        self.response.more |= summary.more;
        let (visited, bytes) = (summary.count, kvs.bytes);
        if self.is_sorted() {
            self.add_sorted(kvs)?;
        } else if self.encoded.keys == self.limit {
            self.response.more |= kvs.keys > 0;
        } else {
            self.encoded.append(kvs);
        }
        if summary.next_key.is_empty() {
            return Ok(false);
        }
        self.next.key = summary.next_key;
        if self.next.revision <= 0 {
            self.next.revision = piece.revision;
        }
        if !self.is_sorted() && self.limit < usize::MAX {
            let left = self.limit.checked_sub(self.encoded.keys);
            // Reading one key beyond the limit shows whether there are more. After that, only count the rest.
            self.next.limit = left.ok_or(Error::BrokenModule)?.max(1) as i64;
            self.next.count_only |= self.response.more;
        }
        // The store reads ahead as many keys as it may visit, so ask for as many as are likely to fit.
        let fitting = visited.saturating_mul(PIECE_BYTES as i64) / bytes.max(1) as i64;
        self.next.max_visited = match self.next.count_only || visited == 0 {
            true => PIECE_KEYS,
            false => fitting.clamp(1, PIECE_KEYS),
        };
        Ok(true)
    }

    /// Keeps the first keys in the client's order, up to the limit.
    fn add_sorted(&mut self, kvs: EncodedKvs) -> Result<(), Error> {
        self.sorted_bytes += kvs.bytes;
        self.response.kvs.append(&mut kvs.decode()?);
        if self.response.kvs.len() > self.limit {
            self.sort();
            self.response.kvs.truncate(self.limit);
            self.response.more = true;
            self.sorted_bytes = self.response.kvs.iter().map(size).sum();
        }
        Ok(())
    }

    /// Removes the keys that were read so far. Keys that reach the limit stay for the last chunk, because Kubernetes
    /// rejects a chunk that has `more` and no keys.
    pub(super) fn take_chunk(&mut self) -> Option<EncodedKvs> {
        let taken = self.encoded.keys;
        if taken == 0 || taken == self.limit {
            return None;
        }
        if self.limit < usize::MAX {
            self.limit -= taken;
        }
        Some(std::mem::take(&mut self.encoded))
    }

    fn sort(&mut self) {
        let (order, target) = (self.order, self.target);
        // The sort is stable, so ties stay in key order.
        self.response.kvs.sort_by(|left, right| match order {
            SortOrder::Descend => compare(target, right, left),
            SortOrder::None | SortOrder::Ascend => compare(target, left, right),
        });
    }

    /// The response, and the keys that it still lacks.
    pub(super) fn finish(mut self) -> (RangeResponse, EncodedKvs) {
        self.sort();
        if self.keys_only {
            for kv in &mut self.response.kvs {
                kv.value = Vec::new();
            }
        }
        (self.response, self.encoded)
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
    use super::super::piece::tests::answer;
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
            if !gathering.add(Piece::of(answer(found)).unwrap()).unwrap() {
                let (mut response, encoded) = gathering.finish();
                response.kvs.extend(encoded.decode().unwrap());
                return response;
            }
            assert_eq!(gathering.next.revision, 7);
            between_pieces(&mut gathering);
        }
    }

    fn names(kvs: &[KeyValue]) -> String {
        let keys = kvs.iter();
        keys.map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
            .collect()
    }

    const KEYS: [(&str, &str); 5] = [("a", "3"), ("b", "1"), ("c", "5"), ("d", "1"), ("e", "2")];

    #[test]
    fn the_limit_applies_to_the_total_of_all_partial_results() {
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
    fn streamed_chunks_are_non_empty_and_together_equal_the_full_response() {
        let splits = ["ab cd e", "a", "ab", "ab c", "ab cd", "ab cd e", "ab cd e"];
        for (limit, expected) in (0..).zip(splits) {
            let request = RangeRequest {
                limit,
                ..RangeRequest::default()
            };
            let mut chunks = Vec::new();
            let last = gather_with(&KEYS, request.clone(), |gathering| {
                chunks.extend(
                    gathering
                        .take_chunk()
                        .map(|it| names(&it.decode().unwrap())),
                );
            });
            chunks.push(names(&last.kvs));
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
            names(&response.kvs)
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
