//! Uploading and removing modules, dry runs, and the messages that modules log.

use bytes::Bytes;
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::call::Repeat;
use crate::commands::parse;
use crate::keys::encoded;
use crate::remedy::Remedy;
use crate::tables::Outlook;
use crate::transport::Call;
use crate::{Client, Error};

/// What a module says of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    /// Its name. All versions have the same.
    pub name: String,
    /// Its version.
    pub version: String,
    /// The format of its state.
    pub schema: u32,
    /// The formats that it reads.
    pub reads_schemas: Vec<u32>,
}

/// A module of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Module {
    /// Its sha256.
    pub module: String,
    /// Bytes.
    pub size: u64,
    /// `None` while the node compiles it.
    pub description: Option<Description>,
}

/// The result of a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DryRun {
    /// Whether the module can take over the state.
    pub accepted: bool,
    /// Why not.
    pub reason: Option<String>,
    /// Bytes of the present state.
    pub state_bytes: u64,
    /// How long it took, in ms.
    pub elapsed_ms: u64,
    /// What the module makes of commands that the active one has carried out. Older nodes do not try that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

/// A dry run, and what it shows about the state. Older nodes do not look at that, and find nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Trial {
    /// Whether the module takes over the state, and how it answers.
    #[serde(flatten)]
    pub dry_run: DryRun,
    /// The module writes other bytes than it has just read, although the schema is the same.
    #[serde(default)]
    pub state_changed: bool,
    /// The same commands leave the two modules with different states, although the schema is the same.
    #[serde(default)]
    pub state_differs: bool,
    /// Commands that the module has refused have changed its state.
    #[serde(default)]
    pub refusals_change_state: bool,
    /// What the activation does to the tables of a module that has some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tables: Option<Outlook>,
    /// What would help, if the module cannot take over the state.
    #[serde(default, skip_serializing)]
    pub remedy: Option<Remedy>,
}

impl Trial {
    /// Whether anything was found that a person should see before the module is activated.
    pub fn has_differences(&self) -> bool {
        let replay = self.dry_run.replay.as_ref();
        replay.is_some_and(|replay| replay.differences > 0)
            || self.state_changed
            || self.state_differs
            || self.refusals_change_state
    }
}

/// The last commands of the log, carried out by the active module and by the new one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// Where they begin in the log.
    pub from: u64,
    /// Where they end in the log.
    pub to: u64,
    /// How many there were.
    pub commands: u64,
    /// How often the new module has done something else.
    pub differences: u64,
    /// The first differences.
    pub first: Vec<Difference>,
    /// How long the active module took, in ms.
    pub old_ms: u64,
    /// How long the new one took, in ms.
    pub new_ms: u64,
    /// Why there are fewer commands than wanted, if the node says so.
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
    /// That of the active module.
    pub old: String,
    /// That of the new one.
    pub new: String,
}

/// A message that a module has logged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Larger than that of each earlier message of the node.
    pub id: u64,
    /// When, in ms since 1970.
    pub time_ms: u64,
    /// `error`, `warn`, `info`, `debug` or `trace`.
    pub level: String,
    /// The module.
    pub module: String,
    /// What it says.
    pub text: String,
}

/// The state that a module starts with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Start {
    /// The present one.
    #[default]
    State,
    /// An empty one. The present one is kept for a rollback.
    Empty,
    /// The last snapshot and the commands since: for a broken module, which is not asked.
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
    /// Gives a module to all nodes. They compile it before it can be activated.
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
        let call = Call::post("/fsm/modules", module).slow(self.timeout);
        let answer = self.call(call, Repeat::Safe).await?;
        Ok((answer.json()?, answer.status == StatusCode::CREATED))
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

    /// The newest messages of the module on one node, from the one after `after`, or all with 0. Each node has its own: it
    /// runs each command, and the queries that it was asked.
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

    /// As [`dry_run`](Self::dry_run), with so many of the last commands in [`DryRun::replay`].
    ///
    /// # Errors
    /// See [`Error`]. Older nodes refuse it.
    pub async fn dry_run_with(&self, module: &str, commands: u64) -> Result<DryRun, Error> {
        Ok(self.trial(module, Some(commands)).await?.dry_run)
    }

    /// A dry run with all that it finds. Without a number of `commands`, the node decides.
    ///
    /// # Errors
    /// See [`Error`]. Older nodes refuse a number.
    pub async fn trial(&self, module: &str, commands: Option<u64>) -> Result<Trial, Error> {
        let mut target = self.route(&format!("modules/{}/dry-run", encoded(module)));
        if let Some(commands) = commands {
            target += &format!("?commands={commands}");
        }
        let call = Call::new(Method::POST, target).slow(self.timeout);
        let answer = self.call(call, Repeat::Read).await?.body;
        let all: Value = parse(&answer)?;
        Ok(Trial {
            dry_run: parse(&answer)?,
            state_changed: all["state_changed"] == true,
            state_differs: all["replay"]["state_differs"] == true,
            refusals_change_state: all["replay"]["refusals_change_state"] == true,
            tables: Outlook::deserialize(&all["tables"]).ok(),
            remedy: Remedy::deserialize(&all["remedy"]).ok(),
        })
    }
}
