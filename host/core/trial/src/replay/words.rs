//! Calls and failures as text.

use rkv_api::machines::failures::{FailureGroup, ModuleName, RecordedCall};
use rkv_kv_api::etcd::{DeleteRangeRequest, Operation, PutRequest, TxnRequest};
use rkv_kv_api::{Message, command};
use rkv_machine::FailedCall;
use rkv_schema::{END_USER, OPERATOR, VISITOR};
use rkv_state::{Command, EDITOR, Failed, Incident};
use rkv_types::{Description, ModuleId};

use crate::excerpt::{excerpt, long_excerpt};

pub(super) fn group(group: &rkv_machine::FailureGroup) -> FailureGroup {
    let newest = &group.calls[0];
    let described = |failed: &FailedCall| RecordedCall {
        query: failed.is_query().then_some(failed.number),
        time_ms: failed.time_ms,
        ..call(
            &failed.active.description,
            &failed.incident.input,
            failed.is_query(),
            failed.incident.fuel,
        )
    };
    FailureGroup {
        count: group.count,
        first_ms: group.first_ms,
        function: newest.function().to_owned(),
        module: module(newest.active.module, &newest.active.description),
        error: error(&newest.incident.failed),
        stack: stack(&newest.incident),
        calls: group.calls.iter().map(described).collect(),
    }
}

pub(super) fn module(id: ModuleId, description: &Description) -> ModuleName {
    ModuleName {
        id: id.to_string(),
        name: description.name.clone(),
        version: description.version.clone(),
    }
}

pub(super) fn call(
    module: &Description,
    call: &Command,
    is_query: bool,
    fuel: u64,
) -> RecordedCall {
    let of_store = (module.speaks(rkv_kv_api::PROTOCOL) && !is_query)
        .then(|| store_command(&call.bytes))
        .flatten();
    RecordedCall {
        index: call.context.index,
        query: None,
        time_ms: call.context.time.wall_ms,
        caller: call
            .caller
            .as_deref()
            .and_then(user_of)
            .map(|user| excerpt(user.as_bytes())),
        input: long_excerpt(of_store.as_deref().unwrap_or(&call.bytes)),
        fuel,
    }
}

pub(crate) fn user_of(caller: &str) -> Option<&str> {
    match caller {
        OPERATOR | EDITOR => None,
        _ if caller.starts_with(VISITOR) => Some("(visitor)"),
        _ => Some(caller.strip_prefix(END_USER).unwrap_or(caller)),
    }
}

pub(crate) fn error(failed: &Failed) -> String {
    match failed {
        Failed::Refused(failure) => format!(
            "{} (code {})",
            long_excerpt(failure.message.as_bytes()),
            failure.code
        ),
        Failed::Trapped(kind) => kind.to_string(),
    }
}

/// The lines of a stack, without a first line that only repeats the error.
pub(crate) fn stack(incident: &Incident) -> Vec<String> {
    let rest = match &incident.failed {
        Failed::Refused(failure) => incident.stack.strip_prefix(&failure.message),
        Failed::Trapped(_) => None,
    };
    let lines = rest
        .unwrap_or(&incident.stack)
        .lines()
        .filter(|line| !line.trim().is_empty());
    lines
        .map(|line| long_excerpt(line.replace('\t', "    ").as_bytes()))
        .collect()
}

/// The writes of a command of the store, separated by semicolons. `None` if it has none.
fn store_command(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut writes = Vec::new();
    match rkv_kv_api::Command::decode(bytes).ok()?.kind? {
        command::Kind::Put(one) => writes.push(put(&one)),
        command::Kind::PutAll(all) => writes.extend(all.puts.iter().map(put)),
        command::Kind::DeleteRange(range) => writes.push(delete(&range)),
        command::Kind::Add(add) => writes.push([b"incr ", &add.key[..]].concat()),
        command::Kind::Txn(txn) => add_writes(&txn, &mut writes),
        _ => {}
    }
    (!writes.is_empty()).then(|| writes.join(&b"; "[..]))
}

fn put(put: &PutRequest) -> Vec<u8> {
    [b"put ", &put.key[..], b" ", &put.value].concat()
}

fn delete(range: &DeleteRangeRequest) -> Vec<u8> {
    let until: &[u8] = if range.range_end.is_empty() {
        b""
    } else {
        b" .. "
    };
    [b"delete ", &range.key[..], until, &range.range_end].concat()
}

/// Adds the writes of both branches. Decoding has bounded the depth.
fn add_writes(txn: &TxnRequest, writes: &mut Vec<Vec<u8>>) {
    for step in txn.success.iter().chain(&txn.failure) {
        match &step.request {
            Some(Operation::Put(one)) => writes.push(put(one)),
            Some(Operation::DeleteRange(range)) => writes.push(delete(range)),
            Some(Operation::Add(add)) => writes.push([b"incr ", &add.key[..]].concat()),
            Some(Operation::Txn(inner)) => add_writes(inner, writes),
            Some(Operation::Range(_)) | None => {}
        }
    }
}
