//! Uploading and removing modules, dry runs, and the messages that modules log.

use bytes::Bytes;
use http::{Method, StatusCode};
pub use rkv_api::machines::{Description, Message};
use rkv_api::services::Outlook;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::answer::Answer;
use crate::call::Repeat;
use crate::findings::{Objection, StoreReport, WayBack};
use crate::keys::encoded;
use crate::options::Options;
use crate::remedy::Remedy;
use crate::transport::Call;
use crate::{Client, Error};

/// A module of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Module {
    /// Its sha256.
    pub module: String,
    /// The size in bytes.
    pub size: u64,
    /// `None` while the node compiles it.
    pub description: Option<Description>,
}

/// The result of a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DryRun {
    /// Whether the module can take over the state.
    pub accepted: bool,
    /// Why the module cannot take over the state.
    pub reason: Option<String>,
    /// Bytes of the present state.
    pub state_bytes: u64,
    /// How long it took, in ms.
    pub elapsed_ms: u64,
    /// The result of replaying recent commands. `None` if there was no replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

/// A dry run with its findings about the state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Trial {
    /// The basic result.
    #[serde(flatten)]
    pub dry_run: DryRun,
    /// Whether the module is a stored machine, which converts a state in `adopt`, and has no `migrate`.
    #[serde(default)]
    pub stored: bool,
    /// How much the replay has covered: `empty`, `incomplete` or `complete`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<String>,
    /// The lines of the check for determinism. `None` if it has not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// The module writes a different state than it has just read, although the schema version is the same.
    pub state_changed: bool,
    /// The same commands leave the two modules with different states, although the schema is the same.
    #[serde(default)]
    pub state_differs: bool,
    /// Commands that the module has refused have changed its state.
    #[serde(default)]
    pub refusals_change_state: bool,
    /// The calls that have succeeded in the active module, and throw or trap in the new one.
    #[serde(default)]
    pub failures: u64,
    /// The replay of a service, for each of its functions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<FunctionReport>,
    /// Suspicious writes of the new module, and data that the replay has not compared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// How the activation would change the tables of a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tables: Option<Outlook>,
    /// For a module that is neither a service nor a store: the comparison on `queries` and on `timers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub probes: Vec<FunctionReport>,
    /// The machine's recent failures, run again with the new module.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent_failures: Vec<crate::debugging::RetriedFailure>,
    /// The trial of a module that speaks the store's protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreReport>,
    /// Whether a plain rollback would work. `None` if it was not tried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub way_back: Option<WayBack>,
    /// The node's reasons not to activate the module.
    pub stops: Vec<Objection>,
    /// What would help, if the module cannot take over the state, or if the trial has stopped a switch.
    #[serde(default, skip_serializing)]
    pub remedy: Option<Remedy>,
}

impl Trial {
    /// Whether anything was found that a person should see before the module is activated.
    pub fn has_differences(&self) -> bool {
        let replay = self.dry_run.replay.as_ref();
        replay.is_some_and(|replay| replay.differences > 0)
            || self.probes.iter().any(|probe| probe.differences > 0)
            || self.state_changed
            || self.state_differs
            || self.refusals_change_state
    }

    /// Whether any earlier command was replayed, or the module was tried as a store. If not, a lack of differences says little.
    pub fn has_looked(&self) -> bool {
        (self.dry_run.replay.as_ref()).is_some_and(|replay| replay.commands > 0)
            || self.store.is_some()
    }
}

/// A [`Trial`] in the layout of a node, which has some of the findings inside `replay`.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct Report(Trial);

impl TryFrom<Value> for Report {
    type Error = serde_json::Error;

    fn try_from(json: Value) -> Result<Self, Self::Error> {
        let replay = Option::<ReplayFindings>::deserialize(&json["replay"])?.unwrap_or_default();
        Ok(Self(Trial {
            failures: replay.failures,
            functions: replay.functions,
            warnings: replay.warnings,
            state_differs: replay.state_differs,
            refusals_change_state: replay.refusals_change_state,
            ..serde_json::from_value(json)?
        }))
    }
}

/// The response to a switch or its refusal, as far as it concerns the trial.
#[derive(Deserialize)]
pub(crate) struct Reported {
    dry_run: Option<Report>,
    remedy: Option<Remedy>,
}

impl Reported {
    pub(crate) fn trial(self) -> Option<Trial> {
        let Report(trial) = self.dry_run?;
        Some(Trial {
            remedy: self.remedy,
            ..trial
        })
    }
}

#[derive(Default, Deserialize)]
struct ReplayFindings {
    failures: u64,
    #[serde(default)]
    functions: Vec<FunctionReport>,
    #[serde(default)]
    warnings: Vec<String>,
    state_differs: bool,
    refusals_change_state: bool,
}

/// The comparison of the active and the new module on one function of a service.
pub type FunctionReport = rkv_api::switch::FunctionReport<Example>;

/// A call of a service with different results.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Example {
    /// The function with its arguments. Empty for a timer.
    pub call: String,
    /// `answer`, `rows`, `messages`, `events`, `state`, `exception` or `trap`.
    pub what: String,
    /// The table, key and field, or the path within the answer. Empty if the whole result differs.
    pub place: String,
    /// The value of the active module.
    pub old: String,
    /// The value of the new module.
    pub new: String,
}

/// The comparison of the active and the new module on the most recent commands of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The log index at which the replay begins.
    pub from: u64,
    /// The log index at which the replay ends.
    pub to: u64,
    /// The number of replayed commands.
    pub commands: u64,
    /// The number of differences between the two modules.
    pub differences: u64,
    /// The first differences.
    pub first: Vec<Difference>,
    /// How long the active module took, in ms.
    pub old_ms: u64,
    /// How long the new one took, in ms.
    pub new_ms: u64,
    /// Why fewer commands were replayed than requested, if the node reports that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Something that two modules do differently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The log index of the command.
    pub index: u64,
    /// What differs, such as `answer`.
    pub what: String,
    /// The result of the active module.
    pub old: String,
    /// The result of the new module.
    pub new: String,
}

/// The state that a module starts with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Start {
    /// The current state.
    #[default]
    State,
    /// An empty state. The current state becomes the rollback state.
    Empty,
    /// The state rebuilt from the last snapshot and the commands after it. The active module is not called, so it may
    /// be broken.
    Snapshot,
}

/// The result of an activation or a rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switched {
    /// The module that is active now.
    pub module: String,
    /// The log index of the switch.
    pub index: Option<u64>,
    /// Commands whose effect is missing from the state.
    pub dropped_commands: u64,
}

impl Client {
    /// Uploads a module to all nodes. They compile it before it can be activated.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn upload(&self, module: impl Into<Bytes>) -> Result<Module, Error> {
        Ok(self.upload_if_missing(module).await?.0)
    }

    /// Like [`upload`](Self::upload), but also returns `true` if this call added the module. The result is `false` if the
    /// cluster had the module already, which includes a retry after a lost response.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn upload_if_missing(
        &self,
        module: impl Into<Bytes>,
    ) -> Result<(Module, bool), Error> {
        let answer = self.post_module("/fsm/modules", module).await?;
        Ok((answer.json()?, answer.status == StatusCode::CREATED))
    }

    pub(crate) async fn post_module(
        &self,
        path: &str,
        module: impl Into<Bytes>,
    ) -> Result<Answer, Error> {
        let call = Call::post(path, module).slow(self.timeout).compiling();
        self.call(call, Repeat::Safe).await
    }

    /// Downloads the component of an uploaded module.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn download(&self, module: &str) -> Result<Bytes, Error> {
        let call = Call::get(format!("/fsm/modules/{}", encoded(module)));
        let call = call.header("accept", "application/wasm");
        Ok(self.call(call, Repeat::Read).await?.body)
    }

    /// Removes a module from all nodes.
    ///
    /// # Errors
    /// See [`Error`]. The cluster refuses while the module is active in a machine, or a rollback needs it.
    pub async fn remove_module(&self, module: &str) -> Result<(), Error> {
        let call = Call::new(Method::DELETE, format!("/fsm/modules/{}", encoded(module)));
        self.call(call, Repeat::Unsafe).await.map(drop)
    }

    /// The modules of the cluster.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn modules(&self) -> Result<Vec<Module>, Error> {
        self.get_json("/fsm/modules").await
    }

    /// The module's recent log messages on one node, with ids greater than `after`. Pass 0 for all. Each node has its
    /// own messages, from every command and from the queries that it served.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn messages(&self, after: u64) -> Result<Vec<Message>, Error> {
        let target = self.route(&format!("log?after={after}"));
        self.get_json(&target).await
    }

    /// As [`Self::messages`], of the member with this id.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn messages_of(&self, node: u64, after: u64) -> Result<Vec<Message>, Error> {
        self.get_json(&self.route(&format!("log?after={after}&node={node}")))
            .await
    }

    /// Tries whether a module can take over the present state, on a copy.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn dry_run(&self, module: &str) -> Result<DryRun, Error> {
        Ok(self.trial(module, None).await?.dry_run)
    }

    /// Like [`dry_run`](Self::dry_run), but replays this many recent commands for [`DryRun::replay`].
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn dry_run_with(&self, module: &str, commands: u64) -> Result<DryRun, Error> {
        Ok(self.trial(module, Some(commands)).await?.dry_run)
    }

    /// A dry run with all findings. If `commands` is `None`, the node chooses how many commands to replay.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn trial(&self, module: &str, commands: Option<u64>) -> Result<Trial, Error> {
        self.trial_with(module, Options::default().commands(commands))
            .await
    }

    /// As [`trial`](Self::trial), with the limits of an activation, [`Options::commands`] and [`Options::unchecked`].
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn trial_with(&self, module: &str, options: Options) -> Result<Trial, Error> {
        let path = self.route(&format!("modules/{}/dry-run", encoded(module)));
        let call = Call::new(
            Method::POST,
            options
                .for_dry_run()
                .target(&path, self.extras.of_settings()),
        );
        let call = call.slow(self.timeout).compiling();
        let Report(trial) = self.call(call, Repeat::Read).await?.json()?;
        Ok(trial)
    }
}
