//! Dry runs: restores a copy of this node's state into another module, while commands are applied.
//!
//! ```text
//! full         the steps after the takeover
//! objections   which findings stop an activation
//! replay       the newest commands of the log, with both modules
//! service/     the recorded calls of a service
//! probes       the queries and timers of a plain module
//! store/       the script for a key-value store
//! way_back     a plain rollback
//! ```

mod comparison;
mod excerpt;
mod full;
mod objections;
mod probes;
mod rehearsal;
mod replay;
mod service;
mod start;
mod stop;
mod store;
mod way_back;

use std::time::{Duration, Instant};

use rkv_schema::{Outlook, Service};
use rkv_state::{Opening, Proof, Refusal, Rules, Saved, Setup, StateError};
use rkv_types::clock::Time;
use rkv_types::{Description, Limits, ModuleId, Secret};
use rkv_wasm::Context;
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::apply::{MachineContext, RecentQuery};
use crate::error::{MachineError, on_thread};
use crate::handle::MachineHandle;
pub use comparison::{Comparison, Difference, Differing, FunctionReport};
pub use full::Extent;
pub use objections::{Ground, Objection};
pub use store::{ExistingKeys, PartReport, PartResult, StoreReport, StoreTrial};
pub use way_back::WayBackReport;

/// A module as it would be activated.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// The module.
    pub module: ModuleId,
    /// The limits that the module would run under.
    pub limits: Limits,
    /// The cluster's log version, which selects the rules.
    pub log_version: u32,
    /// The secret of the active module, so that both modules draw the same random bytes.
    pub secret: Option<Secret>,
}

impl Candidate {
    /// The setup for running the candidate next to the live module. A quota of 0 means no limit.
    fn setup(&self, context: &MachineContext) -> Result<Setup, MachineError> {
        let mut setup = context.setup(self.module, &self.limits, self.secret)?;
        if setup.limits.quota_bytes == 0 {
            setup.limits.quota_bytes = u64::MAX;
        }
        Ok(setup)
    }

    fn opening(&self, now: Context) -> Opening {
        Opening::Activation(Rules::of(self.log_version), now)
    }
}

/// The result of a dry run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct DryRun {
    /// Whether the module restored the state.
    pub accepted: bool,
    /// Why the module was not accepted.
    pub reason: Option<String>,
    /// Whether the module restored the state, but cannot read its own snapshot of that state.
    #[serde(skip)]
    pub cannot_read_itself: bool,
    /// The size in bytes of the live state that the module received: its snapshot, or its map.
    pub state_bytes: u64,
    /// The size in bytes of the module's own snapshot of the same state.
    pub migrated_bytes: u64,
    /// Whether that snapshot differs from the live one, although both have the same schema.
    pub state_changed: bool,
    /// The linear memory that the module uses after the restore, in bytes.
    pub memory_bytes: u64,
    /// Duration in ms. An activation takes about as long.
    pub elapsed_ms: u64,
    /// The comparison on the newest commands, if a replay was requested and there are commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<Comparison>,
    /// How the activation would change the tables, if the module has tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tables: Option<Outlook>,
    /// For a plain module: the comparison on the recent queries, and on the next timers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub probes: Vec<FunctionReport>,
    /// The trial of a module that speaks the store's protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreReport>,
    /// Whether a plain rollback would work. `None` if it was not tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub way_back: Option<WayBackReport>,
    /// The reasons not to activate the module.
    pub stops: Vec<Objection>,
}

/// The live machine at the beginning of a dry run.
struct Present {
    /// The active module, and a copy of its state.
    state: Option<(Setup, Saved)>,
    position: (Rules, Context),
    queries: Vec<RecentQuery>,
}

impl Present {
    fn active(&self) -> Option<&Setup> {
        self.state.as_ref().map(|it| &it.0)
    }
}

/// The errors that a module has logged since this time, such as the messages of panics.
fn logged_errors(
    context: &MachineContext,
    module: ModuleId,
    since_ms: u64,
) -> impl Iterator<Item = String> {
    let messages = context.catalog.stores.registry.messages();
    // The id of a message is at least its time in microseconds.
    let messages = messages.after((since_ms * 1_000).saturating_sub(1));
    let errors = (messages.into_iter()).filter(move |it| it.module == module && it.is_own_error());
    errors.map(|it| excerpt::excerpt(it.text.as_bytes()))
}

fn in_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl MachineHandle {
    /// Checks whether a module can read its own snapshot of an empty state.
    ///
    /// # Errors
    /// If this node cannot try it.
    pub async fn dry_run_empty(&self, candidate: Candidate) -> Result<DryRun, MachineError> {
        let context = self.0.context.clone();
        on_thread(move || {
            let opening = candidate.opening(Context::default());
            restore(&candidate.setup(&context)?, None, opening, Instant::now())
        })
        .await
    }

    /// Restores a copy of this node's present state into a module. The live state does not change.
    ///
    /// # Errors
    /// If this node cannot try it. A refusal by the module is part of the result.
    pub async fn dry_run(&self, candidate: Candidate) -> Result<DryRun, MachineError> {
        Ok(self.take_over(candidate).await?.0)
    }

    async fn take_over(&self, candidate: Candidate) -> Result<(DryRun, Present), MachineError> {
        let context = self.0.context.clone();
        let (fresh, queries) = self
            .call(|machine| Ok((machine.freeze()?.fresh?, machine.recent_queries.to_vec())))
            .await?;
        on_thread(move || {
            let (setup, started) = (candidate.setup(&context)?, Instant::now());
            let state = fresh.state.map(|(live, mut frozen)| {
                let saved = match frozen.map() {
                    Some(view) => Saved::of_map(view, live.clone()),
                    None => {
                        let description = live.module.description().clone();
                        Saved::of(&mut *frozen, description, live.scratch.clone())?
                    }
                };
                Ok::<_, StateError>((live, saved))
            });
            let state = state.transpose()?;
            let saved = state.as_ref().map(|it| it.1.clone());
            if let Some(kind) = saved.as_ref().and_then(Saved::trap) {
                return Err(MachineError::Snapshot(kind));
            }
            let now = fresh.meta.now();
            let tried = restore(&setup, saved, candidate.opening(now), started)?;
            let present = Present {
                state,
                position: (Rules::of(candidate.log_version), now),
                queries,
            };
            Ok((tried, present))
        })
        .await
    }
}

/// Restores a state into a new instance, then restores that instance's snapshot into a second instance.
/// Only one of the two instances exists at a time.
fn restore(
    setup: &Setup,
    saved: Option<Saved>,
    opening: Opening,
    started: Instant,
) -> Result<DryRun, MachineError> {
    let mut tried = DryRun {
        state_bytes: saved.as_ref().map_or(0, Saved::bytes),
        ..DryRun::default()
    };
    let time = match opening {
        Opening::Activation(_, now) => now.time,
        _ => Time::default(),
    };
    match migrate(setup, saved.clone(), opening) {
        Ok((migrated, memory_bytes)) => {
            (tried.migrated_bytes, tried.memory_bytes) = (migrated.bytes(), memory_bytes);
            tried.state_changed = saved
                .as_ref()
                .map_or(Ok(false), |saved| differ(saved, &migrated))?;
            match outlook(saved.as_ref(), &migrated, time) {
                Ok(tables) => tried.tables = tables,
                Err(error) => tried.reason = Some(error.to_string()),
            }
            if let Err(error) = read_back(setup, &migrated) {
                tried.cannot_read_itself = true;
                tried.reason = Some(format!(
                    "the module cannot read the snapshot that it writes of this state: {}",
                    refusal(error)?.failure().message
                ));
            }
        }
        Err(StateError::Unwritable(kind)) => tried.reason = Some(kind.to_string()),
        Err(error) => {
            let failure = refusal(error)?.failure();
            tried.reason = Some(format!("{} (code {})", failure.message, failure.code));
        }
    }
    tried.accepted = tried.reason.is_none();
    tried.elapsed_ms = in_ms(started.elapsed());
    Ok(tried)
}

/// Restores `saved` into the module. Returns the module's own snapshot of the state, and its memory use in
/// bytes.
fn migrate(
    setup: &Setup,
    saved: Option<Saved>,
    opening: Opening,
) -> Result<(Saved, u64), StateError> {
    let mut state = rkv_state::open(setup.clone(), saved, opening)?;
    let migrated = state.save(Rules::NEWEST)?;
    match migrated.trap() {
        Some(kind) => Err(StateError::Unwritable(kind)),
        None => Ok((migrated, state.usage().memory_bytes)),
    }
}

fn has_tables(state: &Saved) -> bool {
    state.description().speaks(rkv_schema::PROTOCOL)
}

/// What a module with tables did when it took over the state `before`. `None` for other modules.
fn outlook(
    before: Option<&Saved>,
    after: &Saved,
    now: Time,
) -> Result<Option<Outlook>, rkv_schema::Error> {
    let open = |state: &Saved| {
        state
            .map()
            .filter(|_| has_tables(state))
            .map(|(view, _)| Service::open(view))
    };
    let Some(after) = open(after).transpose()? else {
        return Ok(None);
    };
    // A module that has broken the protocol must still be replaceable.
    let before = before.and_then(open).and_then(Result::ok);
    let compared = Outlook::between(before.as_ref(), &after, now);
    match compared {
        Err(rkv_schema::Error::Broken(_)) => Outlook::between(None, &after, now).map(Some),
        compared => compared.map(Some),
    }
}

fn read_back(setup: &Setup, saved: &Saved) -> Result<(), StateError> {
    if saved.description().stored {
        return Ok(());
    }
    let mut proof = Proof::begin(setup)?;
    for chunk in saved.chunks() {
        proof.write(&chunk?)?;
    }
    proof.finish()
}

fn refusal(error: StateError) -> Result<Refusal, MachineError> {
    match error {
        StateError::Unreadable(refusal) => Ok(refusal),
        error => Err(error.into()),
    }
}

/// Whether two complete snapshots of the same schema have different contents.
fn differ(left: &Saved, right: &Saved) -> Result<bool, StateError> {
    // With tables, the schema is stored in the map, and the module itself refuses a state that it would
    // misread.
    if has_tables(right) {
        return Ok(false);
    }
    if let (Some((left, _)), Some((right, _))) = (left.map(), right.map()) {
        return Ok(left.stats().live != right.stats().live);
    }
    let format = |writer: &Description| (writer.name.clone(), writer.schema, writer.stored);
    let digest = |saved: &Saved| {
        let mut chunks = saved.chunks();
        let digest = chunks.try_fold(Sha256::new(), |it, chunk| chunk.map(|c| it.chain_update(c)));
        digest.map(Sha256::finalize)
    };
    Ok(format(left.description()) == format(right.description())
        && left.trap().or(right.trap()).is_none()
        && digest(left)? != digest(right)?)
}
