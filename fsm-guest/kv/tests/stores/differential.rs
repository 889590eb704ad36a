//! Random requests of all kinds: the store in the map agrees with the store in the heap. [`Client`] compares.

use std::collections::BTreeSet;

use rkv_fsm::stored::{Map, Span};
use rkv_fsm::testing::Random;
use rkv_kv_api::etcd::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, Operand, Operation, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use rkv_kv_api::{Add, Changes, HistoryLimits, KeepAlive, PutAll, command, query};

use crate::client::{Client, operation};

struct Requests {
    random: Random,
    revision: i64,
}

impl Requests {
    fn below(&mut self, bound: i64) -> i64 {
        self.random.below(bound as u64) as i64
    }

    fn one_in(&mut self, count: i64) -> bool {
        self.below(count) == 0
    }

    /// Mostly 0.
    fn rarely(&mut self, one_in: i64, bound: i64) -> i64 {
        if self.one_in(one_in) {
            self.below(bound)
        } else {
            0
        }
    }

    fn key(&mut self) -> Vec<u8> {
        let tail: [&[u8]; 4] = [b"", b"\0", b"\xff", b"/a key that is too long to be inline"];
        let head = *self.random.pick(b"\0abcdefghi\xff");
        [&[head], *self.random.pick(&tail)].concat()
    }

    fn end(&mut self) -> Vec<u8> {
        match self.below(3) {
            0 => Vec::new(),
            1 => vec![0],
            _ => self.key(),
        }
    }

    fn value(&mut self) -> Vec<u8> {
        let length = *self.random.pick(&[0, 1, 1, 2, 256, 257, 900]);
        vec![b'0' + self.below(4) as u8; length]
    }

    fn lease(&mut self) -> i64 {
        *self.random.pick(&[i64::MIN, -1, 1, 2, 255, i64::MAX])
    }

    fn revision(&mut self) -> i64 {
        self.revision + 1 - self.below(12)
    }

    fn put(&mut self) -> PutRequest {
        let ignore_value = self.one_in(12);
        PutRequest {
            key: self.key(),
            value: if ignore_value {
                Vec::new()
            } else {
                self.value()
            },
            lease: if self.one_in(4) { self.lease() } else { 0 },
            prev_kv: self.one_in(2),
            ignore_value,
            ignore_lease: self.one_in(12),
            ttl: self.rarely(8, 5),
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest {
            key: self.key(),
            range_end: if self.one_in(5) {
                self.end()
            } else {
                Vec::new()
            },
            prev_kv: self.one_in(2),
        }
    }

    fn add(&mut self) -> Add {
        Add {
            key: self.key(),
            delta: self.below(9),
        }
    }

    fn range(&mut self) -> RangeRequest {
        RangeRequest {
            key: self.key(),
            range_end: self.end(),
            limit: self.below(5),
            revision: self.rarely(2, 2) * self.revision(),
            sort_order: self.rarely(3, 3) as i32,
            sort_target: self.rarely(3, 5) as i32,
            keys_only: self.one_in(3),
            count_only: self.one_in(5),
            min_mod_revision: self.rarely(3, 2) * self.revision(),
            max_create_revision: self.rarely(3, 2) * self.revision(),
            no_count: self.one_in(5),
            max_visited: self.rarely(2, 16),
            ..RangeRequest::default()
        }
    }

    fn compare(&mut self) -> Compare {
        let target = self.below(5) as i32;
        Compare {
            result: if self.one_in(20) {
                9
            } else {
                self.below(4) as i32
            },
            target,
            key: self.key(),
            range_end: self.end(),
            target_union: Some(match target {
                0 => Operand::Version(self.below(3)),
                1 => Operand::CreateRevision(self.revision()),
                2 => Operand::ModRevision(self.revision()),
                3 => Operand::Value(self.value()),
                _ => Operand::Lease(self.lease()),
            }),
        }
    }

    fn operations(&mut self, depth: u32) -> Vec<RequestOp> {
        let count = self.below(4);
        let one = |_| match self.below(8) {
            0..3 => Operation::Put(self.put()),
            3 => Operation::DeleteRange(self.delete()),
            4 => Operation::Add(self.add()),
            5 if depth > 0 => Operation::Txn(self.txn(depth - 1)),
            _ => Operation::Range(self.range()),
        };
        (0..count).map(one).map(operation).collect()
    }

    fn txn(&mut self, depth: u32) -> TxnRequest {
        TxnRequest {
            compare: (0..self.below(3)).map(|_| self.compare()).collect(),
            success: self.operations(depth),
            failure: self.operations(depth),
        }
    }

    fn command(&mut self) -> command::Kind {
        use command::Kind;
        match self.below(40) {
            0..15 => Kind::Put(self.put()),
            15..17 => Kind::DeleteRange(self.delete()),
            17 => Kind::DeletePart(rkv_kv_api::DeletePart {
                key: self.key(),
                range_end: self.end(),
                max_revision: self.revision(),
                max_keys: self.below(6) as u64,
            }),
            18..26 => Kind::Txn(self.txn(2)),
            26 => Kind::Add(self.add()),
            27..30 => Kind::PutAll(PutAll {
                puts: (0..4).map(|_| self.put()).collect(),
            }),
            30..34 => Kind::Grant(LeaseGrantRequest {
                id: self.lease(),
                ttl: self.below(9),
            }),
            34 if self.one_in(2) => Kind::EndLease(rkv_kv_api::EndLease {
                id: self.lease(),
                is_poll: self.one_in(3),
            }),
            34 => Kind::Revoke(LeaseRevokeRequest { id: self.lease() }),
            35..38 => Kind::KeepAlive(KeepAlive {
                ids: vec![self.lease(), self.lease()],
            }),
            38 if self.one_in(3) => Kind::Compact(CompactionRequest {
                revision: self.revision(),
                physical: false,
            }),
            _ => Kind::LimitHistory(HistoryLimits {
                changes: self.below(60) as u64,
                bytes: self.below(12_000) as u64,
            }),
        }
    }

    fn query(&mut self) -> query::Kind {
        use query::Kind;
        match self.below(10) {
            0..5 => Kind::Range(self.range()),
            5 => Kind::Changes(Changes {
                key: self.key(),
                range_end: self.end(),
                from_revision: self.revision(),
                prev_kv: self.one_in(2),
                max_visited: self.rarely(2, 9) as u64,
                from_change: self.rarely(3, 4) as u64,
            }),
            6 => Kind::TimeToLive(LeaseTimeToLiveRequest {
                id: self.lease(),
                keys: true,
            }),
            7 => Kind::Txn(self.txn(1)),
            8 => Kind::Leases(Default::default()),
            _ => Kind::Status(Default::default()),
        }
    }
}

/// Otherwise two values would get the same number. Returns how many numbers are free.
fn check_free_numbers(map: &Map) -> usize {
    let (list, mut seen) = (map.get(b"f").unwrap_or_default(), BTreeSet::new());
    let mut rest = &list[..];
    while !rest.is_empty() {
        let number = prost::encoding::decode_varint(&mut rest).unwrap();
        let value = map.get(&[&b"v"[..], &number.to_be_bytes()].concat());
        assert!(
            value.is_none() && seen.insert(number),
            "{number} is not free"
        );
    }
    seen.len()
}

#[test]
fn the_in_memory_and_disk_backed_stores_agree_on_random_requests() {
    let mut most_free = 0;
    for seed in 0..16 {
        let mut client = Client::default();
        let mut requests = Requests {
            random: Random::new(seed),
            revision: 1,
        };
        for _ in 0..500 {
            client.now_ms += requests.below(200) as u64;
            match requests.below(200) {
                0 => client.state_since += requests.below(150) as u64,
                1..3 => client = client.restored(1 + requests.below(2_000) as usize),
                3..10 => drop(client.snapshot()),
                10..20 => client.tick(),
                _ => drop(client.run(requests.command())),
            }
            most_free = most_free.max(check_free_numbers(client.stored.map()));
            requests.revision = client.revision();
            for _ in 0..3 {
                let max_bytes = requests.rarely(2, 2_000) as u64;
                let _ = client.ask_at_most(requests.query(), max_bytes);
            }
        }

        client.now_ms += 10_000;
        // So that the compaction below has something to do.
        client.limit_history(u64::MAX, u64::MAX);
        client.delete_range("\0", "\0");
        let revision = client.put("last", "");
        client.compact(revision).unwrap();
        for _ in 0..9 {
            client.now_ms += 4;
            client.tick();
        }
        let tables: Vec<u8> = client
            .stored
            .map()
            .scan(Span::all())
            .filter(|(key, _)| key != b"f")
            .map(|(key, _)| key[0])
            .collect();
        assert_eq!(tables.escape_ascii().to_string(), "Hck", "seed {seed}");
        assert_eq!(client.stored.wake_ms(), None);
    }
    assert!(most_free > 5, "{most_free}");
}
