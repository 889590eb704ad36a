//! Activations and rollbacks, which replace the module of a machine.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use http::Method;
use serde::{Deserialize, Serialize};

use crate::call::Repeat;
use crate::keys::encoded;
use crate::machine::{Description, Start, Switched};
use crate::machines::Limits;
use crate::transport::Call;
use crate::{Client, Error};

/// The pause before a rollback is repeated.
const PAUSE: Duration = Duration::from_millis(200);

/// How long to wait for a node to catch up with the leader, before asking it which module is active.
const CATCH_UP: Duration = Duration::from_secs(2);

/// How a module is activated. By default it takes over the state and the limits of the active one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Options {
    start: Start,
    limits: Limits,
    quota_mb: Option<u64>,
    force: bool,
    confirm: bool,
}

impl Options {
    /// The state that the module starts with.
    #[must_use]
    pub fn start(self, start: Start) -> Self {
        Self { start, ..self }
    }

    /// The resource limits of the module.
    #[must_use]
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// The size to which a stored machine may grow, in MiB.
    #[must_use]
    pub fn quota_mb(self, quota_mb: Option<u64>) -> Self {
        Self { quota_mb, ..self }
    }

    /// Accepts more memory than the smallest node can give, and discards the last copy of a state without a backup.
    #[must_use]
    pub fn force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    /// Accepts the [effects](crate::tables::Effect) that need confirmation.
    #[must_use]
    pub fn confirm(self, confirm: bool) -> Self {
        Self { confirm, ..self }
    }

    fn parameters(self) -> String {
        let start = match self.start {
            Start::State => "",
            Start::Empty => "&state=reset",
            Start::Snapshot => "&from=snapshot",
        };
        let mut parameters = start.to_owned();
        let Limits { memory_mb, fuel } = self.limits;
        for (name, limit) in [
            ("memory_mb", memory_mb),
            ("fuel", fuel),
            ("quota_mb", self.quota_mb),
        ] {
            if let Some(limit) = limit {
                parameters += &format!("&{name}={limit}");
            }
        }
        if self.force {
            parameters += "&force=true";
        }
        if self.confirm {
            parameters += "&confirm=true";
        }
        parameters
    }
}

/// The result of an activation or a rollback, with the cluster's warnings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Activated {
    /// What is active now.
    #[serde(flatten)]
    pub switched: Switched,
    /// The backup that has a state of which the switch has discarded the last copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<KeptBackup>,
    /// Human-readable warnings, such as that the memory limits add up to more than a node has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The modules of a state machine, present and past.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Overview {
    /// `None` until a module is activated.
    pub active: Option<Activation>,
    /// The earlier modules, oldest first. A change of limits counts as an activation.
    pub history: Vec<Activation>,
    /// The rollback state: the state from before the last activation, if it was kept.
    pub previous: Option<Kept>,
    /// The compilation status of the uploaded modules on each member.
    pub nodes: Vec<Compiled>,
    /// The backups that nodes keep of discarded states of this machine, oldest first.
    #[serde(default)]
    pub backups: Vec<KeptBackup>,
}

impl Overview {
    /// The module of a plain rollback: the newest one that is not active.
    pub fn earlier(&self) -> Option<&Activation> {
        let active = &self.active.as_ref()?.module;
        self.history.iter().rfind(|it| it.module != *active)
    }
}

/// A backup that the nodes have written before a request discarded the last copy of a state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct KeptBackup {
    /// The name of the file in the folder `kept` of a data directory.
    pub file: String,
    /// The nodes that have the file.
    pub nodes: Vec<u64>,
    /// When the first node deletes the file, in ms since 1970.
    pub until_ms: u64,
}

/// The result of deleting a machine or a rollback state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Discarded {
    /// The backup that has the state, if that was its last copy.
    pub backup: Option<KeptBackup>,
    /// Human-readable notes, such as where that backup is.
    pub warnings: Vec<String>,
}

/// The modules on one node, by their sha256.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Compiled {
    /// The node.
    pub id: u64,
    /// The modules that the node has compiled.
    pub ready: Vec<String>,
    /// The modules that the node is compiling.
    pub compiling: Vec<String>,
    /// The modules that the node could not compile, with the reason.
    pub failed: BTreeMap<String, String>,
}

/// A module that is or was active.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Activation {
    /// Its sha256.
    pub module: String,
    /// The log index of the switch.
    pub since: u64,
    /// The time of the switch in ms since 1970, if the cluster has recorded it.
    #[serde(default)]
    pub time_ms: Option<u64>,
    /// The user who asked for the switch, if the cluster has recorded one and the caller is root.
    #[serde(default)]
    pub user: Option<String>,
    /// The module's description of itself.
    #[serde(flatten)]
    pub description: Description,
}

/// A rollback state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Kept {
    /// The module that it belongs to.
    pub module: String,
    /// Its size.
    pub bytes: u64,
    /// The number of commands applied since, which this state lacks.
    pub commands_since: u64,
    /// Whether this state has writes that the current state lacks, as after a reset.
    pub last_copy: bool,
}

/// The effects of a return to the rollback state.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct RollbackPlan {
    /// The number of commands that the rollback state lacks.
    pub dropped_commands: u64,
    /// Human-readable lines about the messages, timers and rows of a service, or about the sizes of another machine.
    pub effects: Vec<String>,
    /// Effects that can repeat outside the cluster, and the parts of the state that were not compared.
    pub warnings: Vec<String>,
}

impl Client {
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

    /// Activates a module, at the same log index on every node. Another module replaces the rollback state, [`Overview::previous`].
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
        let (module, options) = (encoded(module), options.parameters());
        let target = self.route(&format!("activate?module={module}{options}"));
        self.switch(Method::POST, target).await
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
        let options = options.parameters();
        let (name, module) = (encoded(name), encoded(module));
        let target = format!("/machines/{name}?module={module}{options}");
        self.switch(Method::PUT, target).await
    }

    /// Activates the module that was active before. It takes over the current state, or gets the rollback state if
    /// `with_previous_state` is set.
    ///
    /// A second rollback would undo the first. The request therefore names the module that it expects to replace, and
    /// is retried after a lost response only if the two modules differ.
    ///
    /// # Errors
    /// See [`Error`]. If the outcome is unknown, look at [`overview`](Self::overview) before calling it again.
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

    /// As [`roll_back_from`](Self::roll_back_from). Of the options, only [`force`](Options::force) and
    /// [`confirm`](Options::confirm) apply.
    ///
    /// # Errors
    /// As [`roll_back`](Self::roll_back).
    pub async fn roll_back_with(
        &self,
        seen: &Overview,
        with_previous_state: bool,
        Options { force, confirm, .. }: Options,
    ) -> Result<Activated, Error> {
        let deadline = Instant::now() + self.timeout;
        let parameters = [
            with_previous_state.then(|| "state=previous".to_owned()),
            force.then(|| "force=true".to_owned()),
            confirm.then(|| "confirm=true".to_owned()),
            (seen.active.as_ref()).map(|active| format!("expect={}", encoded(&active.module))),
        ];
        let parameters: Vec<String> = parameters.into_iter().flatten().collect();
        let mut target = self.route("rollback");
        if !parameters.is_empty() {
            target += &format!("?{}", parameters.join("&"));
        }
        let unknown = match self.switch(Method::POST, target.clone()).await {
            Err(error @ Error::Unknown { .. }) => error,
            done => return done,
        };
        // After a reset, the same module can be on both sides of the rollback.
        let intended = match with_previous_state {
            true => seen.previous.as_ref().map(|it| &it.module),
            false => seen.earlier().map(|it| &it.module),
        };
        let intended = match (&seen.active, intended) {
            (Some(active), Some(intended)) if active.module != *intended => intended,
            _ => return Err(unknown),
        };
        while !self.is_single_round && Instant::now() + PAUSE < deadline {
            tokio::time::sleep(PAUSE).await;
            let client = self.with_timeout(deadline.saturating_duration_since(Instant::now()));
            match client.switch(Method::POST, target.clone()).await {
                Ok(done) => return Ok(done),
                Err(Error::Unknown { .. }) => {}
                // The retry failed, but the first request may have succeeded, so check which module is active.
                Err(_) => {
                    let now = client.overview().await.unwrap_or_default();
                    let active = now.active.filter(|active| active.module == *intended);
                    let kept = seen.previous.as_ref().filter(|_| with_previous_state);
                    return active.map(|active| found(active, kept)).ok_or(unknown);
                }
            }
        }
        Err(unknown)
    }

    /// Tells what a return to the rollback state, [`Overview::previous`], would discard. Changes nothing.
    ///
    /// # Errors
    /// See [`Error`]. The status is 409 without a rollback state.
    pub async fn rollback_plan(&self) -> Result<RollbackPlan, Error> {
        self.get_json(&self.route("previous")).await
    }

    /// Deletes the rollback state, [`Overview::previous`], on every node.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn drop_previous(&self) -> Result<(), Error> {
        self.drop_previous_with(false).await.map(drop)
    }

    /// As [`drop_previous`](Self::drop_previous). With `force`, the nodes keep no backup of a last copy.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn drop_previous_with(&self, force: bool) -> Result<Discarded, Error> {
        self.discard(self.route("previous"), force).await
    }

    pub(crate) async fn discard(&self, path: String, force: bool) -> Result<Discarded, Error> {
        let target = if force { path + "?force=true" } else { path };
        // A backup may come first, so wait for as long as for a compiler.
        let call = Call::new(Method::DELETE, target).compiling();
        let answer = self.call(call, Repeat::Unsafe).await?;
        match answer.body.is_empty() {
            true => Ok(Discarded::default()),
            false => answer.json(),
        }
    }

    async fn switch(&self, method: Method, target: String) -> Result<Activated, Error> {
        let call = Call::new(method, target).compiling();
        self.call(call, Repeat::Unsafe).await?.json()
    }
}

/// Reconstructs the lost response to a rollback. `dropped_commands` misses commands that arrived while the request was
/// in flight.
fn found(active: Activation, restored: Option<&Kept>) -> Activated {
    Activated {
        switched: Switched {
            module: active.module,
            index: Some(active.since),
            dropped_commands: restored.map_or(0, |kept| kept.commands_since),
        },
        backup: None,
        warnings: Vec::new(),
    }
}
