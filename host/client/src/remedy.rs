//! What a node advises when it refuses a request.
//!
//! The message of a refusal, [`Problem::detail`](crate::Problem::detail), gives its advice in terms of the HTTP API. A
//! program with its own user interface can word the advice itself, with [`Client::with_advice`].

use std::fmt;
use std::sync::Arc;

use serde::Deserialize;

use crate::Client;
use crate::modules::{Reported, Trial};

/// Why a request was refused, and what can be done about it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Remedy {
    /// What went wrong, without advice and without a final full stop. Show it; do not parse it.
    pub reason: String,
    /// Alternative ways out, the safest first.
    pub actions: Vec<Action>,
}

/// One way out of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Action {
    /// Activate with a higher quota.
    RaiseQuota,
    /// Activate with a higher fuel limit.
    RaiseFuel,
    /// Activate with a higher memory limit.
    RaiseMemory,
    /// Ask for less memory, or give the node more.
    LowerMemory,
    /// Leave out the quota: only stored machines have one.
    OmitQuota,
    /// Delete data. In the store, compact the history afterwards.
    DeleteData,
    /// Activate with [`Start::Snapshot`](crate::machine::Start::Snapshot), which keeps every write.
    FromSnapshot,
    /// Roll back to the rollback state, which lacks the writes since the activation.
    RestoreRollbackState,
    /// Activate with an empty state.
    ResetState,
    /// Repeat the request with `force`, which skips the safety check that the reason describes.
    Force,
    /// Repeat the request with `force`: the module starts from the leader's snapshot, and all nodes take that state.
    ForceLeaderSnapshot,
    /// Repeat the request with `force`: the current state is lost.
    ForceDiscardState,
    /// Activate with an empty state and `force`: all writes are lost.
    ForceResetState,
    /// Repeat the request with [`confirm`](crate::switch::Options::confirm), which accepts the findings of the trial.
    Confirm,
    /// Repeat the request with [`unchecked`](crate::switch::Options::unchecked).
    SkipCheck,
    /// Repeat the request without a trial: see [`check`](crate::switch::Options::check).
    SkipTrial,
    /// Repeat the request without [`strict`](crate::switch::Options::strict).
    OmitStrict,
    /// The machine exists with another module: activate the module instead of adding the machine.
    Activate,
    /// The machine does not exist: add it.
    AddMachine,
    /// An action that this version of the client does not know.
    #[serde(other)]
    Unknown,
}

type Advise = dyn Fn(&Remedy) -> Option<String> + Send + Sync;

/// The functions that the caller has given for refusals.
#[derive(Clone, Default)]
pub(crate) struct Callbacks {
    advise: Option<Arc<Advise>>,
    report: Option<Arc<dyn Fn(Trial) + Send + Sync>>,
}

impl fmt::Debug for Callbacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callbacks")
    }
}

impl Client {
    /// Returns a client that calls `advise` for each refusal that has a [`Remedy`]. If `advise` returns a text, that text
    /// replaces [`Problem::detail`](crate::Problem::detail) in the error.
    ///
    /// ```
    /// use rkv_client::remedy::Action;
    ///
    /// let client = rkv_client::Client::connect("127.0.0.1:10002")?.with_advice(|remedy| {
    ///     let is_full = remedy.actions.contains(&Action::DeleteData);
    ///     is_full.then(|| format!("{}. Empty the trash", remedy.reason))
    /// });
    /// # Ok::<(), rkv_client::Error>(())
    /// ```
    // `Problem` and `Error` cannot carry the remedy: callers construct and destructure both, so a new field or variant
    // would break their code.
    #[must_use]
    pub fn with_advice(
        &self,
        advise: impl Fn(&Remedy) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        let mut client = self.clone();
        client.callbacks.advise = Some(Arc::new(advise));
        client
    }

    /// Returns a client that passes the report of each trial that stops a switch to `report`, before it returns the error.
    #[must_use]
    pub fn with_report(&self, report: impl Fn(Trial) + Send + Sync + 'static) -> Self {
        let mut client = self.clone();
        client.callbacks.report = Some(Arc::new(report));
        client
    }
}

impl Callbacks {
    /// Calls the functions for the problem document in `body`. Returns the caller's own message, if it has one.
    pub(crate) fn on_refusal(&self, body: &[u8]) -> Option<String> {
        #[derive(Deserialize)]
        struct Document {
            remedy: Remedy,
        }
        if let Some(report) = &self.report
            && let Ok(Some(trial)) = serde_json::from_slice(body).map(Reported::trial)
        {
            report(trial);
        }
        let advise = self.advise.as_ref()?;
        let Document { remedy } = serde_json::from_slice(body).ok()?;
        advise(&remedy)
    }
}
