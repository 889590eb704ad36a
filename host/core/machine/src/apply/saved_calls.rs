//! The newest recorded calls of a service, as a flush stores them in the map's file. So a dry run has calls after a restart.

use bytes::Bytes;
use prost::Message;
use rkv_map::{Change, Changes, Data};
use rkv_schema::Kind;
use rkv_state::{Call, Recording, Step};
use rkv_types::clock::Time;
use rkv_wasm::Context;

/// Every flush writes all saved calls, so fewer are saved than are kept in memory.
const CALLS_PER_FUNCTION: usize = 100;
const MAX_BYTES: usize = 512 << 10;

#[derive(Clone, PartialEq, Message)]
struct SavedCalls {
    #[prost(message, repeated, tag = "1")]
    calls: Vec<SavedCall>,
}

#[derive(Clone, PartialEq, Message)]
struct SavedCall {
    /// Missing for timers.
    #[prost(bool, optional, tag = "1")]
    is_query: Option<bool>,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
    #[prost(uint64, tag = "4")]
    wall_ms: u64,
    #[prost(uint64, tag = "5")]
    steady_ms: u64,
    #[prost(uint64, tag = "6")]
    state_since: u64,
    #[prost(fixed64, tag = "7")]
    seed: u64,
    #[prost(string, optional, tag = "8")]
    caller: Option<String>,
    #[prost(bytes = "vec", tag = "9")]
    message: Vec<u8>,
    #[prost(message, repeated, tag = "10")]
    changes: Vec<SavedChange>,
}

#[derive(Clone, PartialEq, Message)]
struct SavedChange {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    old: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    new: Option<Bytes>,
}

pub(super) fn save(mut recording: Recording) -> Bytes {
    recording.expire(rkv_types::clock::now_ms());
    recording.thin_out(CALLS_PER_FUNCTION);
    recording.shorten(MAX_BYTES);
    let change = |(key, change): (&[u8], &Change)| SavedChange {
        key: Bytes::copy_from_slice(key),
        old: change.old.as_deref().map(Bytes::copy_from_slice),
        new: change.new.as_deref().map(Bytes::copy_from_slice),
    };
    let saved = |Step { call, changes }: &Step| SavedCall {
        is_query: call.kind.map(|kind| kind == Kind::Query),
        index: call.context.index,
        term: call.context.term,
        wall_ms: call.context.time.wall_ms,
        steady_ms: call.context.time.steady_ms,
        state_since: call.context.state_since,
        seed: call.context.seed,
        caller: call.caller.clone(),
        message: call.message.clone(),
        changes: changes.iter().map(change).collect(),
    };
    let calls = recording.steps().iter().map(|step| saved(step)).collect();
    SavedCalls { calls }.encode_to_vec().into()
}

/// Calls that cannot be read are dropped, and the next dry run says that it has none.
pub(super) fn restore(saved: Bytes) -> Recording {
    let SavedCalls { calls } = rkv_wire::take(saved).unwrap_or_default();
    let mut recording = Recording::default();
    let data = |bytes: Bytes| Data::from(&bytes[..]);
    let kind_of = |is_query| if is_query { Kind::Query } else { Kind::Command };
    for saved in calls {
        let mut changes = Changes::default();
        for SavedChange { key, old, new } in saved.changes {
            let (old, new) = (old.map(data), new.map(data));
            changes.add(&key, Change { old, new });
        }
        let call = Call {
            kind: saved.is_query.map(kind_of),
            context: Context {
                index: saved.index,
                term: saved.term,
                time: Time {
                    wall_ms: saved.wall_ms,
                    steady_ms: saved.steady_ms,
                },
                state_since: saved.state_since,
                seed: saved.seed,
            },
            caller: saved.caller,
            message: saved.message,
        };
        recording.add(Some(call), Some(changes));
    }
    recording
}
