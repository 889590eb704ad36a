//! Several state machines, each with a module and a state of its own.

use std::sync::Arc;

use http::Method;
use serde::{Deserialize, Serialize};

use crate::call::Repeat;
use crate::keys::encoded;
use crate::machine::Switched;
use crate::stored::MapSize;
use crate::transport::Call;
use crate::{Client, Error};

/// The name of the state machine that every cluster has. It has the keys, unless another module replaces it.
pub const MAIN: &str = "main";

/// A state machine of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Its name, for [`Client::machine`].
    pub machine: String,
    /// The log index at which it was added, 0 for the main one.
    pub since: u64,
    /// The active module. `None` until one is activated.
    pub module: Option<String>,
    /// The name of the module.
    pub name: Option<String>,
    /// The version of the module.
    pub version: Option<String>,
    /// Its memory on the node that was asked.
    pub memory_bytes: u64,
    /// Why the node that was asked cannot use its state, if that is so.
    pub quarantine: Option<String>,
}

/// A state machine, and how it fares on the node that was asked. Older nodes tell only [`machine`](Self::machine).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Details {
    /// Its name, module and memory.
    #[serde(flatten)]
    pub machine: Machine,
    /// The memory that it may use.
    pub memory_limit_bytes: Option<u64>,
    /// The size of a stored machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub map: Option<MapSize>,
    /// What is wrong although it serves requests, such as that it is full.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Whether the node is still loading its module or its state.
    #[serde(default)]
    pub loading: bool,
}

/// What a state machine may use. Without a limit, it keeps the one that it has, and a new one gets the cluster's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// Memory in MiB.
    pub memory_mb: Option<u64>,
    /// Instructions that one command may run.
    pub fuel: Option<u64>,
}

impl Client {
    /// The same client for another state machine: commands, queries, events and the replacement of the module. Everything
    /// else, such as keys, stays as it is. `main` is the state machine that every cluster has.
    ///
    #[doc = "```no_run"]
    #[doc = include_str!("../examples/machines.rs")]
    #[doc = "```"]
    #[must_use]
    pub fn machine(&self, name: &str) -> Self {
        Self {
            machine: (name != MAIN).then(|| Arc::from(name)),
            ..self.clone()
        }
    }

    /// The state machines of the cluster, the main one first.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn machines(&self) -> Result<Vec<Machine>, Error> {
        self.get_json("/machines").await
    }

    /// As [`machines`](Self::machines), with their limits and troubles.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn machine_details(&self) -> Result<Vec<Details>, Error> {
        self.get_json("/machines").await
    }

    /// Adds a state machine with a module that was [uploaded](Self::upload), and an empty state. Does nothing if it is there
    /// with this module.
    ///
    /// # Errors
    /// See [`Error`]. It is a refusal if there is one of this name with another module. If the outcome is unknown, it can be
    /// called again.
    pub async fn add_machine(
        &self,
        name: &str,
        module: &str,
        limits: Limits,
    ) -> Result<Switched, Error> {
        let added = self.add_machine_with(name, module, limits, false);
        Ok(added.await?.switched)
    }

    /// Removes a state machine with its state. Its module stays.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_machine(&self, name: &str) -> Result<(), Error> {
        let call = Call::new(Method::DELETE, format!("/machines/{}", encoded(name)));
        self.call(call, Repeat::Unsafe).await.map(drop)
    }

    /// The path of the state machine that this client is for. Older nodes know only `/fsm`.
    pub(crate) fn path(&self) -> String {
        match &self.machine {
            None => "/fsm".to_owned(),
            Some(name) => format!("/machines/{}", encoded(name)),
        }
    }

    /// The path of one of its routes.
    pub(crate) fn route(&self, rest: &str) -> String {
        format!("{}/{rest}", self.path())
    }
}
