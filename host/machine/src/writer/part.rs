//! Writes the part of one state machine. If the machine cannot write its state or read that back, the part is its last good
//! one with the steps since then. So it costs the others neither snapshots nor backups, and loses nothing itself.

use std::collections::BTreeSet;
use std::time::Instant;

use rkv_state::{Piece, Proof, StateError};
use rkv_storage::WriterPosition;
use rkv_types::{LogIndex, Mark, ModuleId, StateDigest, TrapKind, failpoint};
use rkv_wire::{Proposal, Reply, StateSource, Wire, versions};
use sha2::{Digest, Sha256};

use super::Output;
use crate::error::FsmError;
use crate::handle::FsmHandle;
use crate::head::FsmState;
use crate::log::MAIN;
use crate::machine::{Fresh, FrozenMachine, Place};
use crate::snapshot::{Contents, Kind, Label, Script, TailWriter};

/// States that take no more memory than this are always read back: about a second of work. A larger one is read back once
/// for each activation.
const ALWAYS_READ_BYTES: u64 = 64 << 20;

pub(super) enum Stepped {
    Pending,
    Done,
    Outdated,
}

/// The part of one state machine.
#[derive(Debug)]
pub(super) struct PartWriter {
    machine: FsmHandle,
    frozen: FrozenMachine,
    /// `None` before the first step.
    writing: Option<Writing>,
}

#[derive(Debug)]
struct Writing {
    /// Where the part begins.
    from: WriterPosition,
    digest: Sha256,
    proof: Option<Proof>,
}

impl PartWriter {
    pub(super) fn new(machine: FsmHandle, frozen: FrozenMachine) -> Self {
        Self {
            machine,
            frozen,
            writing: None,
        }
    }

    /// The head, for the header of a file in which no machine can lag.
    pub(super) fn head(&mut self) -> Result<FsmState, FsmError> {
        match &self.frozen.fresh {
            Ok(fresh) => Ok(fresh.fsm.clone()),
            Err(error) => Err(self.blocks_all(error)),
        }
    }

    /// Whether its state has been replaced, or found to be wrong, since it was frozen.
    pub(super) fn is_outdated(&self) -> bool {
        let view = self.machine.view();
        self.frozen.fresh.is_ok() && (view.loads > self.frozen.loads || view.diverged().is_some())
    }

    pub(super) fn step(&mut self, output: &mut Output) -> Result<Stepped, FsmError> {
        let error = match self.write_fresh(output) {
            Err(error) if !error.is_fatal() => error,
            stepped => return stepped,
        };
        if let FsmError::Snapshot(_) | FsmError::Unreadable { .. } | FsmError::Fault(_) = error {
            self.warn(&error, output.has_parts());
        }
        if !output.has_parts() {
            return Err(self.blocks_all(&error));
        }
        if let Some(writing) = self.writing.take() {
            output.writer()?.rewind(writing.from)?;
        }
        let machine = self.machine.0.place.label();
        tracing::warn!(machine, %error, "a snapshot has an earlier state of a machine, and the entries since");
        self.frozen.fresh = Err(error);
        match self.write_behind(output) {
            // Newer snapshots have let the log be purged.
            Err(FsmError::MissingEntry(_)) => Ok(Stepped::Outdated),
            stepped => stepped,
        }
    }

    /// Writes the next chunk of the frozen state.
    fn write_fresh(&mut self, output: &mut Output) -> Result<Stepped, FsmError> {
        let view = self.machine.view();
        let fresh = self.frozen.fresh.as_mut();
        let fresh = fresh.map_err(|error| FsmError::Quarantined(error.to_string()))?;
        if let Some(quarantine) = view.diverged() {
            return Err(FsmError::Quarantined(quarantine.reason.clone()));
        }
        if view.loads > self.frozen.loads {
            return Ok(Stepped::Outdated);
        }
        let since = self.machine.since();
        let machine = (since != MAIN || output.has_parts()).then_some(since);
        let label = |kind| Label { machine, kind };
        let Some(writing) = &mut self.writing else {
            if let Some(active) = fresh.fsm.active.as_ref().filter(|_| output.has_parts()) {
                // The leader removes no module that is active. Even so, the file must never lack it.
                output.add_module(self.machine.registry(), active.module)?;
            }
            let from = output.writer()?.position();
            let (digest, proof) = (Sha256::new(), None);
            let writing = self.writing.insert(Writing {
                from,
                digest,
                proof,
            });
            write_beside_state(fresh, output, label)?;
            let is_proven = view.proven_since == Some(fresh.fsm.active_since());
            // Tests need what a build has written that did not read its snapshots.
            let is_trusted = is_proven && view.usage.memory_bytes > ALWAYS_READ_BYTES
                || failpoint::is_armed("snapshots-unread");
            if let Some((setup, _)) = fresh.state.as_ref().filter(|_| !is_trusted) {
                let proof = Proof::begin(setup);
                writing.proof = Some(proof.map_err(unreadable(setup.module.id()))?);
            }
            return Ok(Stepped::Pending);
        };
        let Some((setup, state)) = &mut fresh.state else {
            return Ok(Stepped::Done);
        };
        let (started, unreadable) = (Instant::now(), unreadable(setup.module.id()));
        match state.read()? {
            Piece::Chunk(chunk) => {
                writing.digest.update(&chunk);
                label(Kind::State).write(output.writer()?, &chunk)?;
                output.busy = started.elapsed();
                if let Some(proof) = &mut writing.proof {
                    proof.write(&chunk).map_err(unreadable)?;
                }
            }
            Piece::Again => {
                output.writer()?.rewind(writing.from.clone())?;
                self.writing = None;
            }
            Piece::End => {
                if let Some(proof) = writing.proof.take() {
                    proof.finish().map_err(unreadable)?;
                    let since = fresh.fsm.active_since();
                    self.machine.change_view(|view| {
                        (view.snapshot_fault, view.proven_since) = (None, Some(since));
                    });
                }
                return Ok(Stepped::Done);
            }
        }
        Ok(Stepped::Pending)
    }

    /// Copies the part of the newest snapshot, and adds the steps since.
    fn write_behind(&self, output: &mut Output) -> Result<Stepped, FsmError> {
        let place = &self.machine.0.place;
        let (since, upto) = (place.since, output.cluster.applied);
        let label = |kind| Label {
            machine: Some(since),
            kind,
        };
        let end = upto.map_or(0, |id| id.index + 1);
        let newest = place.shelf.newest()?;
        if newest.as_ref().and_then(Contents::covered) > upto {
            return Ok(Stepped::Outdated);
        }
        let base = base_of_replay(place, newest.as_ref(), end)?.or(newest);
        let fsm = match &base {
            Some(base) => base.part(since)?.fsm,
            None => FsmState::default(),
        };
        let writer = output.writer()?;
        label(Kind::Head).write(writer, &fsm.to_wire())?;
        for kind in [Kind::Previous, Kind::State] {
            let section = base.as_ref().and_then(|base| base.section(since, kind));
            for piece in section.into_iter().flatten() {
                label(kind).write(writer, &piece?)?;
            }
        }
        let at = fsm.applied.map(|id| id.to_wire()).unwrap_or_default();
        label(Kind::Behind).write(writer, &at)?;

        let mut modules: BTreeSet<ModuleId> = fsm.active.iter().map(|it| it.module).collect();
        let mut script = Script::open(&place.shelf, since, base.as_ref(), end)?;
        let mut tail = TailWriter::new(writer, since);
        while let Some(steps) = script.next()? {
            for mut step in steps {
                if step.log_version > versions::newest_log() {
                    let needed = step.log_version;
                    return Err(FsmError::OldBuild { needed });
                }
                if self.frozen.deadly.contains(&step.index()) {
                    step.verdict.get_or_insert(Reply::Trapped(TrapKind::Crash));
                }
                if let (Some(Proposal::Activate(it)), None) = (&step.proposal, &step.verdict) {
                    modules.insert(it.module);
                }
                tail.add(&step)?;
            }
        }
        tail.finish()?;
        let registry = &place.shelf.stores.registry;
        for module in modules {
            // The loss of that file may be why the machine has no state.
            if let Some(base) = base.as_ref().filter(|_| !registry.has(module)) {
                base.store_modules(registry)?;
            }
            if !registry.has(module) {
                return Err(FsmError::NoModule { module });
            }
            output.add_module(registry, module)?;
        }
        Ok(Stepped::Done)
    }

    /// Tells the machine that the node keeps the file.
    pub(super) fn stored_in(self, contents: &Contents) {
        let (Ok(fresh), Some(writing)) = (self.frozen.fresh, self.writing) else {
            return;
        };
        let since = self.machine.since();
        if let Some((setup, state)) = fresh.state {
            state.stored_as(contents.saved(since, Kind::State, setup.module.description()));
        }
        if let Some(previous) = fresh.previous {
            previous.move_to(&contents.saved(since, Kind::Previous, previous.description()));
        }
        let index: Option<LogIndex> = contents.covered().map(|id| id.index);
        let digest = StateDigest(writing.digest.finalize().into());
        if let Some(index) = index {
            self.machine
                .change_view(|view| view.add_snapshot(Mark { index, digest }));
        }
    }

    /// Lets the machine warn until its next good snapshot.
    fn warn(&self, error: &FsmError, has_parts: bool) {
        let consequence = match has_parts {
            true => "Snapshots keep its last good state and all its commands since, and grow",
            false => "No snapshot replaces the last good one, and the log grows",
        };
        let warning = format!(
            "snapshot: {error}. {consequence}: activate a module that can read the state, with from=snapshot"
        );
        self.machine.change_view(|view| {
            (view.snapshot_fault, view.proven_since) = (Some(warning), None);
        });
    }

    /// The error of a file in which no machine can lag.
    fn blocks_all(&self, error: &FsmError) -> FsmError {
        let Some(name) = self.machine.name().beside_main() else {
            return match error {
                FsmError::Quarantined(reason) => FsmError::Quarantined(reason.clone()),
                error => FsmError::Unsaved(error.to_string()),
            };
        };
        let reason = format!(
            "state machine {name}: {error}. It blocks the snapshots of the others until `rkv upgrade finish`"
        );
        match error {
            FsmError::Quarantined(_) => FsmError::Quarantined(reason),
            _ => FsmError::Unsaved(reason),
        }
    }
}

/// The snapshot from which an activation after `newest` starts, if the node has it. The part has to begin there.
fn base_of_replay(
    place: &Place,
    newest: Option<&Contents>,
    end: LogIndex,
) -> Result<Option<Contents>, FsmError> {
    let mut script = Script::open(&place.shelf, place.since, newest, end)?;
    while let Some(steps) = script.next()? {
        for step in steps {
            if let Some(Proposal::Activate(activation)) = step.proposal
                && let StateSource::Snapshot(base) = activation.state
            {
                return Ok(place.shelf.with_part_at(place.since, base)?);
            }
        }
    }
    Ok(None)
}

/// Writes the head, unless that is in the header, and the state from before the last activation.
fn write_beside_state(
    fresh: &Fresh,
    output: &mut Output,
    label: impl Fn(Kind) -> Label,
) -> Result<(), FsmError> {
    let writer = output.writer()?;
    if label(Kind::Head).machine.is_some() {
        label(Kind::Head).write(writer, &fresh.fsm.to_wire())?;
    }
    for chunk in fresh.previous.iter().flat_map(|saved| saved.chunks()) {
        label(Kind::Previous).write(writer, &chunk.map_err(FsmError::Disk)?)?;
    }
    Ok(())
}

/// The error of a module that reads what it writes.
fn unreadable(module: ModuleId) -> impl Fn(StateError) -> FsmError {
    move |error| match error {
        StateError::Unreadable(refusal) => FsmError::Unreadable {
            module,
            reason: refusal.failure().message,
        },
        error => error.into(),
    }
}
