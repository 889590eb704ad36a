use rkv_kv_api::etcd::{KeyValue, RangeRequest, RangeResponse};
use rkv_kv_api::prefix_end;

use super::gathering::PIECE_KEYS;

/// A selection of keys to list, in key order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Range {
    pub(crate) prefix: Vec<u8>,
    /// Only list the keys after this one.
    pub(crate) after: Option<Vec<u8>>,
    /// The maximum number of keys to list.
    pub(crate) limit: Option<u32>,
    /// The revision to read. `None` for the current one.
    pub(crate) revision: Option<i64>,
    /// Whether the values are left out.
    pub(crate) keys_only: bool,
    /// Whether `prefix` selects only the key that equals it.
    pub(crate) is_key: bool,
}

/// A page of keys, all from one revision.
#[derive(Debug, PartialEq)]
pub(crate) struct Page {
    /// The revision that was read.
    pub(crate) revision: i64,
    pub(crate) kvs: Vec<KeyValue>,
    /// Whether more keys follow the last one.
    pub(crate) has_more: bool,
    /// The rest of the range. `None` if no keys remain or the limit is reached.
    pub(crate) next: Option<Range>,
}

impl Range {
    pub(super) fn request(&self) -> RangeRequest {
        let behind = |after: &Vec<u8>| [&after[..], &[0]].concat();
        let first = self.after.as_ref().map(behind).unwrap_or_default();
        let first = first.max(self.prefix.clone());
        RangeRequest {
            // A key has at least one byte.
            key: if first.is_empty() { vec![0] } else { first },
            range_end: if self.is_key {
                Vec::new()
            } else {
                prefix_end(&self.prefix)
            },
            limit: self.limit.map_or(PIECE_KEYS, i64::from).min(PIECE_KEYS),
            revision: self.revision.unwrap_or_default(),
            keys_only: self.keys_only,
            no_count: true,
            ..RangeRequest::default()
        }
    }

    /// Converts the store's response to [`Range::request`] into a page. `revision` is the store's current revision.
    pub(super) fn page(&self, revision: i64, response: RangeResponse) -> Page {
        let revision = self.revision.unwrap_or(revision);
        let listed = u32::try_from(response.kvs.len()).unwrap_or(u32::MAX);
        let left = self.limit.map(|limit| limit.saturating_sub(listed));
        let next = match response.kvs.last() {
            Some(last) if response.more && left != Some(0) => Some(Self {
                after: Some(last.key.clone()),
                limit: left,
                revision: Some(revision),
                ..self.clone()
            }),
            _ => None,
        };
        Page {
            revision,
            kvs: response.kvs,
            has_more: response.more,
            next,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(keys: &[&str], more: bool) -> RangeResponse {
        let kv = |key: &&str| KeyValue {
            key: key.as_bytes().to_vec(),
            ..KeyValue::default()
        };
        RangeResponse {
            kvs: keys.iter().map(kv).collect(),
            more,
            ..RangeResponse::default()
        }
    }

    #[test]
    fn the_next_page_starts_after_the_last_key_at_the_same_revision() {
        let range = Range {
            prefix: b"a".to_vec(),
            limit: Some(3),
            ..Range::default()
        };
        let page = range.page(7, response(&["a1", "a2"], true));
        assert_eq!(page.kvs.len(), 2);
        let next = Range {
            after: Some(b"a2".to_vec()),
            limit: Some(1),
            revision: Some(7),
            ..range
        };
        assert_eq!(page.next.as_ref(), Some(&next));
        let request = next.request();
        assert_eq!(
            (&request.key[..], &request.range_end[..]),
            (&b"a2\0"[..], &b"b"[..])
        );
        assert_eq!((request.limit, request.revision), (1, 7));
        assert_eq!(next.page(9, response(&["a3"], true)).next, None);
    }

    #[test]
    fn a_range_never_starts_before_its_prefix() {
        let first = |prefix: &str, after: Option<&str>| {
            let range = Range {
                prefix: prefix.into(),
                after: after.map(Into::into),
                ..Range::default()
            };
            range.request().key
        };
        assert_eq!(first("", None), b"\0");
        assert_eq!(first("b", Some("a")), b"b");
        assert_eq!(first("b", Some("b1")), b"b1\0");
    }
}
