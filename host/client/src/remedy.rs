//! What a node advises when it refuses a request.
//!
//! The message of a refusal, [`Problem::detail`](crate::Problem::detail), gives its advice in terms of the HTTP API. A
//! program with its own user interface can word the advice itself, with [`Client::with_advice`].

use std::fmt;
use std::sync::Arc;

use rkv_api::problem::Problem;
pub use rkv_api::problem::{Action, Remedy};

use crate::Client;
use crate::modules::{Reported, Trial};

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
        if let Some(report) = &self.report
            && let Ok(Some(trial)) = serde_json::from_slice(body).map(Reported::trial)
        {
            report(trial);
        }
        let advise = self.advise.as_ref()?;
        advise(&serde_json::from_slice::<Problem>(body).ok()?.remedy?)
    }
}
