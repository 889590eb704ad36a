//! A wrapper of the store with one mistake. The machine's quota in MiB chooses the mistake, so that one compiled module
//! serves all tests, also on an empty state. With any other quota, the wrapper passes everything on.
//!
//! A description cannot depend on the quota. `tests/prepare` writes other text over `DESCRIPTION` instead.

use std::hint::black_box;

use rkv_fsm::stored::{Map, Portable, Span, StoredMachine};
use rkv_fsm::{Context, Description, Events, Failure};
use rkv_kv::{MapRestore, MapSnapshot, StoredStore};
use rkv_kv_api::{Command, Message, Query, command, query};

rkv_fsm::export_portable!(Slips);

static DESCRIPTION: [u8; 20] = *b"description:complete";

/// The store, with the mistake that the quota chooses.
#[derive(Debug)]
pub struct Slips;

fn slip(map: &Map) -> u64 {
    map.usage().quota_bytes >> 20
}

fn forbidden<T>() -> Result<T, Failure> {
    Err(Failure {
        code: 30,
        message: "forbidden".to_owned(),
    })
}

impl StoredMachine for Slips {
    fn describe() -> Description {
        let mut description = StoredStore::describe();
        match &black_box(&DESCRIPTION)[12..] {
            b"unlisted" => description.protocols.clear(),
            b"misnamed" => "mine".clone_into(&mut description.name),
            _ => {}
        }
        description
    }

    fn adopt(map: &mut Map, now: &Context, before: Option<&Description>) -> Result<(), Failure> {
        if slip(map) == 101 {
            let pairs: Vec<_> = map.scan(Span::all()).collect();
            pairs.iter().for_each(|(key, _)| map.delete(key));
        }
        if slip(map) == 123 {
            // A layout that the store does not know.
            map.set(b"H", &[9]);
        }
        StoredStore::adopt(map, now, before)?;
        if slip(map) == 102 {
            map.wake_at(None);
        }
        Ok(())
    }

    fn apply(
        map: &mut Map,
        now: &Context,
        mut bytes: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        use command::Kind;
        let kind = Command::decode(&bytes[..]).unwrap_or_default().kind;
        let mut now = now.clone();
        match (slip(map), kind) {
            (103, _) => return StoredStore::apply(map, &now, bytes, &mut Events::default()),
            (104, _) => drop(StoredStore::apply(map, &now, bytes.clone(), events)?),
            (105, _) => return StoredStore::apply(map, &now, bytes, events).map(|_| Vec::new()),
            (106, _) => return StoredStore::apply(map, &now, bytes, events).or(Ok(Vec::new())),
            (107, _) => now.steady_ms = now.time_ms,
            (108, _) => bytes.truncate(1 << 16),
            (109, Some(Kind::Put(put))) => drop(String::from_utf8(put.value).expect("text")),
            (110, Some(Kind::Txn(_))) => return forbidden(),
            (111, Some(Kind::Compact(_))) => panic!("no compaction"),
            (112, Some(Kind::KeepAlive(_))) => return Ok(Vec::new()),
            (121, Some(Kind::DeleteRange(it))) => assert!(!it.key.starts_with(b"ports/")),
            (122, Some(Kind::Put(put))) if put.value == b"text" => return forbidden(),
            // Three rules, and no mistakes.
            (201, Some(Kind::Put(put))) if put.value.len() > 100 => return forbidden(),
            (202, Some(Kind::Put(put))) if !put.key.starts_with(b"app/") => return forbidden(),
            (203, Some(Kind::Put(put)))
                if put.key.starts_with(b"shift/")
                    && StoredStore::value(map, b"driver/a").is_none() =>
            {
                return forbidden();
            }
            _ => {}
        }
        StoredStore::apply(map, &now, bytes, events)
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        match slip(map) {
            // 256 MiB is the quota of a check.
            113 | 256 => {}
            114 => panic!("no timers"),
            115 => StoredStore::wake(map, now, traps, &mut Events::default()),
            116 => {
                StoredStore::wake(map, now, traps, events);
                map.wake_at(None);
            }
            117 => {
                StoredStore::wake(map, now, traps, events);
                map.wake_at(Some(now.steady_ms));
            }
            // No mistake: in a large store, most ticks seem to do nothing.
            204 if !now.index.is_multiple_of(1_500) && map.count(&Span::all(), 3_000) == 3_000 => {
                map.wake_at(Some(now.steady_ms));
            }
            _ => StoredStore::wake(map, now, traps, events),
        }
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let kind = Query::decode(&request[..]).unwrap_or_default().kind;
        match (slip(map), kind) {
            (118, Some(query::Kind::Range(_))) => panic!("no reads"),
            (119, Some(query::Kind::Changes(_))) => forbidden(),
            _ => StoredStore::query(map, now, request),
        }
    }
}

impl Portable for Slips {
    type Snapshot = MapSnapshot;
    type Restore = MapRestore;

    fn snapshot(map: &Map) -> MapSnapshot {
        assert!(slip(map) != 120, "no snapshot");
        StoredStore::snapshot(map)
    }

    fn restore(saved: Description) -> Result<MapRestore, Failure> {
        StoredStore::restore(saved)
    }
}
