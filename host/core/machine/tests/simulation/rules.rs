//! The bundled store with rules on keys. The model does not know the store, so a node without faults takes its place.

use anyhow::ensure;
use fastrand::Rng;
use openraft::EntryPayload;
use prost::Message;
use rkv_guest_tools::guest;
use rkv_kv_api::{Command as StoreCommand, command::Kind, etcd, prefix_end};
use rkv_storage::TestDisk;
use rkv_types::{Limits, MAIN_MACHINE, ModuleId, NodeInfo};
use rkv_wasm::Engine;
use rkv_wire::{
    Checkpoint, Command, Entry, LogId, Proposal, Reply, Rule, RuleVersion, StateSource, versions,
};

use crate::Checked;
use crate::modules::Modules;
use crate::node::{Node, Purpose};
use crate::store::{SECRET, Store};
use crate::world::{Payload, at, plain_activation};

const STEPS: u64 = 600;

/// Two nodes with the same log.
struct Pair<'a> {
    engine: &'a Engine,
    log: Vec<Entry>,
    steady: Node,
    troubled: Option<Node>,
    disk: TestDisk,
}

impl Pair<'_> {
    fn troubled(&mut self) -> &mut Node {
        self.troubled.as_mut().expect("the node runs")
    }

    fn push(&mut self, payload: Payload) -> Checked<Reply> {
        let entry = Entry {
            log_id: LogId::new_term_index(1, self.log.len() as u64),
            payload,
        };
        self.log.push(entry.clone());
        let (expected, reply) = (
            self.steady.apply(entry.clone())?,
            self.troubled().apply(entry)?,
        );
        ensure!(
            reply == expected,
            "entry {}: {reply:?} instead of {expected:?}",
            self.log.len() - 1
        );
        Ok(reply)
    }

    fn propose(&mut self, proposal: Proposal) -> Checked<Reply> {
        self.push(EntryPayload::Normal(proposal.into()))
    }

    fn upload(&mut self, name: &str) -> Checked<ModuleId> {
        let bytes = guest(name);
        let (module, size) = (rkv_storage::module_id(&bytes), bytes.len() as u64);
        for (piece, offset) in bytes.chunks(1 << 18).zip((0..).step_by(1 << 18)) {
            self.propose(Proposal::ModuleChunk {
                module,
                offset,
                bytes: piece.to_vec().into(),
            })?;
        }
        self.propose(Proposal::ModuleCommit { module, size })?;
        Ok(module)
    }

    /// Ends the process of the troubled node. With `is_wiped`, the next process starts from the other node's snapshot.
    fn restart(&mut self, rng: &mut Rng, is_wiped: bool) -> Checked {
        self.disk.kill();
        self.troubled = None;
        self.disk.power_failure(rng.u64(..));
        if is_wiped {
            self.disk = TestDisk::default();
        }
        let (mut node, applied) = Node::open(Store::on_test_disk(&self.disk, 2)?, self.engine)?;
        if is_wiped {
            node.install(&self.steady.begin_snapshot(Purpose::Peer).finish()?)?;
            node.purge()?;
        } else {
            node.hand_over(
                &self.log[applied.map_or(0, |index| at(index) + 1)..],
                |_, _| {},
            )?;
            node.settle()?;
        }
        self.troubled = Some(node);
        Ok(())
    }

    /// Compares the digests of the states, with the private pairs of the rules.
    fn compare(&mut self) -> Checked {
        self.propose(Proposal::Checkpoint(Checkpoint {
            snapshot: true,
            ..Checkpoint::default()
        }))?;
        let digest = |node: &mut Node| {
            node.begin_snapshot(Purpose::Kept).finish()?;
            anyhow::Ok(node.checkpoint(MAIN_MACHINE)?.state)
        };
        let (expected, found) = (digest(&mut self.steady)?, digest(self.troubled())?);
        ensure!(
            expected.is_some() && found == expected,
            "{found:?} instead of {expected:?}"
        );
        Ok(())
    }
}

fn some_command(rng: &mut Rng) -> Vec<u8> {
    let key = format!("{}/{}", rng.char('a'..='c'), rng.u32(..30));
    let value = rng.choice([
        "", "", "", "", "", "", "count", "count", "fuse", "fill", "throw", "loop", "read c/1",
    ]);
    let kind = match rng.u8(..10) {
        0 => return Vec::new(),
        1 => Kind::DeleteRange(etcd::DeleteRangeRequest {
            range_end: prefix_end(key.as_bytes()),
            key: key.into(),
            prev_kv: false,
        }),
        _ => Kind::Put(etcd::PutRequest {
            key: key.into(),
            value: value.unwrap().into(),
            ttl: rng.i64(0..3),
            ..Default::default()
        }),
    };
    StoreCommand::from(kind).encode_to_vec()
}

fn some_rule(rng: &mut Rng, [quota, wild]: [ModuleId; 2]) -> Rule {
    let (name, prefix, module) = rng
        .choice([("all", "", quota), ("one", "a/", wild), ("two", "b/", wild)])
        .unwrap();
    let version = RuleVersion {
        module: module.0.to_vec().into(),
        settings: [("keys".to_owned(), rng.u32(1_205..1_230).to_string())].into(),
        warns: rng.u8(..4) == 0,
        ..RuleVersion::default()
    };
    let current = (rng.u8(..6) > 0).then_some(version);
    Rule {
        name: name.to_owned(),
        prefix: prefix.to_owned(),
        scope: prefix.to_owned(),
        current,
        ..Rule::default()
    }
}

/// Returns the codes of all refusals.
fn walk(seed: u64, engine: &Engine) -> Checked<Vec<u32>> {
    let (mut rng, disk) = (Rng::with_seed(seed), TestDisk::default());
    let steady_disk = TestDisk::default();
    let open = |disk, id| anyhow::Ok(Node::open(Store::on_test_disk(disk, id)?, engine)?.0);
    let mut pair = Pair {
        engine,
        log: Vec::new(),
        steady: open(&steady_disk, 1)?,
        troubled: Some(open(&disk, 2)?),
        disk,
    };
    let nodes = std::collections::BTreeMap::from([1, 2].map(|id| (id, NodeInfo::default())));
    pair.push(EntryPayload::Membership(nodes.into()))?;
    for raise in versions::raising(0, versions::newest_log(), SECRET) {
        pair.propose(raise)?;
    }
    let (store, rules) = (
        pair.upload("store")?,
        [pair.upload("quota")?, pair.upload("wild-ts")?],
    );
    let activation = |state| {
        Proposal::Activate(plain_activation(
            store,
            state,
            Limits {
                quota_bytes: 64 << 20,
                ..Limits::DEFAULT
            },
            engine,
        ))
    };
    let first = pair.propose(activation(StateSource::Reset))?;
    ensure!(matches!(first, Reply::Activated { .. }), "{first:?}");
    // Each start of a rule then takes several steps.
    for number in 0..1_200 {
        let bytes = StoreCommand::put(format!("a/old/{number}"), "")
            .encode_to_vec()
            .into();
        pair.propose(Proposal::Command(Command {
            bytes,
            ..Command::default()
        }))?;
    }
    let mut codes = Vec::new();
    for step in 0..STEPS {
        match rng.u8(..100) {
            0..5 => {
                let mut rule = some_rule(&mut rng, rules);
                if let Some(old) = pair
                    .steady
                    .view(MAIN_MACHINE)?
                    .rules
                    .get(&rule.name)
                    .filter(|_| rule.current.is_some())
                {
                    (rule.outgoing, rule.outgoing_since) = (old.current.clone(), old.pairs_since);
                }
                pair.propose(Proposal::SetRule(Box::new(rule)))?;
            }
            5..8 => pair.restart(&mut rng, false)?,
            8 => pair.restart(&mut rng, true)?,
            9 => drop(pair.propose(activation(StateSource::Migrate))?),
            10..12 => pair.compare()?,
            12..16 => drop(pair.troubled().flush()),
            _ => {
                let command = Command {
                    bytes: some_command(&mut rng).into(),
                    steady_ms: step * 100,
                    ..Command::default()
                };
                if let Reply::Refused(failure) = pair.propose(Proposal::Command(command))? {
                    codes.push(failure.code);
                }
            }
        }
    }
    pair.compare()?;
    Ok(codes)
}

#[test]
fn rules_decide_alike_after_restarts_snapshots_and_switches() {
    let (modules, seed) = (Modules::new(), crate::number("RKV_SEED").unwrap_or(1));
    let codes = rkv_wasm::with_guest_stack(|| walk(seed, &modules.engine))
        .unwrap()
        .unwrap();
    for code in [rkv_kv_api::RULE_FAILED, 30, 40] {
        assert!(
            codes.contains(&code),
            "no refusal has the code {code}: {codes:?}"
        );
    }
}
