//! Generates the log entries of a check.

use std::collections::BTreeSet;

use fastrand::Rng;
use rkv_kv_api::etcd::{
    DeleteRangeRequest, LeaseGrantRequest, Operation, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use rkv_kv_api::{
    Add, Command, KeepAlive, Message, PROTOCOL, PutAll, Query, command, prefix_end, query,
};

use rkv_types::Description;
use rkv_types::clock::Time;
use rkv_wasm::Context;

/// Number of different keys in generated commands. Few, so that commands affect the same keys.
const KEYS: usize = 60;
/// Generated values are shorter than this. A few can be longer by the factor `LARGE_VALUE`.
const VALUE_BYTES: usize = 200;
const LARGE_VALUE: usize = 50;
/// Random commands are shorter than this.
const GARBAGE_BYTES: usize = 120;

/// Time of the first entry, in ms since 1970. Any constant would do.
const START_MS: u64 = 1_700_000_000_000;

/// A log entry with a command.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The index is the number of the entry, from 1.
    pub context: Context,
    /// In the module's own encoding.
    pub command: Vec<u8>,
}

impl Entry {
    pub(super) fn to_apply(&self) -> rkv_state::Command {
        rkv_state::Command {
            caller: None,
            context: self.context,
            bytes: self.command.clone().into(),
            pressure: rkv_state::DiskPressure::None,
            timer_seed: None,
        }
    }
}

/// Makes log entries of commands. Between two entries the time stays the same or advances,
/// sometimes by minutes. The term changes occasionally.
pub fn history(commands: Vec<Vec<u8>>, rng: &mut Rng) -> Vec<Entry> {
    let mut term = 1;
    let mut time = Time {
        wall_ms: START_MS,
        steady_ms: 0,
    };
    let entry = |(command, index)| {
        term += u64::from(rng.usize(..100) == 0);
        let elapsed_ms = match rng.usize(..50) {
            0 => rng.usize(..600_000),
            1..25 => 0,
            _ => rng.usize(..500),
        } as u64;
        time.wall_ms += elapsed_ms;
        time.steady_ms += elapsed_ms;
        let context = Context {
            index,
            term,
            time,
            state_since: 0,
            seed: rng.u64(..),
        };
        Entry { context, command }
    };
    commands.into_iter().zip(1..).map(entry).collect()
}

/// Whether a module supports the commands and queries of the key-value store.
pub(super) fn speaks_kv(description: &Description) -> bool {
    description.speaks(PROTOCOL)
}

/// Generates commands for a module: those of the key-value store if it supports them, variations of
/// `examples`, and random bytes.
pub fn commands_for(
    description: &Description,
    examples: &[Vec<u8>],
    count: usize,
    rng: &mut Rng,
) -> Vec<Vec<u8>> {
    let kv = speaks_kv(description);
    let command = |_| match rng.usize(..8) {
        0 => random_bytes(rng, GARBAGE_BYTES),
        1..5 if kv => kv_command(rng),
        choice => match rng.choice(examples) {
            Some(example) if choice < 5 => example.clone(),
            Some(example) => damaged(example, rng),
            None if kv => kv_command(rng),
            None => random_bytes(rng, GARBAGE_BYTES),
        },
    };
    (0..count).map(command).collect()
}

/// Generates queries for a module: those of the key-value store if it supports them, otherwise commands, and
/// random bytes. The first commands all come first, because they are the examples.
pub(super) fn queries_for(
    description: &Description,
    entries: &[&Entry],
    count: usize,
    rng: &mut Rng,
) -> Vec<Vec<u8>> {
    let kv = speaks_kv(description);
    let query = |_| match rng.usize(..8) {
        0..5 if kv => kv_query(rng),
        0..5 => rng
            .choice(entries)
            .map_or_else(Vec::new, |entry| entry.command.clone()),
        _ => random_bytes(rng, GARBAGE_BYTES),
    };
    let mut seen = BTreeSet::new();
    let examples = entries
        .iter()
        .map(|entry| &entry.command)
        .filter(|command| !kv && seen.insert(*command));
    examples
        .take(count / 2)
        .cloned()
        .chain((0..count).map(query))
        .take(count)
        .collect()
}

/// Fewer than `bound` random bytes.
pub fn random_bytes(rng: &mut Rng, bound: usize) -> Vec<u8> {
    let mut bytes = vec![0; rng.usize(..bound)];
    rng.fill(&mut bytes);
    bytes
}

fn key(rng: &mut Rng) -> Vec<u8> {
    format!("key/{}", rng.usize(..KEYS)).into_bytes()
}

fn value(rng: &mut Rng) -> Vec<u8> {
    let factor = if rng.usize(..50) == 0 { LARGE_VALUE } else { 1 };
    random_bytes(rng, VALUE_BYTES * factor)
}

fn kv_command(rng: &mut Rng) -> Vec<u8> {
    let put = |rng: &mut Rng| PutRequest {
        key: key(rng),
        value: value(rng),
        lease: if rng.usize(..8) == 0 { lease(rng) } else { 0 },
        ttl: if rng.usize(..8) == 0 { 2 } else { 0 },
        ..PutRequest::default()
    };
    let kind = match rng.usize(..14) {
        0..2 => return Command::delete(key(rng)).encode_to_vec(),
        2 => command::Kind::PutAll(PutAll {
            // Refused as a whole if a key is there twice.
            puts: (0..rng.usize(..8)).map(|_| put(rng)).collect(),
        }),
        3 => return Command::put("", "").encode_to_vec(),
        4 => command::Kind::Grant(LeaseGrantRequest {
            id: lease(rng),
            ttl: rng.i64(0..5),
        }),
        5 => command::Kind::KeepAlive(KeepAlive {
            ids: vec![lease(rng), lease(rng)],
        }),
        6 => command::Kind::Txn(TxnRequest {
            success: vec![request(put(rng)), request(put(rng))],
            ..TxnRequest::default()
        }),
        7 => command::Kind::Add(Add {
            key: format!("number/{}", rng.usize(..4)).into_bytes(),
            delta: rng.i64(..),
        }),
        8 => command::Kind::DeleteRange(DeleteRangeRequest {
            key: key(rng),
            range_end: key(rng),
            prev_kv: true,
        }),
        _ => command::Kind::Put(put(rng)),
    };
    Command::from(kind).encode_to_vec()
}

fn lease(rng: &mut Rng) -> i64 {
    rng.i64(1..6)
}

fn request(put: PutRequest) -> RequestOp {
    RequestOp {
        request: Some(Operation::Put(put)),
    }
}

fn kv_query(rng: &mut Rng) -> Vec<u8> {
    let key = key(rng);
    if rng.usize(..3) > 0 {
        return Query::get(key).encode_to_vec();
    }
    let prefix = &key[..=rng.usize(..key.len())];
    let range = query::Kind::Range(RangeRequest {
        key: prefix.to_vec(),
        range_end: prefix_end(prefix),
        limit: rng.i64(0..10),
        ..RangeRequest::default()
    });
    Query::from(range).encode_to_vec()
}

/// A copy of a command with some bytes removed, changed or added.
fn damaged(example: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = example.to_vec();
    for _ in 0..=rng.usize(..3) {
        let at = rng.usize(..=bytes.len());
        match rng.usize(..3) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, rng.u8(..)),
            _ => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = rng.u8(..);
                }
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn description(protocols: &[&str]) -> Description {
        Description {
            stored: false,
            name: "probe".to_owned(),
            version: String::new(),
            schema: 1,
            reads_schemas: vec![1],
            protocols: protocols.iter().map(|&name| name.to_owned()).collect(),
        }
    }

    #[test]
    fn time_never_decreases_in_a_generated_history() {
        let entries = history(vec![vec![1]; 1000], &mut Rng::with_seed(1));
        assert_eq!(entries[0].context.index, 1);
        let mut still = 0;
        for pair in entries.windows(2) {
            let [before, after] = [pair[0].context, pair[1].context];
            assert_eq!(after.index, before.index + 1);
            assert!(after.time.wall_ms >= before.time.wall_ms && after.term >= before.term);
            still += usize::from(after.time == before.time);
        }
        assert!((100..900).contains(&still), "{still}");
        assert!(entries[999].context.term > 1);
    }

    fn is_valid(command: &[u8]) -> bool {
        Command::decode(command).is_ok_and(|command| command.kind.is_some())
    }

    #[test]
    fn commands_generated_for_the_key_value_store_are_mostly_valid() {
        let commands = commands_for(&description(&[PROTOCOL]), &[], 1000, &mut Rng::with_seed(1));
        let understood = commands.iter().filter(|command| is_valid(command)).count();
        assert!((700..950).contains(&understood), "{understood}");
    }

    #[test]
    fn generated_commands_include_unmodified_copies_of_each_example_command() {
        let examples = [b"first".to_vec(), b"second".to_vec()];
        let commands = commands_for(&description(&[]), &examples, 1000, &mut Rng::with_seed(1));
        for example in &examples {
            let repeated = commands
                .iter()
                .filter(|command| *command == example)
                .count();
            assert!((150..400).contains(&repeated), "{repeated}");
        }
    }

    #[test]
    fn mutating_an_empty_command_does_not_panic_and_gives_a_short_command() {
        let mut rng = Rng::with_seed(1);
        assert!((0..100).all(|_| damaged(b"", &mut rng).len() < 5));
    }
}
