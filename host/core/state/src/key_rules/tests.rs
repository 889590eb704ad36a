use std::collections::BTreeSet;

use prost::Message;
use rkv_kv_api::{
    Answer, Command as StoreCommand, Query, RULE_FAILED, command::Kind, etcd, prefix_end,
};
use rkv_types::{Failure, Limits};
use rkv_wasm::with_guest_stack;

use super::*;
use crate::testing::{activation, at, command, setup};
use crate::{Command, Failed, Rules, State, Stored};

/// The bundled store with its rules. Each entry takes a millisecond.
struct Store {
    state: Stored,
    now_ms: u64,
}

fn with_store(test: impl FnOnce(Store) + Send) {
    // The rules then have the smallest room for private pairs.
    let setup = setup(
        "store",
        Limits {
            quota_bytes: 16 << 20,
            ..Limits::DEFAULT
        },
    );
    let open = || Stored::open(setup.clone(), None, activation(0)).unwrap();
    with_guest_stack(|| {
        test(Store {
            state: open(),
            now_ms: 0,
        })
    })
    .unwrap();
}

/// A rule that is named after its module.
fn rule(name: &str, prefix: &str, settings: &[(&str, &str)]) -> KeyRule {
    let settings = settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let identity = u64::from(name.as_bytes()[0]);
    KeyRule {
        name: name.to_owned(),
        module: setup(name, Limits::DEFAULT)
            .module
            .with_settings(&settings.collect()),
        prefix: prefix.to_owned(),
        readable: prefix.to_owned(),
        warns: false,
        ignores_values: name == "quota",
        since: identity,
        pairs_since: identity,
        is_outgoing: false,
    }
}

impl Store {
    fn send(&mut self, bytes: Vec<u8>) -> Result<(), Failure> {
        self.now_ms += 1;
        let command = Command {
            bytes: bytes.into(),
            ..command(self.now_ms, "")
        };
        match self
            .state
            .apply(&[command], Rules::NEWEST)
            .unwrap()
            .remove(0)
            .response
        {
            Ok(_) => Ok(()),
            Err(Failed::Refused(failure)) => Err(failure),
            Err(other) => panic!("{other:?}"),
        }
    }

    fn put_for(&mut self, key: &str, value: &str, ttl: i64) -> Result<(), Failure> {
        let put = etcd::PutRequest {
            key: key.into(),
            value: value.into(),
            ttl,
            ..Default::default()
        };
        self.send(StoreCommand::from(Kind::Put(put)).encode_to_vec())
    }

    fn put(&mut self, key: &str, value: &str) -> Result<(), Failure> {
        self.put_for(key, value, 0)
    }

    fn refusal(&mut self, key: &str, value: &str) -> String {
        self.put(key, value).unwrap_err().message
    }

    fn delete_prefix(&mut self, prefix: &str) -> Result<(), Failure> {
        let delete = etcd::DeleteRangeRequest {
            key: prefix.into(),
            range_end: prefix_end(prefix.as_bytes()),
            prev_kv: false,
        };
        self.send(StoreCommand::from(Kind::DeleteRange(delete)).encode_to_vec())
    }

    fn has(&mut self, key: &str) -> bool {
        let answers = self
            .state
            .query(at(self.now_ms), None, &[&Query::get(key).encode_to_vec()]);
        Answer::decode(&answers.unwrap().remove(0).unwrap()[..])
            .unwrap()
            .into_kv()
            .is_some()
    }

    /// Lets time pass, and ticks until the rules have nothing left to do.
    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        for _ in 0..100 {
            self.send(Vec::new()).unwrap();
            if self.state.usage().wake_ms.is_none_or(|ms| ms > self.now_ms) {
                return;
            }
        }
        panic!("the rules never finish");
    }

    fn progress(&self, name: &str) -> &Progress {
        self.state
            .rule_progress()
            .find(|(rule, _)| *rule == name)
            .unwrap()
            .1
    }
}

#[test]
fn a_quota_rule_added_during_writes_counts_the_keys_exactly() {
    with_store(|mut store| {
        let (mut rng, mut keys) = (fastrand::Rng::with_seed(7), BTreeSet::new());
        for number in (0..8_000).step_by(2) {
            keys.insert(format!("a/{number:04}"));
        }
        keys.iter().for_each(|key| store.put(key, "v").unwrap());
        let quota = |limit| vec![rule("quota", "a/", &[("keys", limit)])];
        store.state.set_rules(quota("100000")).unwrap();
        let mut steps = 0;
        while store.progress("quota").is_starting() {
            for _ in 0..40 {
                let key = format!("a/{:04}", rng.u32(..8_000));
                if rng.u8(..4) == 0 {
                    store.delete_prefix(&key[..5]).unwrap();
                    keys.retain(|other| !other.starts_with(&key[..5]));
                } else {
                    store.put(&key, "other").unwrap();
                    keys.insert(key);
                }
            }
            store.put_for(&format!("a/{steps}-short"), "v", 1).unwrap();
            store.now_ms += 400;
            store.send(Vec::new()).unwrap();
            steps += 1;
        }
        assert!(steps > 3, "{steps}");
        store.wait(5_000);
        store.state.set_rules(quota("1")).unwrap();
        let expected = format!(
            "rule quota: a/new exceeds the quota of 1 keys: {} are in use, and it adds 1",
            keys.len()
        );
        assert_eq!(store.refusal("a/new", ""), expected);
        store
            .put(keys.first().unwrap(), "a key that exists can change")
            .unwrap();
    });
}

#[test]
fn a_command_refused_by_one_key_rule_is_undone_along_with_the_state_of_all_rules() {
    with_store(|mut store| {
        let rules = vec![
            rule("quota", "", &[("keys", "2")]),
            rule("wild-ts", "a/", &[]),
        ];
        store.state.set_rules(rules).unwrap();
        for _ in 0..3 {
            assert_eq!(store.refusal("a/1", "count"), "rule wild-ts: 0 keys");
        }
        assert!(!store.has("a/1"));
        store.put("a/1", "").unwrap();
        store.put("b", "count").unwrap();
        assert_eq!(store.put("c", "").unwrap_err().code, 30);
        assert_eq!(
            ["quota", "wild-ts"].map(|name| store.progress(name).refusals),
            [1, 3]
        );
    });
}

#[test]
fn a_broken_rule_fails_only_the_commands_below_its_prefix() {
    with_store(|mut store| {
        store
            .state
            .set_rules(vec![rule("wild-ts", "a/", &[])])
            .unwrap();
        store.put("secret", "1").unwrap();
        store.put("a/open", "fill").unwrap();
        assert_eq!(
            store.refusal("a/x", "read a/open"),
            "rule wild-ts: fill for null"
        );
        for (value, cause) in [
            ("loop", "fuel"),
            ("throw", "thrown"),
            ("fill", "pairs"),
            ("read secret", "prefix"),
        ] {
            let Failure { code, message } = store.put("a/x", value).unwrap_err();
            assert_eq!(code, RULE_FAILED);
            assert!(
                message.starts_with("the rule wild-ts failed") && message.contains(cause),
                "{message}"
            );
            store.put("b", value).unwrap();
            store.wait(1_000);
            assert_eq!(store.refusal("a/x", "count"), "rule wild-ts: 1 keys");
        }
    });
}

#[test]
fn a_rule_that_keeps_looping_takes_a_bounded_share_of_the_fuel() {
    with_store(|mut store| {
        store
            .state
            .set_rules(vec![rule("wild-ts", "a/", &[])])
            .unwrap();
        let has_run = |_: &u32| store.refusal("a/x", "loop").contains("fuel");
        assert_eq!((0..100).filter(has_run).count(), 4);
        store.wait(1_000);
        store.put("a/x", "").unwrap();
    });
}

#[test]
fn a_rule_that_traps_on_a_key_expiry_does_not_block_the_expiry_and_recounts_its_keys() {
    with_store(|mut store| {
        store
            .state
            .set_rules(vec![rule("wild-ts", "a/", &[])])
            .unwrap();
        for (key, value, ttl) in [
            ("a/1", "fuse", 1),
            ("a/2", "", 1),
            ("a/3", "", 0),
            ("b", "", 1),
        ] {
            store.put_for(key, value, ttl).unwrap();
        }
        store.wait(3_000);
        assert_eq!(
            ["a/1", "a/2", "a/3", "b"].map(|key| store.has(key)),
            [false, false, true, false]
        );
        assert_eq!(store.refusal("a/x", "count"), "rule wild-ts: 1 keys");
    });
}

#[test]
fn a_warn_only_rule_allows_violations_and_counts_them() {
    with_store(|mut store| {
        let quota = rule("quota", "", &[("keys", "1")]);
        store
            .state
            .set_rules(vec![KeyRule {
                warns: true,
                ..quota.clone()
            }])
            .unwrap();
        for key in ["a", "b", "c"] {
            store.put(key, "").unwrap();
        }
        assert_eq!(store.progress("quota").refusals, 2);
        store.state.set_rules(vec![quota]).unwrap();
        assert!(store.refusal("d", "").contains("3 are in use"));
    });
}

#[test]
fn the_stored_state_of_a_removed_rule_is_deleted() {
    with_store(|mut store| {
        store.put("a/1", "fill").unwrap();
        let before = store.state.map().stats().live;
        store
            .state
            .set_rules(vec![rule("wild-ts", "a/", &[])])
            .unwrap();
        store.wait(1);
        assert!(store.progress("wild-ts").used_bytes > 40_000);
        store.state.set_rules(Vec::new()).unwrap();
        store.wait(1);
        assert_eq!(store.state.map().stats().live, before);
    });
}

#[test]
fn the_old_rule_version_is_enforced_until_the_new_version_has_scanned_all_keys() {
    with_store(|mut store| {
        (0..2_000).for_each(|number| store.put(&number.to_string(), "").unwrap());
        let old = rule("quota", "", &[("keys", "2000")]);
        store.state.set_rules(vec![old.clone()]).unwrap();
        store.wait(1);
        let rules = vec![
            KeyRule {
                pairs_since: 1,
                ..rule("quota", "", &[("keys", "2001")])
            },
            KeyRule {
                is_outgoing: true,
                ..old
            },
        ];
        store.state.set_rules(rules.clone()).unwrap();
        assert!(store.refusal("a", "").contains("quota of 2000 keys"));
        while store.progress("quota").is_starting() {
            store.send(Vec::new()).unwrap();
        }
        // As after a restart, before the old pairs are deleted.
        store.state.set_rules(rules).unwrap();
        store.put("a", "").unwrap();
        assert!(store.refusal("b", "").contains("quota of 2001 keys"));
    });
}

#[test]
fn a_key_can_be_renamed_at_a_full_quota() {
    with_store(|mut store| {
        store
            .state
            .set_rules(vec![rule("quota", "", &[("keys", "1")])])
            .unwrap();
        store.put("b", "").unwrap();
        let put = etcd::PutRequest {
            key: "a".into(),
            ..Default::default()
        };
        let delete = etcd::DeleteRangeRequest {
            key: "b".into(),
            ..Default::default()
        };
        let success = [
            etcd::Operation::Put(put),
            etcd::Operation::DeleteRange(delete),
        ]
        .map(|request| etcd::RequestOp {
            request: Some(request),
        });
        let rename = etcd::TxnRequest {
            success: success.into(),
            ..Default::default()
        };
        store
            .send(StoreCommand::from(Kind::Txn(rename)).encode_to_vec())
            .unwrap();
        assert!(store.refusal("c", "").contains("1 are in use"));
    });
}
