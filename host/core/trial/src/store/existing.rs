//! Tries keys that the store has already. A rule often concerns one prefix, which the keys of the script do not reach.

use std::collections::{BTreeMap, VecDeque};

use rkv_api::switch::ExistingKeys;
use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{KeyValue, PutRequest, RangeRequest};
use rkv_kv_api::{answer, prefix_end, query};

use super::PREFIX;
use super::session::{Miss, Session, Tried, ensure};
use crate::excerpt::excerpt;

const MAX_KEYS: usize = 100;
const MAX_BYTES: usize = 8 << 20;

/// The most keys and folders that are listed directly below one folder, and in all.
const MAX_CHILDREN: usize = 100;
const MAX_READS: usize = 2_000;

/// The most refusals that a report lists.
const MAX_LISTED: usize = 5;

/// One key from each folder, the shallow folders first. A folder is a prefix that ends with a slash. A key outside of all
/// folders stands for itself, but only the first few do.
pub(super) fn sample(store: &mut Session) -> Vec<KeyValue> {
    let (mut pairs, mut folders) = (Vec::<KeyValue>::new(), VecDeque::from([Vec::new()]));
    let (mut reads, mut bytes) = (0, 0);
    while let Some(folder) = folders.pop_front() {
        let (mut from, mut plain_keys) = (folder.clone(), if folder.is_empty() { 20 } else { 1 });
        for _ in 0..MAX_CHILDREN {
            reads += 1;
            if reads > MAX_READS || pairs.len() >= MAX_KEYS || bytes > MAX_BYTES {
                return pairs;
            }
            let Some(pair) = first_pair(store, &folder, from) else {
                break;
            };
            let is_wanted = match pair.key[folder.len()..]
                .iter()
                .position(|byte| *byte == b'/')
            {
                Some(at) => {
                    let below = &pair.key[..=folder.len() + at];
                    from = prefix_end(below);
                    folders.push_back(below.to_vec());
                    true
                }
                None => {
                    from = [&pair.key[..], &[0]].concat();
                    plain_keys -= 1;
                    plain_keys >= 0
                }
            };
            if is_wanted && pairs.iter().all(|other| other.key != pair.key) {
                bytes += pair.value.len();
                pairs.push(pair);
            }
        }
    }
    pairs
}

fn first_pair(store: &mut Session, folder: &[u8], from: Vec<u8>) -> Option<KeyValue> {
    let next = query::Kind::Range(RangeRequest {
        key: if from.is_empty() { vec![0] } else { from },
        range_end: prefix_end(folder),
        limit: 1,
        no_count: true,
        ..RangeRequest::default()
    });
    match store.look(next) {
        Ok(Some(answer::Kind::Range(mut range))) => range
            .kvs
            .pop()
            .filter(|other| other.key.starts_with(folder)),
        _ => None,
    }
}

/// Rewrites, deletes and expires the keys. A rule may refuse that for some of them, but a module that refuses present
/// values below several top-level prefixes has probably lost the filter of its rule.
pub(super) fn change(store: &mut Session, pairs: &[KeyValue], report: &mut ExistingKeys) -> Tried {
    let mut frozen = BTreeMap::new();
    for pair in pairs {
        let named = |text: String| format!("for the key {}, {text}", excerpt(&pair.key));
        let (mut put, mut delete) = (store.put_request("", ""), store.delete_request(""));
        (put.key, put.value, delete.key) = (pair.key.clone(), pair.value.clone(), pair.key.clone());
        let rewritten = store.send(Kind::Put(put.clone()), "put");
        let is_of_user = !pair.key.starts_with(PREFIX);
        if let Err(Miss::Refuses(text)) = &rewritten
            && is_of_user
        {
            let top = pair
                .key
                .split(|byte| *byte == b'/')
                .find(|part| !part.is_empty());
            frozen.entry(top).or_insert_with(|| named(text.clone()));
        }
        let expiring = PutRequest {
            ttl: 10,
            ..put.clone()
        };
        let changed = rewritten
            .and_then(|_| store.send(Kind::DeleteRange(delete), "deleted 1"))
            .and_then(|_| match store.send(Kind::Put(expiring), "put") {
                // A new key may exceed a limit that the old one was exempt from.
                Err(Miss::Refuses(_)) => Ok(()),
                put => put.and_then(|_| store.wait_until_gone(&pair.key, 11).map(drop)),
            });
        if is_of_user && changed.is_ok() {
            // The rule for a later key may read this one. The same put was judged above.
            let _ = store.send(Kind::Put(put), "put");
        }
        report.tried += u64::from(is_of_user && changed != Err(Miss::Untried));
        match changed {
            Err(Miss::Refuses(text)) if is_of_user && report.refused.len() < MAX_LISTED => {
                report.refused.push(named(text));
            }
            Ok(()) | Err(Miss::Refuses(_)) => {}
            Err(Miss::Fails(text)) => return Err(Miss::Fails(named(text))),
            Err(Miss::Differs(text)) => return Err(Miss::Differs(named(text))),
            Err(Miss::Untried) => return Err(Miss::Untried),
        }
    }
    ensure(frozen.len() < 2, || {
        let (count, first) = (
            frozen.len(),
            frozen.into_values().next().unwrap_or_default(),
        );
        format!("present values below {count} prefixes are refused: {first}")
    })
}
