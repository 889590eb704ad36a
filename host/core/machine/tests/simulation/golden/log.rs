//! The fixed log. A new entry must be limited to log versions that are not released yet.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::Context;
use bytes::Bytes;
use openraft::{EntryPayload, Membership};
use rkv_auth::Kind;
use rkv_guest_tools::guest;
use rkv_storage::TestDisk;
use rkv_types::{Limits, LogIndex, MAIN_MACHINE as MAIN, ModuleId, NodeInfo, Secret, StateDigest};
use rkv_wasm::Engine;
use rkv_wire::{
    Activation, Checkpoint, Command, Entry, LogId, Proposal, Reply, StateSource, versions,
};
use sha2::{Digest, Sha256};

use crate::Checked;
use crate::model::Name;
use crate::node::{Node, Purpose};
use crate::rows::Op;
use crate::store::Store;
use crate::world::{Payload, addressed, plain_activation};

const MEMORY: &[u8] = include_bytes!("rows.wasm");
const STORED: &[u8] = include_bytes!("rows-stored.wasm");

/// Not [`Limits::DEFAULT`], which a release may change.
const LIMITS: Limits = Limits {
    memory_bytes: 32 << 20,
    table_elements: 100_000,
    fuel_per_entry: 1_999_000_000,
    quota_bytes: 0,
};

/// A node that applies the log, and a line for each result.
pub(super) struct Log<'a> {
    node: Node,
    engine: &'a Engine,
    version: u32,
    next: LogIndex,
    lines: String,
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

fn shown(reply: &Reply) -> String {
    match reply {
        Reply::Response(bytes) if bytes.len() > 100 => format!("{} bytes", bytes.len()),
        Reply::Response(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Refused(failure) => format!("refused with {}: {}", failure.code, failure.message),
        Reply::Trapped(kind) => format!("trapped with {}", kind.code()),
        // This text is not part of the digest.
        Reply::Rejected(_) => "rejected".to_owned(),
        reply => format!("{reply:?}"),
    }
}

impl<'a> Log<'a> {
    /// Applies the log of a version to a new node.
    pub(super) fn transcript(version: u32, engine: &'a Engine) -> Checked<String> {
        let disk = TestDisk::default();
        let (node, _) = Node::open(Store::on_test_disk(&disk, 1)?, engine)?;
        let mut log = Self {
            node,
            engine,
            version,
            next: 0,
            lines: String::new(),
        };
        log.found()?;
        log.commands(MAIN)?;
        log.failed_activations(MAIN)?;
        log.cluster_entries()?;
        log.files(false)?;
        if version >= 8 {
            log.stored_machine("disk")?;
            log.files(true)?;
            log.module_without_transfer()?;
        }
        if version >= 6 {
            log.dropped_replies()?;
        }
        if version >= 12 {
            log.wasi("memory-wasi", "rkv-wasi", 0)?;
            log.wasi("stored-wasi", "rkv-wasi-stored", 1 << 20)?;
        }
        if version >= 13 {
            log.cold_instances("memory-wasi")?;
        }
        Ok(log.lines)
    }

    fn found(&mut self) -> Checked {
        let members = Membership::from(BTreeMap::from([(1, NodeInfo::default())]));
        self.apply(EntryPayload::Membership(members))?;
        self.apply(EntryPayload::Blank)?;
        for raise in versions::raising(1, self.version, Secret([7; 32])) {
            self.pin(MAIN, "version", raise)?;
        }
        self.send(MAIN, Op::Note)?;
        self.upload(MEMORY)?;
        self.activate(MAIN, self.activation(MEMORY, StateSource::Reset))
    }

    fn commands(&mut self, name: Name) -> Checked {
        let (rows, bytes) = (1_000, 3_000);
        for op in [
            Op::Note,
            Op::Add { rows, bytes },
            Op::Remove { rows: 7 },
            Op::Timer { in_ms: 15 },
            Op::Refuse,
            Op::Tick,
            Op::Panic,
            Op::Eat,
            Op::Answer { bytes: 100_000 },
        ] {
            self.send(name, op)?;
        }
        let large = Op::Answer { bytes: 100_000 };
        for (key, op) in [("a", Op::Note), ("b", Op::Refuse), ("c", large)] {
            for op in [op, op, Op::Remove { rows: 1 }] {
                self.pin(name, &format!("key {key}"), self.command(op, Some(key)))?;
            }
        }
        Ok(())
    }

    /// The texts of these failures come from the host, and are hashed into the digest.
    fn failed_activations(&mut self, name: Name) -> Checked {
        let migrate = self.activation(MEMORY, StateSource::Migrate);
        let mut small = migrate.clone();
        small.limits.memory_bytes = 2 << 20;
        self.activate(name, small)?;

        self.send(name, Op::BreakWriting(true))?;
        self.activate(name, migrate.clone())?;
        self.activate(name, self.activation(MEMORY, StateSource::Reset))?;
        self.send(name, Op::BreakWriting(false))?;

        let index = self.next + 1;
        self.pin(name, "leave out", Proposal::LeaveOut { index })?;
        self.activate(name, migrate.clone())?;

        self.activate(name, migrate)?;
        self.send(name, Op::Note)?;
        self.activate(name, self.activation(MEMORY, StateSource::Previous))
    }

    fn cluster_entries(&mut self) -> Checked {
        let module = ModuleId([1; 32]);
        self.pin(MAIN, "remove module", Proposal::RemoveModule { module })?;
        if self.version >= 2 {
            let steady_ms = self.steady_ms();
            self.pin(MAIN, "hold clock", Proposal::PauseClock { steady_ms })?;
        }
        if self.version >= 3 {
            for role in ["a", "b", "b"] {
                let change = Kind::AddRole(role.to_owned()).into();
                self.pin(MAIN, "add role", Proposal::Auth(change))?;
            }
            let outdated = Proposal::Command(Command {
                caller: Some("ann".to_owned()),
                auth_revision: 1,
                ..Command::default()
            });
            self.pin(MAIN, "outdated rights", outdated)?;
        }
        if self.version >= 5 {
            self.add_machine("beside")?;
            self.activate("beside", self.activation(MEMORY, StateSource::Reset))?;
            self.send("beside", Op::Note)?;
        }
        Ok(())
    }

    fn stored_machine(&mut self, name: Name) -> Checked {
        self.upload(STORED)?;
        self.add_machine(name)?;
        self.activate(name, self.activation(MEMORY, StateSource::Reset))?;
        self.send(name, Op::Add { rows: 9, bytes: 99 })?;
        let migrate = self.activation(STORED, StateSource::Migrate);
        let mut small = migrate.clone();
        small.limits.quota_bytes = 100;
        self.activate(name, small)?;
        self.activate(name, migrate.clone())?;
        self.commands(name)?;

        // The hidden state is lost at each flush point, so these replies show where the flush points are.
        let (rows, bytes) = (300, 40_000);
        let mut ops = vec![Op::Panic, Op::Note, Op::Note];
        for _ in 0..3 {
            ops.extend([Op::Add { rows, bytes }, Op::Remove { rows: 1_400 }]);
        }
        for op in ops {
            self.send(name, op)?;
            self.send(name, Op::Hidden)?;
        }
        self.send(name, Op::Add { rows: 500, bytes })?;
        self.send(name, Op::Add { rows: 20, bytes: 9 })?;
        for traps in [1, 3] {
            self.send(name, Op::BadTimer { in_ms: 0, traps })?;
            self.send(name, Op::Tick)?;
        }

        self.send(name, Op::BreakWriting(true))?;
        self.activate(name, self.activation(MEMORY, StateSource::Migrate))?;
        self.send(name, Op::BreakWriting(false))?;
        self.activate(name, migrate)?;
        self.send(name, Op::Remove { rows: 3 })?;
        self.activate(name, self.activation(STORED, StateSource::Previous))
    }

    /// This module is rebuilt from source, so no golden snapshot may contain it. Only the refusal enters the digest.
    fn module_without_transfer(&mut self) -> Checked {
        let service = guest("rkv-example-seats");
        self.upload(&service)?;
        let mut activation = self.activation(&service, StateSource::Migrate);
        activation.limits.quota_bytes = 1 << 20;
        self.activate(MAIN, activation)
    }

    /// These modules are rebuilt from source too. Their responses are only what WASI has returned.
    fn wasi(&mut self, name: Name, package: &str, quota_bytes: u64) -> Checked {
        let module = guest(package);
        self.upload(&module)?;
        self.add_machine(name)?;
        let mut activation = self.activation(&module, StateSource::Reset);
        activation.limits.quota_bytes = quota_bytes;
        self.activate(name, activation)?;
        self.say(name, &["inputs", "inputs", "constants", "exit", "http"])
    }

    /// Commands in an instance without its seeds and caches, and random bytes after the secret was replaced.
    fn cold_instances(&mut self, name: Name) -> Checked {
        let mut activation = self.activation(&guest("rkv-wasi"), StateSource::Migrate);
        activation.limits.fuel_per_entry = 2_000_000;
        self.activate(name, activation)?;
        self.say(name, &["seeded", "cached", "wait"])?;
        self.pin(MAIN, "secret", Proposal::Secret(Secret([8; 32])))?;
        self.say(name, &["inputs"])?;
        self.say("stored-wasi", &["inputs"])
    }

    fn say(&mut self, name: Name, words: &[&'static str]) -> Checked {
        for word in words {
            let tick = self.command(Op::Tick, None);
            let command = Command {
                bytes: (*word).into(),
                ..tick.command().cloned().unwrap_or_default()
            };
            self.pin(name, word, Proposal::Command(command))?;
        }
        Ok(())
    }

    /// Sends enough commands with idempotency keys that the machine drops the text of an earlier refusal.
    fn dropped_replies(&mut self) -> Checked {
        self.pin(MAIN, "key d", self.command(Op::Refuse, Some("d")))?;
        for key in 0..600 {
            let command = self.command(Op::Answer { bytes: 15_000 }, Some(&key.to_string()));
            self.apply(EntryPayload::Normal(command.into()))?;
        }
        self.pin(MAIN, "key d", self.command(Op::Refuse, Some("d")))
    }

    /// Records a snapshot of each purpose. The node's own snapshot contains the random names of its maps, so only its
    /// size is recorded.
    fn files(&mut self, has_maps: bool) -> Checked {
        let checkpoint = Checkpoint {
            snapshot: true,
            ..Checkpoint::default()
        };
        self.pin(MAIN, "checkpoint", Proposal::Checkpoint(checkpoint))?;
        for name in [MAIN, "beside", "disk"] {
            if self.node.status(name).is_ok() {
                self.send(name, Op::Note)?;
            }
        }
        // The first snapshot is taken at the checkpoint. The second has the entries since each map's last flush point.
        let purposes = [Purpose::Kept, Purpose::Kept, Purpose::Peer, Purpose::Backup];
        for purpose in purposes {
            let file = self.node.begin_snapshot(purpose).finish()?;
            let (index, size) = (file.index(), file.bytes().len());
            let hash = if purpose == Purpose::Kept && has_maps {
                String::new()
            } else {
                format!(", {}", StateDigest(sha256(file.bytes())))
            };
            // Releases wrote the files of earlier versions in a layout that is only read today.
            if self.version < 6 {
                continue;
            }
            writeln!(self.lines, "{purpose:?} of #{index}: {size} bytes{hash}")?;
        }
        Ok(())
    }

    fn add_machine(&mut self, name: Name) -> Checked {
        let machine = name.parse()?;
        self.pin(MAIN, "add machine", Proposal::AddMachine { machine })
    }

    fn upload(&mut self, bytes: &[u8]) -> Checked {
        let (module, size) = (ModuleId(sha256(bytes)), bytes.len() as u64);
        let chunk = Proposal::ModuleChunk {
            module,
            offset: 0,
            bytes: Bytes::copy_from_slice(bytes),
        };
        self.pin(MAIN, "chunk", chunk)?;
        self.pin(MAIN, "upload", Proposal::ModuleCommit { module, size })
    }

    fn activation(&self, module: &[u8], state: StateSource) -> Activation {
        let quota_bytes = if module == STORED { 16 << 20 } else { 0 };
        let limits = Limits {
            quota_bytes,
            ..LIMITS
        };
        Activation {
            time_ms: self.steady_ms(),
            ..plain_activation(ModuleId(sha256(module)), state, limits, self.engine)
        }
    }

    fn activate(&mut self, name: Name, activation: Activation) -> Checked {
        let what = format!("{:?}", activation.state);
        self.pin(name, &what, Proposal::Activate(activation))
    }

    fn steady_ms(&self) -> u64 {
        10 * self.next
    }

    fn command(&self, op: Op, key: Option<&str>) -> Proposal {
        Proposal::Command(Command {
            wall_ms: 1_700_000_000_000 + self.steady_ms(),
            steady_ms: self.steady_ms(),
            bytes: op.json().into(),
            idempotency_key: key.map(str::to_owned),
            ..Command::default()
        })
    }

    fn send(&mut self, name: Name, op: Op) -> Checked {
        self.pin(name, op.kind(), self.command(op, None))
    }

    /// Applies an entry, and adds a line with the beginning of the machine's digest and the reply.
    fn pin(&mut self, name: Name, what: &str, proposal: Proposal) -> Checked {
        let index = self.next;
        let reply = self.apply(EntryPayload::Normal(addressed(name, proposal).into()))?;
        let status = self.node.status(name)?;
        let mark = status.digest.context("there is no digest")?;
        let (digest, reply) = (mark.digest.to_string(), shown(&reply));
        writeln!(self.lines, "{digest:.16} #{index} {name} {what}: {reply}")?;
        Ok(())
    }

    fn apply(&mut self, payload: Payload) -> Checked<Reply> {
        let log_id = LogId::new_term_index(1, self.next);
        self.next += 1;
        self.node.apply(Entry { log_id, payload })
    }
}
