//! The store's messages as short texts. The texts omit revisions and the ids of leases, which depend on the state.

use std::collections::BTreeSet;

use rkv_kv_api::etcd::{
    self, DeleteRangeResponse, EventType, KeyValue, Outcome, RangeResponse, TxnResponse,
};
use rkv_kv_api::{Query, answer, command, query, reply};
use rkv_wasm::Event;

use crate::excerpt::excerpt;

pub(super) fn command(kind: &command::Kind) -> &'static str {
    use command::Kind;
    match kind {
        Kind::Put(_) => "a put",
        Kind::DeleteRange(_) => "a delete",
        Kind::Txn(_) => "a transaction",
        Kind::Compact(_) => "a compaction",
        Kind::Grant(_) => "the grant of a lease",
        Kind::Revoke(_) => "the revocation of a lease",
        Kind::KeepAlive(_) => "the renewal of a lease",
        Kind::Add(_) => "an addition",
        Kind::LimitHistory(_) => "a limit of the history",
        Kind::PutAll(_) => "a put of many keys",
        Kind::DeletePart(_) => "a delete in parts",
        Kind::EndLease(_) => "the end of a large lease",
    }
}

pub(super) fn query(query: &Query) -> &'static str {
    use query::Kind;
    match &query.kind {
        Some(Kind::Range(range)) if range.range_end.is_empty() => "a get",
        Some(Kind::Range(_)) => "a read of a range",
        Some(Kind::Changes(_)) => "a watch",
        Some(Kind::TimeToLive(_)) => "a read of a lease",
        Some(Kind::Txn(_)) => "a transaction that only reads",
        Some(Kind::Leases(_)) => "the list of leases",
        Some(Kind::Status(_)) | None => "the status",
    }
}

pub(super) fn refusal(code: u32) -> String {
    format!("refused with code {code}")
}

fn list<T>(items: impl IntoIterator<Item = T>, show: impl Fn(T) -> String) -> String {
    let items: Vec<String> = items.into_iter().map(show).collect();
    format!("[{}]", items.join(", "))
}

/// Writes keys without this prefix.
#[derive(Clone, Copy)]
pub(super) struct Words<'a>(pub(super) &'a [u8]);

impl Words<'_> {
    pub(super) fn reply(self, kind: Option<&reply::Kind>) -> String {
        use reply::Kind;
        match kind {
            None => "done".to_owned(),
            Some(Kind::Put(put)) => format!("put{}", self.before(&put.prev_kv)),
            Some(Kind::DeleteRange(deleted)) => self.deleted(deleted),
            Some(Kind::Txn(txn)) => self.txn(txn),
            Some(Kind::Grant(lease)) => format!("a lease of {} s", lease.ttl),
            Some(Kind::KeepAlive(kept)) => format!("renewed for {:?} s", kept.ttls),
            Some(Kind::Add(sum)) => format!("sum {}", sum.value),
            Some(Kind::DeletePart(part)) => {
                format!("deleted {}{}", part.deleted, self.next(&part.next_key))
            }
        }
    }

    pub(super) fn answer(self, kind: Option<&answer::Kind>) -> String {
        use answer::Kind;
        match kind {
            None => "no answer".to_owned(),
            Some(Kind::Range(range)) => self.range(range),
            Some(Kind::Changes(changes)) => list(&changes.revisions, |revision| {
                list(&revision.events, |event| self.change(event))
            }),
            Some(Kind::TimeToLive(lease)) if lease.ttl < 0 => "no lease".to_owned(),
            Some(Kind::TimeToLive(lease)) => {
                let keys = list(&lease.keys, |key| self.key(key));
                format!("{} of {} s left, keys {keys}", lease.ttl, lease.granted_ttl)
            }
            Some(Kind::Txn(txn)) => self.txn(txn),
            Some(Kind::Status(_)) => "a status".to_owned(),
            Some(Kind::Leases(_)) => "a list of leases".to_owned(),
        }
    }

    /// The keys with the prefix that have an event. Events wake the watches of a node.
    pub(super) fn events(self, events: &[Event]) -> String {
        let own = events.iter().filter(|event| event.key.starts_with(self.0));
        let keys: BTreeSet<String> = own.map(|event| self.key(&event.key)).collect();
        match keys.len() {
            0 => String::new(),
            1..=3 => format!(" with events {}", list(keys, |key| key)),
            count => format!(" with {count} events"),
        }
    }

    fn key(self, key: &[u8]) -> String {
        excerpt(key.strip_prefix(self.0).unwrap_or(key))
    }

    fn pair(self, pair: &KeyValue) -> String {
        let (key, value) = (self.key(&pair.key), excerpt(&pair.value));
        match pair.version {
            1 => format!("{key}={value}"),
            version => format!("{key}={value} v{version}"),
        }
    }

    fn before<'a>(self, pairs: impl IntoIterator<Item = &'a KeyValue>) -> String {
        let pairs = pairs.into_iter();
        pairs.fold(String::new(), |text, pair| {
            text + " was " + &self.pair(pair)
        })
    }

    fn next(self, key: &[u8]) -> String {
        match key {
            [] => String::new(),
            key => format!(" next {}", self.key(key)),
        }
    }

    fn range(self, range: &RangeResponse) -> String {
        let mut text = list(&range.kvs, |pair| self.pair(pair));
        if range.count != range.kvs.len() as i64 {
            text += &format!(" count {}", range.count);
        }
        if range.more {
            text += " more";
        }
        text + &self.next(&range.next_key)
    }

    fn deleted(self, deleted: &DeleteRangeResponse) -> String {
        let before = self.before(&deleted.prev_kvs);
        format!("deleted {}{before}", deleted.deleted)
    }

    /// The decoder limits how deeply transactions are nested.
    fn txn(self, txn: &TxnResponse) -> String {
        let results = list(&txn.responses, |step| match &step.response {
            None => "nothing".to_owned(),
            Some(Outcome::Range(range)) => self.range(range),
            Some(Outcome::Put(put)) => format!("put{}", self.before(&put.prev_kv)),
            Some(Outcome::DeleteRange(deleted)) => self.deleted(deleted),
            Some(Outcome::Txn(txn)) => self.txn(txn),
            Some(Outcome::Add(sum)) => format!("sum {}", sum.value),
        });
        format!("{} {results}", if txn.succeeded { "then" } else { "else" })
    }

    fn change(self, change: &etcd::Event) -> String {
        let text = match &change.kv {
            None => "no key".to_owned(),
            Some(pair) if change.r#type == EventType::Delete as i32 => {
                format!("{} deleted", self.key(&pair.key))
            }
            Some(pair) => self.pair(pair),
        };
        text + &self.before(&change.prev_kv)
    }
}
