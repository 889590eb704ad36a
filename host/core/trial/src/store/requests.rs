//! Short forms of the requests that the scenes share. Keys are named without the prefix of the scene.

use rkv_kv_api::etcd::{DeleteRangeRequest, KeyValue, PutRequest, RangeRequest};
use rkv_kv_api::{Changes, Query, Refusal, answer, command, prefix_end, query};

use super::session::{MAX_QUIET_TICKS, Miss, Session, Tried, same};
use super::words;

/// The expected text of a refusal by the store.
pub(super) fn refused(refusal: Refusal) -> String {
    words::refusal(refusal.code())
}

impl Session {
    pub(super) fn put_request(&self, name: &str, value: &str) -> PutRequest {
        PutRequest {
            key: self.key(name),
            value: value.into(),
            ..PutRequest::default()
        }
    }

    /// Sets a key, and returns the revision.
    pub(super) fn put(&mut self, name: &str, value: &str) -> Tried<i64> {
        self.put_with(name, value, |_| ())
    }

    pub(super) fn put_with(
        &mut self,
        name: &str,
        value: &str,
        change: impl FnOnce(&mut PutRequest),
    ) -> Tried<i64> {
        let mut put = self.put_request(name, value);
        change(&mut put);
        let expected = format!("put with events [{name}]");
        Ok(self.send(command::Kind::Put(put), &expected)?.revision)
    }

    /// Sets the keys `a`, `b` and `c` to 1, 2 and 3. Returns the last revision.
    pub(super) fn put_three(&mut self) -> Tried<i64> {
        self.put("a", "1")?;
        self.put("b", "2")?;
        self.put("c", "3")
    }

    pub(super) fn delete_request(&self, name: &str) -> DeleteRangeRequest {
        DeleteRangeRequest {
            key: self.key(name),
            ..DeleteRangeRequest::default()
        }
    }

    /// Reads any key, whose name has its prefix.
    pub(super) fn pair(&mut self, key: &[u8]) -> Tried<Option<KeyValue>> {
        match self.look(Query::get(key))? {
            Some(answer::Kind::Range(mut range)) => Ok(range.kvs.pop()),
            _ => Err(Miss::Differs("a get gives no range".to_owned())),
        }
    }

    pub(super) fn get(&mut self, name: &str, expected: &str) -> Tried {
        self.ask(Query::get(self.key(name)), expected).map(drop)
    }

    /// A request for all keys of the scene.
    pub(super) fn range_request(&self) -> RangeRequest {
        RangeRequest {
            key: self.prefix.clone(),
            range_end: prefix_end(&self.prefix),
            ..RangeRequest::default()
        }
    }

    pub(super) fn range(
        &mut self,
        change: impl FnOnce(&mut RangeRequest),
        expected: &str,
    ) -> Tried {
        let mut range = self.range_request();
        change(&mut range);
        self.ask(query::Kind::Range(range), expected).map(drop)
    }

    /// Asks for the changes of the scene's keys, as a watch does.
    pub(super) fn changes(&self, from_revision: i64) -> query::Kind {
        query::Kind::Changes(Changes {
            key: self.prefix.clone(),
            range_end: prefix_end(&self.prefix),
            from_revision,
            prev_kv: true,
            ..Changes::default()
        })
    }

    /// Expects that a key exists now, and that its lease ends it within `seconds`.
    pub(super) fn expect_expiry(&mut self, name: &str, seconds: u64) -> Tried {
        let found = format!("done{}", self.wait_until_gone(&self.key(name), seconds)?);
        same("`wake`", &found, &format!("done with events [{name}]"))
    }

    /// Returns the events.
    pub(super) fn wait_until_gone(&mut self, key: &[u8], seconds: u64) -> Tried<String> {
        if self.pair(key)?.is_none() {
            return Err(Miss::Fails(
                "a key is gone before its lease ends".to_owned(),
            ));
        }
        let mut events = self.wait(seconds)?;
        // On a copy, the real leases come first, and a tick that only postpones some of them looks idle.
        for _ in 0..self.pairs() / MAX_QUIET_TICKS as u64 {
            if self.pair(key)?.is_none() {
                break;
            }
            events += &self.wait(0)?;
        }
        if self.pair(key)?.is_some() {
            return Err(Miss::Fails(
                "a lease never ends: its key still exists after the TTL. A wrapper must pass `wake` and `adopt` on to the store, \
                 and keep the store's timer"
                    .to_owned(),
            ));
        }
        Ok(events)
    }
}
