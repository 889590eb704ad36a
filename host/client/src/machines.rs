//! Several state machines, each with a module and a state of its own.

use std::sync::Arc;

pub use rkv_api::machines::Machine;
use rkv_api::machines::MapSize;

use crate::keys::encoded;
use crate::machine::Switched;
use crate::switch::Discarded;
use crate::{Client, Error};

/// The name of the machine that every cluster has. It runs the key-value store, unless another module replaces the
/// store.
pub const MAIN: &str = "main";

/// A machine with its health on the node that answered.
pub type Details = rkv_api::machines::Details<MapSize>;

/// The resource limits of a machine. `None` keeps the current limit, or uses the cluster's default for a new machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// Memory in MiB.
    pub memory_mb: Option<u64>,
    /// Instructions that one command may run.
    pub fuel: Option<u64>,
}

impl Client {
    /// Returns a client whose commands, queries, events and activations address the machine `name`. Other calls, such
    /// as those for keys, are not affected.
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

    /// Like [`machines`](Self::machines), but with limits and warnings.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn machine_details(&self) -> Result<Vec<Details>, Error> {
        self.get_json("/machines").await
    }

    /// Adds a machine with an [uploaded](Self::upload) module and an empty state. Does nothing if the machine exists
    /// with this module.
    ///
    /// # Errors
    /// See [`Error`]. The cluster refuses if the machine exists with another module. It is safe to retry after an
    /// unknown outcome.
    pub async fn add_machine(
        &self,
        name: &str,
        module: &str,
        limits: Limits,
    ) -> Result<Switched, Error> {
        let added = self.add_machine_with(name, module, limits, false);
        Ok(added.await?.switched)
    }

    /// Removes a state machine. Its state stays for a week as a [kept state](crate::kept), and its module stays uploaded.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_machine(&self, name: &str) -> Result<(), Error> {
        self.remove_machine_with(name, false).await.map(drop)
    }

    /// As [`remove_machine`](Self::remove_machine). With `force`, the state is not kept.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_machine_with(&self, name: &str, force: bool) -> Result<Discarded, Error> {
        self.discard(format!("/machines/{}", encoded(name)), force)
            .await
    }

    /// The path of the state machine that this client is for.
    pub(crate) fn path(&self) -> String {
        let name = self.machine.as_deref().unwrap_or(MAIN);
        format!("/machines/{}", encoded(name))
    }

    /// The path of a route of this client's machine.
    pub(crate) fn route(&self, rest: &str) -> String {
        format!("{}/{rest}", self.path())
    }
}
