//! Writes the part of one state machine, as its plan says.
//!
//! If the machine cannot write its state or read it back, the part is planned again, as the last good state plus the
//! entries since then. The other machines still get their snapshots and backups, and this machine loses nothing.

use std::time::Instant;

use rkv_map::{FlushPoint, MapError};
use rkv_state::{Piece, Proof, StateError, frozen_map};
use rkv_storage::WriterPosition;
use rkv_types::{LogIndex, Mark, ModuleId, StateDigest, failpoint};
use sha2::{Digest, Sha256};

use super::log_suffix::LaggingPart;
use super::output::{Output, Stepped};
use super::plan::{Condition, Content, Plan, Purpose, SinceFlushPoint, Suffix, plan};
use crate::apply::{Fresh, FrozenMachine};
use crate::catalog::{Contents, Data, Kind, MapName};
use crate::error::MachineError;
use crate::handle::MachineHandle;
use crate::meta::MachineMeta;

/// States that take no more memory than this are always read back: about a second of work. A larger one is read back once
/// for each activation.
const ALWAYS_READ_BYTES: u64 = 64 << 20;

/// The part of one state machine.
#[derive(Debug)]
pub(super) struct PartWriter {
    pub(super) machine: MachineHandle,
    pub(super) frozen: FrozenMachine,
    purpose: Purpose,
    plan: Plan,
    /// For [`Content::MapRef`]: the last flush point, and the index of the last flush point that is written to the
    /// map's file.
    flush_point: Option<(FlushPoint, LogIndex)>,
    /// `None` before the first step.
    writing: Option<Writing>,
}

#[derive(Debug)]
struct Writing {
    /// The position in the file at which the part begins.
    from: WriterPosition,
    /// Only computed for a snapshot that the node keeps.
    digest: Sha256,
    proof: Option<Proof>,
}

/// A halted machine counts as `InMemory`, until the first attempt to write it fails.
fn condition_of(frozen: &FrozenMachine) -> Condition {
    let Ok(Fresh {
        meta,
        flush_point: Some((_, at_flush_point, _)),
        ..
    }) = &frozen.fresh
    else {
        return Condition::InMemory;
    };
    let since_flush_point = if at_flush_point.commands != meta.commands {
        SinceFlushPoint::Commands
    } else if at_flush_point.digest != meta.digest {
        SinceFlushPoint::OtherEntries
    } else {
        SinceFlushPoint::Nothing
    };
    Condition::Stored { since_flush_point }
}

impl PartWriter {
    pub(super) fn new(
        machine: MachineHandle,
        mut frozen: FrozenMachine,
        purpose: &Purpose,
    ) -> Result<Self, MachineError> {
        let plan = plan(purpose, condition_of(&frozen));
        let plan = plan.ok_or_else(|| MachineError::Fault("a part has no plan".to_owned()))?;
        let mut flush_point = None;
        if let (Ok(fresh), Content::MapRef | Content::PairsAtFlushPoint) =
            (&mut frozen.fresh, plan.content)
            && let (Some((mut last, stored_meta, in_file)), Some((_, state))) =
                (fresh.flush_point.take(), &mut fresh.state)
        {
            if plan.content == Content::MapRef {
                last.release_pairs();
            }
            (fresh.meta, *state) = (stored_meta, frozen_map(last.view.clone()));
            flush_point = Some((last, in_file));
        }
        Ok(Self {
            machine,
            frozen,
            purpose: purpose.clone(),
            plan,
            flush_point,
            writing: None,
        })
    }

    /// Whether the machine's state has been replaced, or found to be wrong, since it was frozen.
    pub(super) fn is_outdated(&self) -> bool {
        let view = self.machine.view();
        self.frozen.fresh.is_ok() && (view.loads > self.frozen.loads || view.diverged().is_some())
    }

    pub(super) fn copies_map(&self) -> bool {
        matches!(
            self.plan.content,
            Content::Pairs | Content::PairsAtFlushPoint
        )
    }

    /// Writes the log suffix, if the plan puts it before the states of all machines.
    pub(super) fn begin(&self, output: &mut Output) -> Result<Stepped, MachineError> {
        match self.plan.suffix {
            Suffix::First => unless_purged(self.write_log_suffix(output)),
            Suffix::None | Suffix::Last => Ok(Stepped::Done),
        }
    }

    pub(super) fn step(&mut self, output: &mut Output) -> Result<Stepped, MachineError> {
        unless_purged(match self.write_fresh(output) {
            Ok(Stepped::Done) if self.plan.suffix == Suffix::Last => self.write_log_suffix(output),
            Err(error) if !error.is_fatal() => self.write_last_good(output, error),
            stepped => return stepped,
        })
    }

    fn write_log_suffix(&self, output: &mut Output) -> Result<Stepped, MachineError> {
        let meta = self.frozen.fresh.as_ref().ok().map(|fresh| &fresh.meta);
        self.lagging_part()
            .write_log_suffix(output, meta.unwrap_or(&MachineMeta::default()))
    }

    fn lagging_part(&self) -> LaggingPart<'_> {
        LaggingPart {
            context: &self.machine.0.context,
            crashing: &self.frozen.crashing,
        }
    }

    /// Falls back to the last good part, after `error` has prevented the machine from writing its state.
    fn write_last_good(
        &mut self,
        output: &mut Output,
        error: MachineError,
    ) -> Result<Stepped, MachineError> {
        if let MachineError::Snapshot(_)
        | MachineError::Unreadable { .. }
        | MachineError::Incomplete { .. }
        | MachineError::Changed(_)
        | MachineError::Fault(_) = error
        {
            self.warn(&error);
        }
        self.machine.suspect(&error);
        let condition = Condition::Failed {
            is_map_wrong: matches!(error, MachineError::Damaged(_))
                || self.machine.view().diverged().is_some(),
            has_suffix: self.plan.suffix == Suffix::First,
        };
        let planned = plan(&self.purpose, condition);
        self.plan = planned.ok_or_else(|| MachineError::Quarantined(error.to_string()))?;
        let Content::LastGood(map) = self.plan.content else {
            return Err(error);
        };
        if let Some(writing) = self.writing.take() {
            output.writer()?.rewind(writing.from)?;
        }
        let machine = self.machine.0.context.label();
        tracing::warn!(machine, %error, "a snapshot has an earlier state of a machine, and the entries since");
        let reason = error.to_string();
        self.frozen.fresh = Err(error);
        self.lagging_part().write_last_good(output, map, reason)
    }

    /// Writes the next chunk of the frozen state.
    fn write_fresh(&mut self, output: &mut Output) -> Result<Stepped, MachineError> {
        let view = self.machine.view();
        let fresh = self.frozen.fresh.as_mut();
        let fresh = fresh.map_err(|error| MachineError::Quarantined(error.to_string()))?;
        if let Some(quarantine) = view.diverged() {
            return Err(MachineError::Quarantined(quarantine.reason.clone()));
        }
        if view.loads > self.frozen.loads {
            return Ok(Stepped::Outdated);
        }
        let since = self.machine.since();
        let Some(writing) = &mut self.writing else {
            if let Some(active) = &fresh.meta.active {
                // The leader never removes an active module. Add the module anyway, because the file must never lack
                // it.
                output.add_module(self.machine.registry(), active.module)?;
            }
            let from = output.writer()?.position();
            let (digest, proof) = (Sha256::new(), None);
            let writing = self.writing.insert(Writing {
                from,
                digest,
                proof,
            });
            output.write_meta(since, &fresh.meta, &fresh.kept)?;
            if let (Content::MapRef, Some((flush_point, in_file))) =
                (self.plan.content, &self.flush_point)
            {
                let id = match flush_point.flushed_in_turn() {
                    // A peer's snapshot is replacing the map, and has cancelled the flush that waited for disk space.
                    Err(MapError::Unwritable(_)) if self.machine.view().file.is_none() => {
                        return Ok(Stepped::Outdated);
                    }
                    flushed => flushed?,
                };
                let id = id.ok_or_else(|| MachineError::Fault("a map has no file".to_owned()))?;
                let hash = flush_point.view.stats().live.hash;
                writing.digest.update(hash.to_le_bytes());
                let name = MapName {
                    id,
                    flush_point: *in_file,
                };
                output.write(since, Kind::Map, &name.encode())?;
                return Ok(Stepped::Done);
            }
            let is_proven = view.proven_since == Some(fresh.meta.active_since());
            // The failpoint lets tests produce the snapshots of a build that did not read its snapshots back.
            let is_trusted = is_proven && view.usage.memory_bytes > ALWAYS_READ_BYTES
                || fresh.meta.is_stored()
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
                if matches!(self.purpose, Purpose::Keep) {
                    writing.digest.update(&chunk);
                }
                output.write(since, Kind::State, &chunk)?;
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
                if let Some((proof, active)) = writing.proof.take().zip(fresh.meta.active.as_ref())
                {
                    let restored = &mut proof.into_instance().map_err(unreadable)?;
                    self.frozen
                        .answered
                        .compare(restored, &self.machine.0.context, active)?;
                    self.machine.change_view(|view| {
                        (view.snapshot_fault, view.proven_since) = (None, Some(active.since));
                    });
                }
                return Ok(Stepped::Done);
            }
        }
        Ok(Stepped::Pending)
    }

    /// Tells the machine that its state is now stored in `contents`, a snapshot that the node keeps.
    pub(super) fn stored_in(self, contents: &Contents) {
        let (Ok(fresh), Some(writing)) = (self.frozen.fresh, self.writing) else {
            return;
        };
        let since = self.machine.since();
        if let Some((setup, state)) = fresh.state {
            state.stored_as(contents.saved(since, Kind::State, setup.module.description()));
        }
        for (id, data) in &fresh.kept {
            if let (Data::Saved(saved), Some(copy)) =
                (data, contents.saved_kept(since, &fresh.meta, *id))
            {
                saved.move_to(&copy);
            }
        }
        let index: Option<LogIndex> = contents.covered().map(|id| id.index);
        let digest = StateDigest(writing.digest.finalize().into());
        if let Some(index) = index.filter(|_| self.plan.suffix == Suffix::None) {
            self.machine
                .change_view(|view| view.add_snapshot(Mark { index, digest }));
        }
    }

    /// Publishes a warning for the machine, which stays until its next good snapshot.
    fn warn(&self, error: &MachineError) {
        let warning = format!(
            "snapshot: {error}. Snapshots keep its last good state and all its commands since, and grow: activate a module \
             that can write and read the whole state, with from=snapshot"
        );
        self.machine.change_view(|view| {
            (view.snapshot_fault, view.proven_since) = (Some(warning), None);
        });
    }
}

fn unless_purged(stepped: Result<Stepped, MachineError>) -> Result<Stepped, MachineError> {
    match stepped {
        // Newer snapshots have let the log be purged.
        Err(MachineError::MissingEntry(_)) => Ok(Stepped::Outdated),
        stepped => stepped,
    }
}

/// Converts an error that occurs while a module reads back its own snapshot.
fn unreadable(module: ModuleId) -> impl Fn(StateError) -> MachineError {
    move |error| match error {
        StateError::Unreadable(refusal) => MachineError::Unreadable {
            module,
            reason: refusal.failure().message,
        },
        error => error.into(),
    }
}
