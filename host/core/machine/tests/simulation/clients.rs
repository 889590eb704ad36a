//! Steps that send commands.

use anyhow::ensure;
use rkv_state::DiskPressure;
use rkv_wire::{Command, Proposal};

use crate::Checked;
use crate::keys::{LONGEST_MS, Memory};
use crate::model::{Expected, Name, Request};
use crate::operator::{TIGHT, is_light};
use crate::rows::{Context, Op, WAKE_ATTEMPTS};
use crate::world::{World, addressed};

/// The command that fills memory. It adds far less than the tenth of [`TIGHT`] that a leader keeps free.
const FILLING: Op = Op::Add {
    rows: 64,
    bytes: 4_000,
};

/// Enough commands with idempotency keys and large replies that a machine has to drop older replies.
const FLOOD: (usize, Op) = (600, Op::Answer { bytes: 15_000 });

impl World<'_> {
    pub(crate) fn clients_step(&mut self) -> Checked {
        let name = self.some_machine();
        let has_new_rules = self.model.state.has_new_rules;
        match self.rng.u32(..100) {
            0..8 if self.troubles.full_memory && has_new_rules => self.fill(name)?,
            8..14 if self.troubles.floods && has_new_rules => self.flood(name),
            14..18 => self.pause(),
            // A command that was in flight while its machine was removed.
            18..21 => {
                let removed = self.rng.choice(&self.model.removed).copied();
                self.send(removed.unwrap_or(name), Request::plain(Op::Note));
            }
            21..41 => (0..self.rng.u32(1..4)).for_each(|_| self.repeat()),
            _ => (0..self.rng.u32(1..8)).for_each(|_| self.send_some(name)),
        }
        Ok(())
    }

    pub(crate) fn send_some(&mut self, name: Name) {
        let name = if self.chance(20) {
            self.some_machine()
        } else {
            name
        };
        let op = if self.model.machine(name).rows.is_stored() && self.chance(35) {
            self.some_stored_op(name)
        } else {
            self.some_op(name)
        };
        let is_predictable = self.is_predictable(name, op);
        let mut request = Request::plain(if is_predictable { op } else { Op::Note });
        if request.op != Op::Tick {
            request.caller = self.rng.choice([None, Some("ann"), Some("bob")]).unwrap();
            request.auth_revision = self.some_revision(name, request);
            if self.chance(35) {
                request.key = Some(self.record.end());
                self.sent.push((name, request));
            }
        }
        self.send(name, request);
    }

    fn some_op(&mut self, name: Name) -> Op {
        let rows = &self.model.state.machines[name].rows;
        let rng = &mut self.rng;
        match rng.u32(..100) {
            0..15 => Op::Add {
                rows: rng.u64(1..40),
                bytes: rng.u64(..200),
            },
            // Enough data for a snapshot of several chunks.
            15..18 => Op::Add {
                rows: 300,
                bytes: 4_000,
            },
            18..26 => Op::Remove {
                rows: rng.choice([1, 30, 500]).unwrap(),
            },
            26..33 => Op::Answer {
                bytes: rng.choice([100, 20_000, 100_000]).unwrap(),
            },
            33..41 => Op::Timer {
                in_ms: rng.choice([0, 30, 500, 100_000]).unwrap(),
            },
            41..46 => Op::Tick,
            46..53 => Op::Refuse,
            53..59 if self.troubles.traps => Op::Panic,
            59..61 if self.troubles.traps => Op::Eat,
            61..68 if rows.is_unwritable => Op::BreakWriting(false),
            61..68 if rows.is_unreadable => Op::BreakReading(false),
            68..70 if self.troubles.broken_snapshots => Op::BreakWriting(true),
            70..72 if self.troubles.broken_snapshots => Op::BreakReading(true),
            _ => Op::Note,
        }
    }

    fn some_stored_op(&mut self, name: Name) -> Op {
        let refuses_adopt = self.model.machine(name).rows.refuses_adopt;
        let rng = &mut self.rng;
        match rng.u32(..100) {
            0..15 if self.troubles.traps => Op::BadTimer {
                in_ms: rng.choice([0, 30, 500]).unwrap(),
                traps: rng.u32(1..=WAKE_ATTEMPTS),
            },
            15..27 => Op::RefuseAdopt(true),
            27..40 if refuses_adopt => Op::RefuseAdopt(false),
            40..55 => Op::Add {
                rows: rng.u64(1..20),
                bytes: 2_000,
            },
            55..65 if self.troubles.traps => Op::Panic,
            _ if self.troubles.hidden_state => Op::Hidden,
            _ => Op::Note,
        }
    }

    /// Whether the model can predict the outcome of a command without knowing the leader's memory use.
    fn is_predictable(&self, name: Name, op: Op) -> bool {
        let machine = &self.model.state.machines[name];
        match op {
            Op::Hidden | Op::BadTimer { .. } | Op::RefuseAdopt(_) => machine.rows.is_stored(),
            Op::Add { .. } if machine.rows.fits(op) != Some(true) => {
                machine.rows.fits(op).is_some()
            }
            Op::Add { .. } | Op::Answer { .. } => {
                is_light(machine.rows.bytes() + op.bytes(), machine.memory_limit)
            }
            // Before a command fails for lack of memory, a node moves the state to a new heap. A broken state cannot be
            // moved.
            Op::Eat => machine.rows.is_stored() || !machine.rows.is_broken(),
            _ => true,
        }
    }

    /// Picks the auth revision of a command. It is sometimes outdated, but never if the command could also be rejected
    /// for another reason.
    fn some_revision(&mut self, name: Name, request: Request) -> u64 {
        let keys = &self.model.keys[name];
        let is_known = request
            .key()
            .and_then(|key| keys.known(key, self.model.key_ms(name, self.steady_ms)));
        let is_plain = is_known.is_none() && self.model.state.machines[name].module.is_some();
        let revision = self.model.auth_revision;
        match request.caller {
            None => 0,
            Some(_) if is_plain && self.chance(20) => self.rng.u64(1..=revision),
            Some(_) => revision,
        }
    }

    /// Sends an earlier key again, mostly with the same command.
    fn repeat(&mut self) {
        let window = if self.rng.bool() { 4 } else { 40 };
        let recent = self.sent.len().saturating_sub(window);
        let Some(&(name, mut request)) = self.rng.choice(&self.sent[recent..]) else {
            return;
        };
        if self.chance(20) {
            request.op = Op::Timer { in_ms: 1 };
        }
        self.send_again(name, request);
    }

    fn send_again(&mut self, name: Name, mut request: Request) {
        let (Some(keys), Some(key)) = (self.model.keys.get(name), request.key()) else {
            return;
        };
        match keys.memory(key, self.model.key_ms(name, self.steady_ms)) {
            Memory::Uncertain => return,
            Memory::Forgotten if !self.is_predictable(name, request.op) => return,
            Memory::Known | Memory::Forgotten => self.record.history.count("repetition"),
        }
        request.auth_revision = self.some_revision(name, request);
        self.send(name, request);
    }

    /// Adds rows until the leader would refuse them.
    fn fill(&mut self, name: Name) -> Checked {
        let machine = self.model.machine(name);
        let is_running = machine.module.is_some() && !machine.is_quarantined;
        if machine.memory_limit != TIGHT || !is_running || machine.rows.is_stored() {
            return Ok(());
        }
        let soft_limit = TIGHT / 100 * 90;
        while self.lead()?.status(name)?.memory_bytes <= soft_limit {
            let bytes = self.model.machine(name).rows.bytes();
            ensure!(
                bytes <= soft_limit,
                "{name} reports less memory than its rows have"
            );
            self.send(name, Request::plain(FILLING));
        }
        self.record.history.add("full", name);
        Ok(())
    }

    /// Retries a command and a refused command after many other commands. At most once in a run, because every later
    /// snapshot contains all these replies.
    fn flood(&mut self, name: Name) {
        let (commands, op) = FLOOD;
        if !self.is_predictable(name, op) {
            return;
        }
        self.troubles.floods = false;
        let keyed = |op, key| Request {
            key: Some(key),
            ..Request::plain(op)
        };
        let end = self.record.end();
        let first = [keyed(Op::Note, end), keyed(Op::Refuse, end + 1)];
        for request in first {
            self.sent.push((name, request));
            self.send(name, request);
        }
        let details = format!("#{} {name}: {commands} keyed commands", self.record.end());
        self.record.history.add("flood", details);
        for _ in 0..commands {
            let (proposal, expected) = self.command(name, keyed(op, self.record.end()));
            self.append(Some(proposal), expected);
        }
        for request in first {
            self.send_again(name, request);
        }
    }

    /// Adds rows while the leader finds the disks nearly full.
    pub(crate) fn send_on_short_disks(&mut self) {
        let (name, bytes) = (self.some_machine(), self.rng.u64(200..2_000));
        let (op, state) = (Op::Add { rows: 5, bytes }, &self.model.state);
        let (rows, has_new_rules) = (&state.machines[name].rows, state.has_new_rules);
        if !has_new_rules
            || !rows.is_stored()
            || rows.wake_ms().is_some()
            || rows.fits(op) != Some(true)
        {
            return;
        }
        let pressures = [
            DiskPressure::Room(0),
            DiskPressure::Room(1 << 20),
            DiskPressure::LimitedGrowth(0),
            DiskPressure::LimitedGrowth(1 << 20),
        ];
        let pressure = self.rng.choice(pressures).unwrap();
        // Rows that the rollback state has already do not make it grow, and the model does not know their keys.
        let kept = self.model.machine(name).kept.as_ref();
        if pressure == DiskPressure::Room(0) && kept.is_some_and(|kept| kept.is_newer) {
            return;
        }
        let details = format!("{pressure:?}");
        self.record.history.add("disk pressure", details);
        let mut request = Request::plain(op);
        request.pressure = pressure;
        self.send(name, request);
    }

    fn pause(&mut self) {
        let pauses = [1_000, 25_000, 50_000, LONGEST_MS];
        let ms = self.rng.choice(pauses).unwrap();
        self.steady_ms += ms;
        self.record.history.add("pause", format!("{ms} ms"));
    }

    pub(crate) fn add_many_rows(&mut self, name: Name) {
        let (rows, bytes) = (50_000, 8);
        (0..12).for_each(|_| self.send(name, Request::plain(Op::Add { rows, bytes })));
    }

    pub(crate) fn send(&mut self, name: Name, request: Request) {
        let mut details = format!("{name}: {}", request.op.json());
        if let Some(caller) = request.caller {
            let (checked, now) = (request.auth_revision, self.model.auth_revision);
            details += &format!(" by {caller} at revision {checked} of {now}");
        }
        if let Some(key) = request.key {
            details += &format!(" with key {key}");
        }
        let (proposal, expected) = self.command(name, request);
        self.propose(request.op.kind(), details, proposal, expected);
        let machine = self.model.state.machines.get(name);
        if machine.is_some_and(|machine| machine.rows.paused_ms.is_some()) {
            self.record.history.count("held clock");
        }
    }

    fn command(&mut self, name: Name, request: Request) -> (Proposal, Expected) {
        let context = Context {
            index: self.record.end(),
            wall_ms: self.steady_ms,
            steady_ms: self.steady_ms,
            caller: request.caller,
            has_secret: self.model.state.has_new_rules,
        };
        // Advance the time only now, so that the caller's decision about a key's age is valid for this command.
        self.steady_ms += self.rng.u64(..20);
        let command = Command {
            wall_ms: context.wall_ms,
            steady_ms: context.steady_ms,
            bytes: request.op.json().into(),
            idempotency_key: request.key.map(|key| key.to_string()),
            caller: request.caller.map(str::to_owned),
            auth_revision: request.auth_revision,
            disk_room: match request.pressure {
                DiskPressure::Room(bytes) | DiskPressure::LimitedGrowth(bytes) => Some(bytes),
                DiskPressure::None => None,
            },
            limits_growth: matches!(request.pressure, DiskPressure::LimitedGrowth(_)),
            ..Command::default()
        };
        let expected = self.model.command(name, request, context);
        (addressed(name, Proposal::Command(command)), expected)
    }
}
