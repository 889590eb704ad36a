//! A node with its disk, driven as openraft and the daemon would, and checked after each call.

mod disk;
mod maps;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Context, anyhow, bail, ensure};
use fastrand::Rng;
use openraft::LogIdOptionExt;
use rkv_storage::TestDisk;
use rkv_types::{LogIndex, NodeId};
use rkv_wire::Reply;

use crate::model::Name;
use crate::node::{Job, JobStep, MAX_JOB_STEPS, Node, Purpose, Transfer};
use crate::rows::PANIC;
use crate::store::Store;
use crate::world::{Record, at};
use crate::{Checked, checks};

/// A snapshot that is being written.
struct Writing {
    job: Job,
    purpose: Purpose,
    /// The lowest index at which the snapshot may be taken.
    from: LogIndex,
}

/// The replies of a node, with the indexes of their entries.
type Replies = (Sender<(LogIndex, Reply)>, Receiver<(LogIndex, Reply)>);

/// The in-memory state of a replica, which a crash loses.
struct Process {
    writing: Option<Writing>,
    node: Node,
    /// The next entry to append.
    logged: LogIndex,
    /// The next entry to hand over.
    handed: LogIndex,
    /// What [`Self::handed`] was at the last comparison with the model.
    checked: Option<LogIndex>,
    /// Entries that were handed over and have no reply yet.
    awaited: BTreeSet<LogIndex>,
    /// Awaited entries that an installed snapshot has covered meanwhile. A machine that was removed before the snapshot
    /// still replies to them.
    overtaken: BTreeSet<LogIndex>,
    replies: Replies,
    /// The first entry that the maps cannot have reflected when the process started.
    resumed: LogIndex,
    /// Whether a machine may have a damaged map, or none.
    is_damaged: bool,
}

pub(crate) struct Replica {
    pub(crate) id: NodeId,
    process: Option<Process>,
    disk: TestDisk,
    /// The highest value of `handed` in any process of this replica.
    committed: LogIndex,
    /// Likewise, but an earlier disk does not set it back, because crash records are not on the simulated disk.
    furthest: LogIndex,
    earlier: Option<disk::EarlierDisk>,
}

impl Replica {
    pub(crate) fn new(id: NodeId) -> Self {
        Self {
            id,
            process: None,
            disk: TestDisk::default(),
            committed: 0,
            furthest: 0,
            earlier: None,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn node(&mut self) -> &mut Node {
        &mut self.process().node
    }

    fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the replica runs")
    }

    /// Writes a line of the history, does `work`, and checks the replies that have arrived.
    fn step(
        &mut self,
        kind: &'static str,
        details: impl Display,
        record: &mut Record<'_>,
        work: impl FnOnce(&mut Process, &mut Record<'_>) -> Checked,
    ) -> Checked {
        let (id, process) = (self.id, self.process());
        record.history.add(kind, format!("node {id} {details}"));
        let done = work(process, record);
        let done = process.check_replies(record).and(done);
        self.committed = self.committed.max(self.process().handed);
        self.furthest = self.furthest.max(self.committed);
        done.with_context(|| format!("node {id}"))
    }

    pub(crate) fn start(&mut self, record: &mut Record<'_>) -> Checked {
        let id = self.id;
        let started = Process::start(&self.disk, id, record);
        let process = started.with_context(|| format!("node {id} does not start"))?;
        let details = format!("node {id} at #{}", process.handed);
        record.history.add("start", details);
        let has_all = process.logged >= self.committed;
        ensure!(has_all, "node {id} has lost entries of its log");
        let resumed = process.resumed;
        self.process = Some(process);
        self.hand_over(resumed, resumed, record)
    }

    pub(crate) fn shut_down(&mut self, record: &mut Record<'_>) -> Checked {
        self.step("shutdown", "", record, |process, _| {
            process.writing = None;
            process.node.shut_down();
            Ok(())
        })?;
        self.process = None;
        Ok(())
    }

    pub(crate) fn kill(&mut self, record: &mut Record<'_>) -> Checked {
        self.step("kill", "", record, |_, _| Ok(()))?;
        // Kill the disk first, so that no destructor can clean up.
        self.disk.kill();
        self.process = None;
        Ok(())
    }

    /// Kills the process, or cuts the power, at random.
    fn crash(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        if rng.bool() {
            self.kill(record)
        } else {
            self.lose_power(rng.u64(..), record)
        }
    }

    pub(crate) fn lose_power(&mut self, seed: u64, record: &mut Record<'_>) -> Checked {
        self.step("power failure", "", record, |_, _| Ok(()))?;
        self.disk.kill();
        self.process = None;
        self.disk.power_failure(seed);
        Ok(())
    }

    /// Appends more of the log, and hands over a part of the appended entries.
    pub(crate) fn receive(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        let from = self.process().handed;
        let most = rng.choice([1, 4, 16, 64, 1_024]).unwrap();
        let to = record.end().min(from + rng.u64(1..=most));
        let logged = record.end().min(to + rng.u64(..4));
        self.hand_over(to, logged, record)
    }

    /// Appends the entries before `logged`, and hands over those before `to`.
    fn hand_over(&mut self, to: LogIndex, logged: LogIndex, record: &mut Record<'_>) -> Checked {
        let from = self.process().handed;
        if from >= to {
            return Ok(());
        }
        let details = format!("#{from} to #{}", to - 1);
        self.step("hand over", details, record, |process, record| {
            if process.logged < logged {
                let entries = &record.entries[at(process.logged)..at(logged)];
                process.node.store.append(entries)?;
                process.logged = logged;
            }
            process.awaited.extend(from..to);
            process.handed = to;
            let replies = process.replies.0.clone();
            // Ignore send errors: the receiver may be gone while the process is being dropped.
            let on_reply = move |index, reply| drop(replies.send((index, reply)));
            let entries = &record.entries[at(from)..at(to)];
            process.node.hand_over(entries, on_reply)
        })
    }

    pub(crate) fn work(&mut self, machine: Name, record: &mut Record<'_>) -> Checked {
        if !self.node().names().iter().any(|name| name == machine) {
            return Ok(());
        }
        self.step("work", machine, record, |process, _| {
            process.node.work(machine).map(drop)
        })
    }

    /// Applies all entries that were handed over, and compares the node with the model and with the other nodes.
    pub(crate) fn settle(&mut self, record: &mut Record<'_>) -> Checked {
        let (id, furthest, process) = (self.id, self.furthest, self.process());
        let handed = process.handed;
        if handed == 0 || process.checked == Some(handed) {
            return Ok(());
        }
        let details = format!("at #{}", handed - 1);
        self.step("settle", details, record, |process, record| {
            process.node.settle()?;
            process.check_replies(record)?;
            process.checked = Some(handed);
            checks::settled(&mut process.node, id, handed - 1, handed < furthest, record)?;
            match process.awaited.first() {
                Some(index) => bail!("#{index} has no reply"),
                None => Ok(()),
            }
        })
    }

    pub(crate) fn catch_up(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        if !self.is_running() {
            self.start(record)?;
        }
        while self.process().handed < record.end() {
            self.receive(rng, record)?;
            // The machine that was added last runs ahead of the others.
            let machines = &record.states[at(self.process().handed - 1)].machines;
            let newest = machines.iter().max_by_key(|(_, machine)| machine.since);
            if let Some((&name, _)) = newest.filter(|_| rng.u32(..4) == 0) {
                self.work(name, record)?;
            }
        }
        self.settle(record)
    }

    /// Makes the node rebuild a machine's state, at whatever position the machine has reached in its queue.
    pub(crate) fn send_trapping_query(
        &mut self,
        machine: Name,
        record: &mut Record<'_>,
    ) -> Checked {
        self.step("trapping query", machine, record, |process, _| {
            process.checked = None;
            match process.node.query(machine, PANIC) {
                Ok(_) => bail!("{machine} has answered a query that traps"),
                Err(_) => Ok(()),
            }
        })
    }

    pub(crate) fn install(&mut self, transfer: &Transfer, record: &mut Record<'_>) -> Checked {
        let index = transfer.index();
        if index < self.process().logged {
            return Ok(());
        }
        let details = format!("of #{index}");
        self.step("install", details, record, |process, record| {
            process.writing = None;
            process.node.install(transfer)?;
            process.node.purge()?;
            // The installation drops the entries that were still queued.
            process.check_replies(record)?;
            process.overtaken.append(&mut process.awaited);
            (process.logged, process.handed) = (index + 1, index + 1);
            Ok(())
        })
    }

    pub(crate) fn begin_job(&mut self, purpose: Purpose, record: &mut Record<'_>) -> Checked {
        let (committed, process) = (self.committed, self.process());
        // After a restart, a node first applies the entries that it knows to be committed.
        let is_replaying = process.handed < committed.max(1);
        let next = process.node.covered().map_or(0, |index| index + 1);
        let (kind, from) = match purpose {
            // The snapshot may be taken at an earlier checkpoint.
            Purpose::Kept => ("begin snapshot", next),
            Purpose::Backup | Purpose::Peer => ("begin backup", process.handed.saturating_sub(1)),
        };
        if is_replaying || process.writing.is_some() || from >= process.handed {
            return Ok(());
        }
        let details = format!("at #{}", process.handed - 1);
        self.step(kind, details, record, |process, _| {
            let job = process.node.begin_snapshot(purpose);
            process.writing = Some(Writing { job, purpose, from });
            Ok(())
        })
    }

    pub(crate) fn step_job(&mut self, record: &mut Record<'_>) -> Checked {
        let Some(mut writing) = self.process().writing.take() else {
            return Ok(());
        };
        let (progress, purpose, from) = (writing.job.step(), writing.purpose, writing.from);
        let transfer = match progress {
            JobStep::Pending => {
                self.process().writing = Some(writing);
                return Ok(());
            }
            JobStep::Done(transfer) => transfer,
            JobStep::Pinned => return self.step("snapshot held", "", record, |_, _| Ok(())),
            JobStep::Failed(reason) => {
                let failure = anyhow!("cannot write a snapshot ({purpose:?}): {reason}");
                return self.step("no snapshot", "", record, |_, _| Err(failure));
            }
        };
        drop(writing);
        let index = transfer.index();
        let kind = if purpose == Purpose::Kept {
            "snapshot"
        } else {
            "restore"
        };
        self.step(kind, format!("of #{index}"), record, |process, record| {
            let is_in_range = (from..process.handed).contains(&index);
            ensure!(
                is_in_range,
                "it has written #{index}, and #{from} was the least"
            );
            match purpose {
                Purpose::Kept => process.node.purge(),
                Purpose::Backup | Purpose::Peer => checks::restores(&transfer, record)
                    .with_context(|| format!("its backup of #{index}, restored")),
            }
        })
    }

    pub(crate) fn finish_job(&mut self, record: &mut Record<'_>) -> Checked {
        for _ in 0..MAX_JOB_STEPS {
            if self.process().writing.is_none() {
                return Ok(());
            }
            self.step_job(record)?;
        }
        bail!("node {}: a snapshot does not end", self.id)
    }

    /// Writes a snapshot or backup while nothing else happens.
    pub(crate) fn write_now(&mut self, purpose: Purpose, record: &mut Record<'_>) -> Checked {
        self.finish_job(record)?;
        self.begin_job(purpose, record)?;
        self.finish_job(record)
    }
}

impl Process {
    fn start(disk: &TestDisk, id: NodeId, record: &Record<'_>) -> Checked<Self> {
        let store = Store::on_test_disk(disk, id)?;
        let (purged, last) = (store.log.purged().index(), store.log.last().index());
        // Only stored machines need the log to be applied up to the committed marker. Read the marker before the start,
        // because the start would raise it to a map that was flushed too early, and so hide that bug.
        let committed = store.log.committed().index().filter(|_| record.has_maps);
        let (mut node, applied) = Node::open(store, &record.modules.engine)?;
        if applied > last {
            // Purge as openraft does if the last process ended between storing a snapshot and purging the log.
            node.purge()?;
        }
        ensure!(
            purged <= applied,
            "it is at {applied:?}, and has purged {purged:?}"
        );
        let next = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
        Ok(Self {
            writing: None,
            node,
            logged: next(last.max(applied)),
            handed: next(applied),
            checked: None,
            awaited: BTreeSet::new(),
            overtaken: BTreeSet::new(),
            replies: channel(),
            resumed: next(committed),
            is_damaged: false,
        })
    }

    fn check_replies(&mut self, record: &mut Record<'_>) -> Checked {
        let mut replies: Vec<_> = self.replies.1.try_iter().collect();
        // Sort, because the first wrong reply is closest to the cause.
        replies.sort_by_key(|(index, _)| *index);
        for (index, reply) in replies {
            let is_overtaken = self.overtaken.remove(&index);
            let is_awaited = self.awaited.remove(&index);
            ensure!(is_awaited || is_overtaken, "#{index} has a second reply");
            let is_excused = match reply {
                // A machine skips the entries that its map already reflects.
                Reply::Unapplied(_) if index < self.resumed => true,
                // The installed snapshot may have replaced files that a removed machine needs.
                Reply::Unapplied(_) => self.is_damaged || is_overtaken,
                _ => false,
            };
            if !is_excused {
                checks::reply(index, &reply, record)?;
            }
        }
        Ok(())
    }
}
