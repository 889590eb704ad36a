//! A node with faults, and a node without faults that takes the place of the model.

use anyhow::ensure;
use fastrand::Rng;
use openraft::EntryPayload;
use rkv_guest_tools::guest;
use rkv_storage::TestDisk;
use rkv_types::{MAIN_MACHINE, ModuleId, NodeInfo};
use rkv_wasm::Engine;
use rkv_wire::{Checkpoint, Entry, LogId, Proposal, Reply, versions};

use crate::Checked;
use crate::node::{Node, Purpose};
use crate::store::{SECRET, Store};
use crate::world::{Payload, at};

/// Two nodes with the same log.
pub(crate) struct Twins<'a> {
    engine: &'a Engine,
    log: Vec<Entry>,
    pub(crate) steady: Node,
    troubled: Option<Node>,
    disk: TestDisk,
    _steady_disk: TestDisk,
}

impl<'a> Twins<'a> {
    /// Two nodes at the newest log version, without a module.
    pub(crate) fn start(engine: &'a Engine) -> Checked<Self> {
        let (disk, steady_disk) = (TestDisk::default(), TestDisk::default());
        let open = |disk, id| anyhow::Ok(Node::open(Store::on_test_disk(disk, id)?, engine)?.0);
        let mut twins = Self {
            engine,
            log: Vec::new(),
            steady: open(&steady_disk, 1)?,
            troubled: Some(open(&disk, 2)?),
            disk,
            _steady_disk: steady_disk,
        };
        let nodes = std::collections::BTreeMap::from([1, 2].map(|id| (id, NodeInfo::default())));
        twins.push(EntryPayload::Membership(nodes.into()))?;
        for raise in versions::raising(0, versions::newest_log(), SECRET) {
            twins.propose(raise)?;
        }
        Ok(twins)
    }

    pub(crate) fn troubled(&mut self) -> &mut Node {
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

    pub(crate) fn propose(&mut self, proposal: Proposal) -> Checked<Reply> {
        self.push(EntryPayload::Normal(proposal.into()))
    }

    pub(crate) fn upload(&mut self, name: &str) -> Checked<ModuleId> {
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
    pub(crate) fn restart(&mut self, rng: &mut Rng, is_wiped: bool) -> Checked {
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
    pub(crate) fn compare(&mut self) -> Checked {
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
