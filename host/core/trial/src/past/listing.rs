//! Describes the entries that change something, with their results. Shows keys, but no values and no arguments.

use openraft::EntryPayload;
use rkv_auth::Kind as Change;
use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{Operation, Outcome, TxnRequest, TxnResponse};
use rkv_kv_api::{Message, prefix_end, reply};
use rkv_machine::Machines;
use rkv_schema::OPERATOR;
use rkv_wire::{Activation, Command, Entry, Proposal, Reply, StateSource};
use serde_json::{Value, json};

use crate::replay::words::user_of;

/// The most operations that a line names, and the most bytes of each key.
const SHOWN_OPERATIONS: usize = 3;
const SHOWN_BYTES: usize = 200;

/// Describes an entry. `None` for ticks, renewals of leases and the cluster's own bookkeeping.
pub fn line(machines: &Machines, entry: &Entry, time_ms: u64, reply: &Reply) -> Option<Value> {
    let (mut machine, proposal) = match &entry.payload {
        EntryPayload::Normal(content) => content.proposal().addressed(),
        EntryPayload::Blank | EntryPayload::Membership(_) => return None,
    };
    let (mut user, mut keys) = (None, None);
    let what = match proposal {
        Proposal::Command(command) if command.bytes.is_empty() => return None,
        Proposal::Command(command) => {
            user = command.caller.as_deref().and_then(user_of);
            match of_store(machines, machine, command) {
                Some(kind) => {
                    let touched = Touched::of(&kind, reply)?;
                    keys = touched.keys;
                    touched.text()
                }
                None => function(machines, machine, command).to_owned(),
            }
        }
        Proposal::Activate(activation) => {
            user = activation.user.as_deref();
            of_activation(activation)
        }
        Proposal::SetRule(rule) => {
            user = rule.user.as_deref();
            match rule.module() {
                Some(module) => format!("set the rule {} to module {module}", rule.name),
                None => format!("remove the rule {}", rule.name),
            }
        }
        Proposal::DropPrevious => "discard the rollback state".to_owned(),
        Proposal::SetAside(_) => "remove the machine, and keep its state".to_owned(),
        Proposal::DropKept(id) => format!("delete the kept state {id}"),
        Proposal::AddMachine { machine: name } | Proposal::RemoveMachine { machine: name } => {
            machine = name.as_str();
            let is_added = matches!(proposal, Proposal::AddMachine { .. });
            format!("{} the machine", if is_added { "add" } else { "remove" })
        }
        Proposal::Auth(change) => {
            machine = "";
            of_change(change.kind.as_ref()?)?
        }
        _ => return None,
    };
    Some(json!({
        "time_ms": time_ms, "index": entry.log_id.index, "user": user, "machine": machine, "what": what, "keys": keys,
        "failure": failure(reply),
    }))
}

/// Why an entry had no effect.
pub(super) fn failure(reply: &Reply) -> Option<String> {
    Some(match reply {
        Reply::Done | Reply::Response(_) | Reply::Activated { .. } => return None,
        Reply::Refused(failure) => format!(
            "refused with code {}: {:.200}",
            failure.code, failure.message
        ),
        Reply::Trapped(kind) => format!("trapped: {kind}"),
        Reply::Rejected(reason) => format!("rejected: {reason}"),
        Reply::Unapplied(reason) => format!("outcome unknown: {reason}"),
        Reply::AlreadyApplied { index } => format!("a repetition of entry {index}"),
        Reply::NoModule | Reply::KeyReused | Reply::RightsChanged | Reply::TooManyKeys => {
            "not applied".to_owned()
        }
    })
}

fn speaks(machines: &Machines, machine: &str, protocol: &str) -> bool {
    let cluster = machines.cluster();
    let found = cluster
        .machines
        .iter()
        .find(|(name, _)| name.as_str() == machine);
    found.is_some_and(|(_, handle)| handle.view().speaks(protocol) == Some(true))
}

fn of_store(machines: &Machines, machine: &str, command: &Command) -> Option<Kind> {
    let bytes = speaks(machines, machine, rkv_kv_api::PROTOCOL).then_some(&command.bytes[..])?;
    rkv_kv_api::Command::decode(bytes).ok()?.kind
}

/// The function of a service, or the kind of any other command.
pub(super) fn function<'a>(machines: &Machines, machine: &str, command: &'a Command) -> &'a str {
    if matches!(
        command.caller.as_deref(),
        Some(OPERATOR | rkv_state::EDITOR)
    ) {
        return "(change of rows by an operator)";
    }
    match of_store(machines, machine, command) {
        Some(Kind::Put(_) | Kind::PutAll(_)) => "put",
        Some(Kind::DeleteRange(_) | Kind::DeletePart(_)) => "delete",
        Some(Kind::Txn(_)) => "txn",
        Some(Kind::Add(_)) => "incr",
        Some(_) => "(leases and history)",
        None if speaks(machines, machine, rkv_schema::PROTOCOL) => {
            rkv_state::function_of(None, &command.bytes)
        }
        None => "(command)",
    }
}

fn of_activation(activation: &Activation) -> String {
    let verb = match activation.state {
        StateSource::Kept(_) => "restore a kept state of",
        StateSource::Previous => "return to the rollback state of",
        StateSource::Reset if !activation.only_first => "reset with",
        _ if activation.is_rollback => "roll back to",
        _ => "activate",
    };
    format!("{verb} {}", activation.module)
}

fn of_change(change: &Change) -> Option<String> {
    Some(match change {
        // Each login would get a line.
        Change::AddToken(_) | Change::Prolong(_) | Change::SetKeys(_) => return None,
        Change::AddUser(user) => format!("add the user {}", user.name),
        Change::DeleteUser(name) => format!("remove the user {name}"),
        Change::DeleteRole(name) => format!("remove the role {name}"),
        Change::RemoveIssuer(name) => format!("remove the issuer {name}"),
        _ => "change users, rights or certificates".to_owned(),
    })
}

/// What a command of the store has written.
#[derive(Default)]
struct Touched {
    operations: Vec<String>,
    /// How many keys were written or deleted. `None` if the reply does not tell.
    keys: Option<i64>,
}

impl Touched {
    /// `None` if the command is not about keys, or has written none.
    fn of(command: &Kind, reply: &Reply) -> Option<Self> {
        let reply = match reply {
            Reply::Response(bytes) => rkv_kv_api::Reply::decode(&bytes[..]).ok(),
            _ => None,
        };
        let (is_done, mut this) = (reply.is_some(), Self::default());
        let reply = reply.and_then(|reply| reply.kind);
        let deleted = match &reply {
            Some(reply::Kind::DeleteRange(done)) => done.deleted,
            Some(reply::Kind::DeletePart(done)) => done.deleted,
            _ => 0,
        };
        let revoke = |id| format!("revoke the lease {id}");
        match (command, &reply) {
            (Kind::Put(put), _) => this.add("put", (&put.key, &[]), 1),
            (Kind::Add(add), _) => this.add("incr", (&add.key, &[]), 1),
            (Kind::PutAll(all), _) => {
                for put in &all.puts {
                    this.add("put", (&put.key, &[]), 1);
                }
            }
            (Kind::DeleteRange(delete), _) => {
                this.add("delete", (&delete.key, &delete.range_end), deleted)
            }
            (Kind::DeletePart(delete), _) => {
                this.add("delete", (&delete.key, &delete.range_end), deleted)
            }
            (Kind::Txn(txn), Some(reply::Kind::Txn(done))) => this.add_txn(txn, done),
            (Kind::Txn(_), _) => this.operations.push("txn".to_owned()),
            (Kind::Revoke(lease), _) => this.operations.push(revoke(lease.id)),
            (Kind::EndLease(lease), _) if !lease.is_poll => this.operations.push(revoke(lease.id)),
            (Kind::Compact(_), _) => this.operations.push("compact the history".to_owned()),
            _ => {}
        }
        this.keys.take_if(|_| !is_done);
        (!this.operations.is_empty()).then_some(this)
    }

    /// Decoding has bounded the depth.
    fn add_txn(&mut self, txn: &TxnRequest, done: &TxnResponse) {
        let branch = if done.succeeded {
            &txn.success
        } else {
            &txn.failure
        };
        for (step, result) in branch.iter().zip(&done.responses) {
            match (&step.request, &result.response) {
                (Some(Operation::Put(put)), _) => self.add("put", (&put.key, &[]), 1),
                (Some(Operation::Add(add)), _) => self.add("incr", (&add.key, &[]), 1),
                (Some(Operation::DeleteRange(delete)), Some(Outcome::DeleteRange(done))) => {
                    self.add("delete", (&delete.key, &delete.range_end), done.deleted);
                }
                (Some(Operation::Txn(txn)), Some(Outcome::Txn(done))) => self.add_txn(txn, done),
                _ => {}
            }
        }
    }

    fn add(&mut self, verb: &str, (key, end): (&[u8], &[u8]), keys: i64) {
        let shown =
            |key: &[u8]| String::from_utf8_lossy(&key[..key.len().min(SHOWN_BYTES)]).into_owned();
        self.operations.push(match (key, end) {
            (_, []) => format!("{verb} {}", shown(key)),
            ([0], [0]) => format!("{verb} *"),
            _ if end == prefix_end(key) => format!("{verb} {}*", shown(key)),
            _ => format!("{verb} {} .. {}", shown(key), shown(end)),
        });
        *self.keys.get_or_insert(0) += keys;
    }

    fn text(&self) -> String {
        let (shown, others) = self
            .operations
            .split_at(self.operations.len().min(SHOWN_OPERATIONS));
        match others.len() {
            0 => shown.join(", "),
            count => format!("{}, and {count} more", shown.join(", ")),
        }
    }
}
