//! Derives the rights that a command or query requires from the keys that it accesses.

use rkv_auth::{Access, Auth, Need};
use rkv_kv_api::etcd::{Compare, Operation, PutRequest, RangeRequest, RequestOp, TxnRequest};
use rkv_kv_api::{command, query};

use crate::access::{Caller, Needs, Refused};

/// The rights that a command or a query requires.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rights {
    /// Whether the role root is required.
    pub(super) is_for_root: bool,
    pub(crate) keys: Vec<Need>,
    /// Leases, each with the access that is required to all of its keys.
    pub(super) leases: Vec<(i64, Access)>,
}

impl Rights {
    pub(super) fn of_command(kind: &command::Kind) -> Self {
        let mut rights = Self::default();
        match kind {
            command::Kind::Put(put) => rights.put(put),
            command::Kind::PutAll(all) => all.puts.iter().for_each(|put| rights.put(put)),
            command::Kind::Add(add) => {
                // The response reveals the sum, so this also needs read access.
                rights.range(Access::Read, &add.key, &[]);
                rights.range(Access::Write, &add.key, &[]);
            }
            command::Kind::DeleteRange(delete) => {
                rights.delete(&delete.key, &delete.range_end, delete.prev_kv);
            }
            command::Kind::DeletePart(part) => rights.delete(&part.key, &part.range_end, false),
            command::Kind::Txn(txn) => rights.txn(txn),
            command::Kind::Grant(_) => {}
            command::Kind::Revoke(revoke) => rights.leases.push((revoke.id, Access::Write)),
            command::Kind::EndLease(end) => rights.leases.push((end.id, Access::Write)),
            command::Kind::KeepAlive(renewed) => {
                let ids = renewed.ids.iter();
                rights.leases.extend(ids.map(|id| (*id, Access::Write)));
            }
            command::Kind::Compact(_) | command::Kind::LimitHistory(_) => rights.is_for_root = true,
        }
        rights
    }

    pub(super) fn of_query(kind: &query::Kind) -> Self {
        let mut rights = Self::default();
        match kind {
            query::Kind::Range(range) => rights.read(range),
            query::Kind::Changes(changes) => {
                rights.range(Access::Read, &changes.key, &changes.range_end);
            }
            query::Kind::Txn(txn) => rights.txn(txn),
            query::Kind::TimeToLive(lease) if lease.keys => {
                rights.leases.push((lease.id, Access::Read));
            }
            query::Kind::TimeToLive(_) | query::Kind::Status(_) => {}
            // Listing requires read access to all keys, because any user who knows the id can revoke a lease that has
            // no keys.
            query::Kind::Leases(_) => rights.range(Access::Read, &[0], &[0]),
        }
        rights
    }

    /// Fails unless the caller has these rights. Does not check `leases`, whose keys only the store knows.
    pub(super) fn check(&self, caller: &Caller, auth: &Auth) -> Result<(), Refused> {
        match self.is_for_root {
            true => caller.expect(auth, Needs::Root),
            false => caller.expect_keys(auth, &self.keys),
        }
    }

    pub(super) fn range(&mut self, access: Access, key: &[u8], range_end: &[u8]) {
        self.keys.push(Need {
            access,
            key: key.to_vec(),
            range_end: range_end.to_vec(),
        });
    }

    fn read(&mut self, range: &RangeRequest) {
        self.range(Access::Read, &range.key, &range.range_end);
    }

    fn put(&mut self, put: &PutRequest) {
        self.range(Access::Write, &put.key, &[]);
        if put.prev_kv {
            self.range(Access::Read, &put.key, &[]);
        }
        if put.lease != 0 {
            self.leases.push((put.lease, Access::Write));
        }
    }

    fn delete(&mut self, key: &[u8], range_end: &[u8], prev_kv: bool) {
        self.range(Access::Write, key, range_end);
        if prev_kv {
            self.range(Access::Read, key, range_end);
        }
    }

    /// Requires the rights for both branches, regardless of which one runs.
    fn txn(&mut self, txn: &TxnRequest) {
        for Compare { key, range_end, .. } in &txn.compare {
            self.range(Access::Read, key, range_end);
        }
        for RequestOp { request } in txn.success.iter().chain(&txn.failure) {
            match request {
                Some(Operation::Range(range)) => self.read(range),
                Some(Operation::Put(put)) => self.put(put),
                Some(Operation::DeleteRange(delete)) => {
                    self.delete(&delete.key, &delete.range_end, delete.prev_kv);
                }
                Some(Operation::Txn(txn)) => self.txn(txn),
                Some(Operation::Add(add)) => {
                    self.range(Access::Read, &add.key, &[]);
                    self.range(Access::Write, &add.key, &[]);
                }
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rkv_kv_api::etcd::{CompactionRequest, DeleteRangeRequest, LeaseTimeToLiveRequest};

    use super::*;

    fn needs(rights: &Rights) -> Vec<String> {
        let needs = rights.keys.iter().map(|need| {
            let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
            let access = format!("{:?}", need.access).to_lowercase();
            format!("{access} {}..{}", text(&need.key), text(&need.range_end))
        });
        needs.collect()
    }

    /// CVE-2026-33343 and CVE-2026-44283 of etcd.
    #[test]
    fn a_transaction_requires_the_permissions_of_all_nested_compares_and_operations() {
        let put = PutRequest {
            key: b"b".to_vec(),
            prev_kv: true,
            lease: 7,
            ..PutRequest::default()
        };
        let inner = TxnRequest {
            compare: vec![Compare {
                key: b"a".to_vec(),
                range_end: b"c".to_vec(),
                ..Compare::default()
            }],
            failure: vec![RequestOp {
                request: Some(Operation::Put(put)),
            }],
            ..TxnRequest::default()
        };
        let outer = TxnRequest {
            success: vec![RequestOp {
                request: Some(Operation::Txn(inner)),
            }],
            ..TxnRequest::default()
        };
        let rights = Rights::of_command(&command::Kind::Txn(outer.clone()));
        assert_eq!(needs(&rights), ["read a..c", "write b..", "read b.."]);
        assert_eq!(rights.leases, [(7, Access::Write)]);
        assert_eq!(Rights::of_query(&query::Kind::Txn(outer)), rights);
    }

    #[test]
    fn a_lease_ttl_query_requires_read_permission_only_to_list_keys() {
        let lease = |keys| query::Kind::TimeToLive(LeaseTimeToLiveRequest { id: 7, keys });
        assert_eq!(Rights::of_query(&lease(false)), Rights::default());
        assert_eq!(Rights::of_query(&lease(true)).leases, [(7, Access::Read)]);
    }

    #[test]
    fn compaction_requires_root() {
        let compact = command::Kind::Compact(CompactionRequest::default());
        assert!(Rights::of_command(&compact).is_for_root);
    }

    /// The test's key space: this many letters from `a`, each standing for all keys that start with it.
    const LETTERS: u8 = 6;

    /// Which letters may be read, and which may be written.
    #[derive(Default, Clone, Copy)]
    struct Letters {
        read: [bool; LETTERS as usize],
        write: [bool; LETTERS as usize],
    }

    impl Letters {
        fn add(&mut self, access: Access, first: u8, end: u8) {
            let letters = match access {
                Access::Read => &mut self.read,
                Access::Write => &mut self.write,
            };
            letters[usize::from(first)..usize::from(end)].fill(true);
        }

        fn cover(&self, needed: &Self) -> bool {
            let covers = |had: &[bool], needed: &[bool]| {
                let mut pairs = had.iter().zip(needed);
                pairs.all(|(had, needed)| *had || !needed)
            };
            covers(&self.read, &needed.read) && covers(&self.write, &needed.write)
        }
    }

    fn draw_range(random: &mut fastrand::Rng) -> (u8, u8, Vec<u8>, Vec<u8>) {
        let first = random.u8(..LETTERS);
        let end = random.u8(first + 1..=LETTERS);
        (first, end, vec![b'a' + first], vec![b'a' + end])
    }

    /// Generates a random operation, and records the letters that it accesses in `needed`.
    fn draw(random: &mut fastrand::Rng, needed: &mut Letters, depth: u8) -> RequestOp {
        let (first, end, key, range_end) = draw_range(random);
        let prev_kv = random.bool();
        let request = match random.u8(..if depth > 0 { 4 } else { 3 }) {
            0 => {
                needed.add(Access::Read, first, end);
                Operation::Range(RangeRequest {
                    key,
                    range_end,
                    ..RangeRequest::default()
                })
            }
            1 => {
                needed.add(Access::Write, first, first + 1);
                if prev_kv {
                    needed.add(Access::Read, first, first + 1);
                }
                Operation::Put(PutRequest {
                    key,
                    prev_kv,
                    ..PutRequest::default()
                })
            }
            2 => {
                needed.add(Access::Write, first, end);
                if prev_kv {
                    needed.add(Access::Read, first, end);
                }
                Operation::DeleteRange(DeleteRangeRequest {
                    key,
                    range_end,
                    prev_kv,
                })
            }
            _ => Operation::Txn(draw_txn(random, needed, depth - 1)),
        };
        RequestOp {
            request: Some(request),
        }
    }

    fn draw_txn(random: &mut fastrand::Rng, needed: &mut Letters, depth: u8) -> TxnRequest {
        let (first, end, key, range_end) = draw_range(random);
        needed.add(Access::Read, first, end);
        let mut branch = || {
            (0..random.u8(..2))
                .map(|_| draw(random, needed, depth))
                .collect()
        };
        TxnRequest {
            success: branch(),
            failure: branch(),
            compare: vec![Compare {
                key,
                range_end,
                ..Compare::default()
            }],
        }
    }

    /// A request is allowed exactly if the granted permissions cover it.
    #[test]
    fn random_transactions_are_allowed_exactly_if_the_role_covers_all_accessed_keys() {
        let mut random = fastrand::Rng::with_seed(36);
        let mut allowed = 0;
        for _ in 0..5_000 {
            let mut had = Letters::default();
            let mut role = rkv_auth::Role::default();
            for _ in 0..random.u8(1..5) {
                let (first, end, key, range_end) = draw_range(&mut random);
                let kind = random.i32(..3);
                if kind != 1 {
                    had.add(Access::Read, first, end);
                }
                if kind != 0 {
                    had.add(Access::Write, first, end);
                }
                role.permissions.push(rkv_auth::Permission {
                    kind,
                    key,
                    range_end,
                });
            }
            let user = rkv_auth::User {
                roles: vec!["role".to_owned()],
                ..Default::default()
            };
            let auth = Auth {
                enabled: true,
                users: [("user".to_owned(), user)].into(),
                roles: [("role".to_owned(), role)].into(),
                ..Auth::default()
            };
            let mut needed = Letters::default();
            let txn = draw_txn(&mut random, &mut needed, 2);
            let rights = Rights::of_command(&command::Kind::Txn(txn.clone()));
            let caller = Caller::User("user".into(), crate::access::Proof::Vouched);
            let is_allowed = rights.check(&caller, &auth).is_ok();
            assert_eq!(
                is_allowed,
                had.cover(&needed),
                "{txn:?} with {:?}",
                auth.roles
            );
            allowed += u32::from(is_allowed);
        }
        // Make sure that both outcomes were tested often.
        assert!((500..4_500).contains(&allowed), "{allowed}");
    }
}
