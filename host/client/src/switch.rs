//! Activations and rollbacks, which replace the module of a machine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
pub use rkv_api::machines::{Activation, Compiled, Kept, KeptBackup, ModuleLimits};
use rkv_api::switch::KeptState;
pub use rkv_api::switch::RollbackPlan;
use serde::{Deserialize, Serialize};

use crate::call::Repeat;
use crate::keys::encoded;
use crate::machine::{Start, Switched, Trial};
use crate::machines::Limits;
use crate::modules::Reported;
pub use crate::options::Options;
use crate::transport::Call;
use crate::{Client, Error};

/// How long to wait for a node to catch up with the leader, before asking it which module is active.
const CATCH_UP: Duration = Duration::from_secs(2);

/// The result of an activation or a rollback, with the cluster's warnings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Activated {
    /// What is active now.
    #[serde(flatten)]
    pub switched: Switched,
    /// `false` if the machine was as requested already. A warning then says why.
    #[serde(default = "always")]
    pub changed: bool,
    /// The state that the switch has set aside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptState>,
    /// The report of the trial, if there was one.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<Trial>,
    /// What a leader of 0.4.0 reports instead of `kept`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<KeptBackup>,
    /// Human-readable warnings, such as that the memory limits add up to more than a node has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A leader of 0.4.0 does not report whether it has changed anything.
fn always() -> bool {
    true
}

/// The modules of a state machine, present and past.
pub type Overview = rkv_api::machines::Overview<Compiled>;

/// The result of deleting a machine or a rollback state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Discarded {
    /// The state, if it stays as a kept state.
    pub kept: Option<KeptState>,
    /// What a leader of 0.4.0 reports instead of `kept`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<KeptBackup>,
    /// Human-readable notes, such as where that backup is.
    pub warnings: Vec<String>,
}

/// Settings and a message for a switch: see [`Client::with_extras`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extras {
    /// The settings that change. `None` removes one.
    pub settings: BTreeMap<String, Option<String>>,
    /// A text for the history, such as a commit.
    pub message: Option<String>,
}

impl Extras {
    pub(crate) fn of_settings(&self) -> impl Iterator<Item = String> {
        self.settings.iter().map(|(name, value)| match value {
            Some(value) => format!("set={}", encoded(&format!("{name}={value}"))),
            None => format!("unset={}", encoded(name)),
        })
    }

    fn of_message(&self) -> Option<String> {
        self.message
            .as_ref()
            .map(|message| format!("message={}", encoded(message)))
    }

    pub(crate) fn parameters(&self) -> impl Iterator<Item = String> {
        self.of_settings().chain(self.of_message())
    }
}

impl Client {
    /// Returns a client whose activations, additions of machines and dry runs have these settings and this message. A rollback
    /// takes only the message, because it returns to the earlier settings.
    #[must_use]
    pub fn with_extras(&self, extras: Extras) -> Self {
        Self {
            extras: Arc::new(extras),
            ..self.clone()
        }
    }

    /// Gives the settings of [`with_extras`](Self::with_extras) to the active module.
    ///
    /// # Errors
    /// As [`activate`](Self::activate).
    pub async fn configure(&self, options: Options) -> Result<Activated, Error> {
        let target = options.target(&self.route("activate"), self.extras.parameters());
        self.switch(Call::new(Method::POST, target), Repeat::Unsafe)
            .await
    }

    /// The active module, the earlier modules, and the rollback state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn overview(&self) -> Result<Overview, Error> {
        // A node answers from its local state, and listing the machines makes it catch up first. Ignore a failure of
        // that: the caller may need the overview for an activation that repairs the node.
        let brief = self.with_timeout(CATCH_UP.min(self.timeout));
        let _ = brief.single_round().machines().await;
        self.get_json(&self.path()).await
    }

    /// Tries a module, and activates it at the same log index on every node. Does nothing if it is active already.
    ///
    /// # Errors
    /// See [`Error`]. The outcome can be unknown: [`overview`](Self::overview) tells which module is active.
    pub async fn activate(&self, module: &str, start: Start) -> Result<Switched, Error> {
        let options = Options::default().start(start);
        Ok(self.activate_with(module, options).await?.switched)
    }

    /// As [`activate`](Self::activate), with all options.
    ///
    /// # Errors
    /// As [`activate`](Self::activate).
    pub async fn activate_with(&self, module: &str, options: Options) -> Result<Activated, Error> {
        let target = options.target(
            &self.route("activate"),
            self.extras
                .parameters()
                .chain([format!("module={}", encoded(module))]),
        );
        self.switch(Call::new(Method::POST, target), Repeat::Unsafe)
            .await
    }

    /// As [`add_machine`](Self::add_machine). `force` accepts more memory than the smallest node can give.
    ///
    /// # Errors
    /// As [`add_machine`](Self::add_machine).
    pub async fn add_machine_with(
        &self,
        name: &str,
        module: &str,
        limits: Limits,
        force: bool,
    ) -> Result<Activated, Error> {
        let options = Options::default().limits(limits).force(force);
        self.add_machine_as(name, module, options).await
    }

    /// Like [`add_machine`](Self::add_machine), but with options. Do not set [`Options::start`].
    ///
    /// # Errors
    /// As [`add_machine`](Self::add_machine).
    pub async fn add_machine_as(
        &self,
        name: &str,
        module: &str,
        options: Options,
    ) -> Result<Activated, Error> {
        let path = format!("/machines/{}", encoded(name));
        let target = options.target(
            &path,
            self.extras
                .parameters()
                .chain([format!("module={}", encoded(module))]),
        );
        self.switch(Call::new(Method::PUT, target), Repeat::Unsafe)
            .await
    }

    /// Activates the module that was active before. It takes over the current state, or gets the rollback state if
    /// `with_previous_state` is set.
    ///
    /// Repeating the same kind of rollback changes nothing. To go forward again, activate the module.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn roll_back(&self, with_previous_state: bool) -> Result<Switched, Error> {
        let seen = self.overview().await?;
        let done = self.roll_back_from(&seen, with_previous_state, false);
        Ok(done.await?.switched)
    }

    /// As [`roll_back`](Self::roll_back), but refused unless the module of `seen` is still active. `force` returns to the
    /// previous state even if the present one cannot be kept.
    ///
    /// # Errors
    /// As [`roll_back`](Self::roll_back).
    pub async fn roll_back_from(
        &self,
        seen: &Overview,
        with_previous_state: bool,
        force: bool,
    ) -> Result<Activated, Error> {
        self.roll_back_with(seen, with_previous_state, Options::default().force(force))
            .await
    }

    /// As [`roll_back_from`](Self::roll_back_from). Of the options, only [`force`](Options::force),
    /// [`confirm`](Options::confirm) and [`check`](Options::check) apply.
    ///
    /// # Errors
    /// As [`roll_back`](Self::roll_back).
    pub async fn roll_back_with(
        &self,
        seen: &Overview,
        with_previous_state: bool,
        options: Options,
    ) -> Result<Activated, Error> {
        let active = seen.active.as_ref().map(|active| &active.module);
        let state = with_previous_state.then(|| "state=previous".to_owned());
        let expect = active.map(|module| format!("expect={}", encoded(module)));
        let target = options.for_rollback().target(
            &self.route("rollback"),
            state
                .into_iter()
                .chain(expect)
                .chain(self.extras.of_message()),
        );
        // Only `expect` keeps a leader of 0.4.0 from undoing the rollback, and it needs two different modules.
        let keeps_module =
            with_previous_state && seen.previous.as_ref().map(|kept| &kept.module) == active;
        let repeat = if keeps_module {
            Repeat::Unsafe
        } else {
            Repeat::Safe
        };
        self.switch(Call::new(Method::POST, target).slow(self.timeout), repeat)
            .await
    }

    /// Tells what a return to the rollback state, [`Overview::previous`], would discard. Changes nothing.
    ///
    /// # Errors
    /// See [`Error`]. The status is 409 without a rollback state.
    pub async fn rollback_plan(&self) -> Result<RollbackPlan, Error> {
        self.get_json(&self.route("previous")).await
    }

    /// Deletes the rollback state, [`Overview::previous`]. If it is the only copy of some writes, it stays as a kept state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn drop_previous(&self) -> Result<(), Error> {
        self.drop_previous_with(false).await.map(drop)
    }

    /// As [`drop_previous`](Self::drop_previous). With `force`, it does not stay as a kept state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn drop_previous_with(&self, force: bool) -> Result<Discarded, Error> {
        self.discard(self.route("previous"), force).await
    }

    pub(crate) async fn discard(&self, path: String, force: bool) -> Result<Discarded, Error> {
        let target = Options::default().force(force).target(&path, None);
        // A leader of 0.4.0 writes a backup first, so wait for as long as for a compiler.
        let call = Call::new(Method::DELETE, target).compiling();
        let answer = self.call(call, Repeat::Unsafe).await?;
        if answer.body.is_empty() {
            Ok(Discarded::default())
        } else {
            answer.json()
        }
    }

    pub(crate) async fn switch(&self, call: Call, repeat: Repeat) -> Result<Activated, Error> {
        let answer = self.call(call.compiling(), repeat).await?;
        let dry_run = answer.json::<Reported>()?.trial();
        Ok(Activated {
            dry_run,
            ..answer.json()?
        })
    }
}
