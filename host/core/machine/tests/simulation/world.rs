//! One run: the log with what the model expects of each entry, the replicas, and the choice of steps.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{env, thread};

use anyhow::anyhow;
use fastrand::Rng;
use openraft::{EntryPayload, Membership};
use rkv_types::{Limits, LogIndex, MAIN_MACHINE, ModuleId, NodeId, NodeInfo, StateDigest};
use rkv_wasm::{Engine, THREAD_STACK_BYTES, mark_guest_stack};
use rkv_wire::{Activation, Content, Entry, Keeping, LogId, Proposal, StateSource};

use crate::Checked;
use crate::history::History;
use crate::model::{Expected, Model, Name, Request, State};
use crate::modules::Modules;
use crate::node::{Node, Purpose};
use crate::replica::Replica;

const REPLICAS: NodeId = 3;
const STEPS: usize = 240;

/// The runs from this seed on have stored machines. Lower seeds stay unchanged, so that they still reproduce the
/// bugs that they found.
pub(crate) const FIRST_WITH_MAPS: u64 = 1_000;

/// The runs from this seed on also have faulty disks, and the real snapshot policy.
pub(crate) const FIRST_WITH_DISKS: u64 = 1_000_000;

/// The log version that each cluster begins with: the first one with several machines.
const OLD_VERSION: u32 = 5;

pub(crate) type Payload = EntryPayload<Content, Membership<NodeId, NodeInfo>>;

/// The log, and the expected reply and state for each entry.
pub(crate) struct Record<'a> {
    pub(crate) entries: Vec<Entry>,
    pub(crate) expected: Vec<Expected>,
    pub(crate) states: Vec<State>,
    /// Keyed by a machine's `since` and a log index: the first replica that settled at that index, and its
    /// digest.
    pub(crate) digests: BTreeMap<(LogIndex, LogIndex), (NodeId, StateDigest)>,
    pub(crate) history: History,
    pub(crate) modules: &'a Modules,
    /// Whether the run has stored machines.
    pub(crate) has_maps: bool,
}

impl Record<'_> {
    /// The index of the next entry.
    pub(crate) fn end(&self) -> LogIndex {
        self.entries.len() as LogIndex
    }
}

/// The position of an entry in the lists of a [`Record`].
pub(crate) fn at(index: LogIndex) -> usize {
    usize::try_from(index).unwrap()
}

/// The kinds of faults that a run injects. Each kind is left out of some runs, because a fault that is always
/// present can hide others.
#[derive(Debug)]
pub(crate) struct Troubles {
    pub(crate) traps: bool,
    pub(crate) rights: bool,
    pub(crate) broken_snapshots: bool,
    pub(crate) foreign_engines: bool,
    pub(crate) full_memory: bool,
    pub(crate) floods: bool,
    pub(crate) removed_modules: bool,
    pub(crate) repeated_additions: bool,
    /// Without many snapshots, replays are long and cross many activations.
    pub(crate) many_snapshots: bool,
    /// Whether commands use hidden state, after which the model no longer knows the machine's hash.
    pub(crate) hidden_state: bool,
    pub(crate) repairs: bool,
    pub(crate) faulty_disks: bool,
}

pub(crate) struct World<'a> {
    pub(crate) rng: Rng,
    pub(crate) troubles: Troubles,
    pub(crate) model: Model,
    pub(crate) record: Record<'a>,
    pub(crate) replicas: Vec<Replica>,
    /// The leader's position in `replicas`.
    pub(crate) leader: usize,
    pub(crate) term: u64,
    pub(crate) steady_ms: u64,
    /// The sent commands that have an idempotency key, for retries.
    pub(crate) sent: Vec<(Name, Request)>,
    /// The last activation with `from=snapshot`.
    pub(crate) last_replay: Option<LogIndex>,
}

/// The steps of a run.
pub(crate) type Walk = fn(&mut World<'_>) -> Checked;

/// Runs `walk` in a new world. The error is a human-readable report.
pub(crate) fn simulate(seed: u64, modules: &Modules, walk: Walk) -> Result<History, String> {
    let run = || {
        mark_guest_stack();
        let mut world = World::new(seed, modules);
        let walked = catch_unwind(AssertUnwindSafe(|| walk(&mut world)));
        match walked.unwrap_or_else(|_| Err(anyhow!("a panic, see above"))) {
            Ok(()) => Ok(world.record.history),
            Err(reason) => {
                let end = world.record.history.end(env::var_os("RKV_SEED").is_some());
                let (troubles, state) = (world.troubles, world.model.state);
                Err(format!(
                    "{end}\n{troubles:?}, new rules: {}\nseed {seed} failed: {reason:#}\n\
                     RKV_SEED={seed} ./hack/test.sh chosen_seeds repeats it, with the whole history\n",
                    state.has_new_rules
                ))
            }
        }
    };
    thread::scope(|scope| {
        let builder = thread::Builder::new().stack_size(THREAD_STACK_BYTES);
        builder.spawn_scoped(scope, run).unwrap().join().unwrap()
    })
}

impl<'a> World<'a> {
    fn new(seed: u64, modules: &'a Modules) -> Self {
        let mut rng = Rng::with_seed(seed);
        let has_maps = seed >= FIRST_WITH_MAPS;
        let mut has = |percent| rng.u32(..100) < percent;
        let troubles = Troubles {
            traps: has(75),
            rights: has(65),
            broken_snapshots: has(40),
            foreign_engines: has(25),
            full_memory: has(35),
            floods: has(20),
            removed_modules: has(55),
            repeated_additions: has(40),
            many_snapshots: has(60),
            hidden_state: has_maps && has(55),
            repairs: has_maps && has(80),
            faulty_disks: seed >= FIRST_WITH_DISKS,
        };
        Self {
            rng,
            troubles,
            model: Model::new(),
            record: Record {
                entries: Vec::new(),
                expected: Vec::new(),
                states: Vec::new(),
                digests: BTreeMap::new(),
                history: History::default(),
                modules,
                has_maps,
            },
            replicas: (1..=REPLICAS).map(Replica::new).collect(),
            leader: 0,
            term: 1,
            steady_ms: 0,
            sent: Vec::new(),
            last_replay: None,
        }
    }

    /// The random walk.
    pub(crate) fn walk(&mut self) -> Checked {
        let raised_at = match self.rng.u32(..5) {
            0 if !self.record.has_maps => None,
            1 => Some(STEPS / 2),
            _ => Some(0),
        };
        self.found()?;
        for step in 0..STEPS {
            if raised_at == Some(step) {
                self.raise_version();
            }
            match self.rng.u32(..100) {
                0..30 => self.clients_step()?,
                30..52 => self.operator_step()?,
                52..62 if self.record.has_maps => self.maps_step()?,
                62..76 if self.troubles.faulty_disks => self.disk_step()?,
                _ => self.fate_step()?,
            }
        }
        self.finish()
    }

    /// A short, fixed walk that tests a very large state.
    pub(crate) fn walk_with_many_rows(&mut self) -> Checked {
        self.replicas.truncate(1);
        self.found()?;
        self.raise_version();
        self.activate_with_default_limits()?;
        self.add_many_rows(MAIN_MACHINE);
        self.lead()?;
        self.replicas[0].write_now(Purpose::Backup, &mut self.record)?;
        self.activate_with_default_limits()?;
        self.lead().map(drop)
    }

    pub(crate) fn found(&mut self) -> Checked {
        self.append_membership();
        let old = Proposal::RaiseVersion(OLD_VERSION);
        self.propose("old version", OLD_VERSION, old, Expected::DONE);
        self.give_first_module(MAIN_MACHINE)
    }

    /// The final checks, which expose any remaining fault of a replica or its disk.
    pub(crate) fn finish(&mut self) -> Checked {
        if self.troubles.faulty_disks {
            self.come_to_rest()?;
        }
        self.catch_up_all()?;
        self.replicas[self.leader].write_now(Purpose::Backup, &mut self.record)?;
        for replica in &mut self.replicas {
            replica.lose_power(self.rng.u64(..), &mut self.record)?;
        }
        self.catch_up_all()?;
        if self.record.has_maps {
            self.check_files()?;
        }
        Ok(())
    }

    /// Appends an entry that the model has applied.
    pub(crate) fn propose(
        &mut self,
        kind: &'static str,
        details: impl Display,
        proposal: Proposal,
        expected: Expected,
    ) {
        let index = self.record.end();
        self.record.history.add(kind, format!("#{index} {details}"));
        self.append(Some(proposal), expected);
    }

    /// As [`Self::propose`], for the machine `name`.
    pub(crate) fn propose_to(
        &mut self,
        name: Name,
        kind: &'static str,
        proposal: Proposal,
        expected: Expected,
    ) {
        self.propose(kind, name, addressed(name, proposal), expected);
    }

    /// As [`Self::propose`], without a line in the history. `None` is the blank entry of a new leader.
    pub(crate) fn append(&mut self, proposal: Option<Proposal>, expected: Expected) {
        let normal = |proposal: Proposal| EntryPayload::Normal(proposal.into());
        self.push(proposal.map_or(EntryPayload::Blank, normal), expected);
    }

    pub(crate) fn append_membership(&mut self) {
        let node = |replica: &Replica| (replica.id, NodeInfo::default());
        let nodes: BTreeMap<_, _> = self.replicas.iter().map(node).collect();
        self.push(EntryPayload::Membership(nodes.into()), Expected::DONE);
    }

    fn push(&mut self, payload: Payload, expected: Expected) {
        let log_id = LogId::new_term_index(self.term, self.record.end());
        self.record.entries.push(Entry { log_id, payload });
        self.record.expected.push(expected);
        self.record.states.push(self.model.state.clone());
    }

    /// The leader's node, which has applied the whole log.
    pub(crate) fn lead(&mut self) -> Checked<&mut Node> {
        let leader = &mut self.replicas[self.leader];
        leader.catch_up(&mut self.rng, &mut self.record)?;
        Ok(leader.node())
    }

    pub(crate) fn catch_up_all(&mut self) -> Checked {
        let mut replicas = self.replicas.iter_mut();
        replicas.try_for_each(|replica| replica.catch_up(&mut self.rng, &mut self.record))
    }

    pub(crate) fn chance(&mut self, percent: u32) -> bool {
        self.rng.u32(..100) < percent
    }

    pub(crate) fn some_machine(&mut self) -> Name {
        let names = self.model.state.machines.keys().copied();
        self.rng.choice(names).unwrap()
    }
}

/// Wraps `proposal` so that it is addressed to the machine `name`.
pub(crate) fn addressed(name: Name, proposal: Proposal) -> Proposal {
    let name = (name != MAIN_MACHINE).then(|| name.parse().unwrap());
    proposal.for_machine(&name.unwrap_or_else(rkv_types::MachineName::main))
}

/// An activation that keeps the rollback state, and has no conditions.
pub(crate) fn plain_activation(
    module: ModuleId,
    state: StateSource,
    limits: Limits,
    engine: &Engine,
) -> Activation {
    Activation {
        module,
        time_ms: 0,
        limits,
        fingerprint: engine.fingerprint(),
        expect: None,
        state,
        keep_previous: true,
        skip: Vec::new(),
        only_first: false,
        user: None,
        is_rollback: false,
        spares_last_copy: false,
        keeping: Keeping::default(),
        extras: Box::default(),
    }
}
