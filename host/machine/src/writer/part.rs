//! Writes the part of one state machine. If the machine cannot write its state or read that back, the part is its last good
//! one with the steps since then. So it costs the others neither snapshots nor backups, and loses nothing itself.

use std::time::Instant;

use rkv_map::Cut;
use rkv_state::{Piece, Proof, StateError, frozen_map};
use rkv_storage::WriterPosition;
use rkv_types::{LogIndex, Mark, ModuleId, StateDigest, failpoint};
use rkv_wire::Wire;
use sha2::{Digest, Sha256};

use super::behind::{Behind, Maps};
use super::{Output, Purpose};
use crate::error::FsmError;
use crate::handle::FsmHandle;
use crate::head::FsmState;
use crate::log::MAIN;
use crate::machine::{Fresh, FrozenMachine};
use crate::snapshot::{Contents, Kind, Label, MapName};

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
    /// Whether the node keeps the file, so that it can name a map.
    is_kept: bool,
    /// For a stored machine that is written as of its last cut: that.
    cut: Option<Cut>,
    /// Whether the machine has had steps since then.
    has_tail: bool,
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
    pub(super) fn new(machine: FsmHandle, mut frozen: FrozenMachine, purpose: &Purpose) -> Self {
        let (mut cut, mut has_tail) = (None, false);
        // All nodes of a restored cluster start from the same file, so that need not be at a cut.
        if let (Ok(fresh), Purpose::Keep | Purpose::Transfer) = (&mut frozen.fresh, purpose)
            && let (Some((last, head)), Some((_, state))) = (fresh.cut.take(), &mut fresh.state)
        {
            has_tail = head.digest != fresh.fsm.digest;
            (fresh.fsm, *state) = (head, frozen_map(last.view.clone()));
            cut = Some(last);
        }
        Self {
            machine,
            frozen,
            is_kept: matches!(purpose, Purpose::Keep),
            cut,
            has_tail,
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

    /// Writes the tail of a file for a peer. By the end of a large map, newer snapshots may have let those steps be purged.
    pub(super) fn begin(&self, output: &mut Output) -> Result<Stepped, FsmError> {
        match self.has_tail && !self.is_kept {
            true => unless_purged(self.write_tail(output)),
            false => Ok(Stepped::Done),
        }
    }

    pub(super) fn step(&mut self, output: &mut Output) -> Result<Stepped, FsmError> {
        unless_purged(match self.write_fresh(output) {
            Ok(Stepped::Done) if self.has_tail && self.is_kept => self.write_tail(output),
            Err(error) if !error.is_fatal() => self.write_last_good(output, error),
            stepped => return stepped,
        })
    }

    fn write_tail(&self, output: &mut Output) -> Result<Stepped, FsmError> {
        let cut = self.frozen.fresh.as_ref().ok().map(|fresh| &fresh.fsm);
        self.behind()
            .write_tail(output, cut.unwrap_or(&FsmState::default()))
    }

    fn behind(&self) -> Behind<'_> {
        Behind {
            place: &self.machine.0.place,
            deadly: &self.frozen.deadly,
        }
    }

    /// For a machine that cannot write its state, because of `error`.
    fn write_last_good(
        &mut self,
        output: &mut Output,
        error: FsmError,
    ) -> Result<Stepped, FsmError> {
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
        self.machine.suspect(&error);
        let is_map_wrong =
            matches!(error, FsmError::Damaged(_)) || self.machine.view().diverged().is_some();
        let maps = match (self.is_kept, is_map_wrong) {
            (true, _) => Maps::Named,
            // The file has the tail of this state already.
            (false, _) if self.has_tail => return Err(FsmError::Quarantined(error.to_string())),
            (false, false) => Maps::Copied,
            (false, true) => Maps::Wrong(error.to_string()),
        };
        (self.frozen.fresh, self.has_tail) = (Err(error), false);
        self.behind().write_last_good(output, maps)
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
            if let Some(cut) = self.cut.as_ref().filter(|_| self.is_kept)
                && let (Some(id), Some(applied)) = (cut.flushed()?, fresh.fsm.applied)
            {
                let hash = cut.view.accounts().live.hash;
                writing.digest.update(hash.to_le_bytes());
                let name = MapName {
                    id,
                    cut: applied.index,
                };
                label(Kind::Map).write(output.writer()?, &name.encode())?;
                return Ok(Stepped::Done);
            }
            let is_proven = view.proven_since == Some(fresh.fsm.active_since());
            // Tests need what a build has written that did not read its snapshots.
            let is_trusted = is_proven && view.usage.memory_bytes > ALWAYS_READ_BYTES
                || fresh.fsm.is_stored()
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
        if let Some(index) = index.filter(|_| !self.has_tail) {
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

fn unless_purged(stepped: Result<Stepped, FsmError>) -> Result<Stepped, FsmError> {
    match stepped {
        // Newer snapshots have let the log be purged.
        Err(FsmError::MissingEntry(_)) => Ok(Stepped::Outdated),
        stepped => stepped,
    }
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
        label(Kind::Previous).write(writer, &chunk.map_err(StateError::from)?)?;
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
