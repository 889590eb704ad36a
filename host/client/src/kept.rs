//! Kept states: what a reset, a rollback, a removal or another switch has replaced.
//!
//! The argument `state` is the id of a kept state, or the name of a machine for its newest one.

use http::Method;
use serde::{Deserialize, Serialize};

use crate::call::Repeat;
use crate::keys::{Listing, encoded};
use crate::operator::Export;
use crate::switch::{Activated, Options};
use crate::transport::Call;
use crate::{Client, Error, tables};

const STORE_PROTOCOL: &str = "rkv:kv@2";

/// One machine, as it was just before a switch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptState {
    /// The log index of the switch.
    pub id: u64,
    /// The machine, which may have been removed.
    pub machine: String,
    /// The kind of switch: `activation`, `rollback`, `return`, `reset`, `removal`, `deletion` or `restore`.
    pub cause: String,
    /// Whether the state lasts until `ends_ms`. Otherwise it can also end at a limit of size or number.
    pub protected: bool,
    /// Whether this is the machine's rollback state.
    pub rollback_state: bool,
    /// The module that the state belongs to.
    pub module: String,
    /// The name of that module.
    pub name: String,
    /// The version of that module.
    pub version: String,
    /// The protocols of that module.
    pub protocols: Vec<String>,
    /// The size. For a state in the machine's map, that of the old values.
    pub bytes: u64,
    /// The time of the switch in ms since 1970, if the cluster has recorded it.
    pub time_ms: Option<u64>,
    /// When the state ends, in ms since 1970. `None` if it lasts until the next switch.
    pub ends_ms: Option<u64>,
}

impl KeptState {
    /// Whether [`Client::kept_listing`] can read the state.
    pub fn has_keys(&self) -> bool {
        self.protocols
            .iter()
            .any(|protocol| protocol == STORE_PROTOCOL)
    }

    /// Whether [`Client::export_kept_rows`] can read the state.
    pub fn has_tables(&self) -> bool {
        self.protocols
            .iter()
            .any(|protocol| protocol == tables::PROTOCOL)
    }
}

fn path_of(state: &str) -> String {
    format!("/kept/{}", encoded(state))
}

impl Client {
    /// The kept states of all machines or of one, oldest first.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn kept_states(&self, machine: Option<&str>) -> Result<Vec<KeptState>, Error> {
        let query = machine.map(|name| format!("?machine={}", encoded(name)));
        self.get_json(&format!("/kept{}", query.unwrap_or_default()))
            .await
    }

    /// Describes a kept state.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_such_state` if it has ended.
    pub async fn kept_state(&self, state: &str) -> Result<KeptState, Error> {
        self.get_json(&path_of(state)).await
    }

    /// As [`listing`](Self::listing), but of a kept state of a store. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn kept_listing(&self, state: &str, prefix: &str) -> Result<Listing, Error> {
        self.listing_of(format!(
            "{}/keys?prefix={}",
            path_of(state),
            encoded(prefix)
        ))
        .await
    }

    /// As [`export_rows`](Self::export_rows), but of a kept state of a service.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn export_kept_rows(
        &self,
        state: &str,
        table: Option<&str>,
    ) -> Result<Export, Error> {
        self.export_of(&format!("{}/export", path_of(state)), table)
            .await
    }

    /// Returns a machine to a kept state with its module, also a machine that was removed. The present state becomes a
    /// kept state. With `force`, it is discarded if it cannot be kept. Safe to repeat.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn restore_kept(&self, state: &str, force: bool) -> Result<Activated, Error> {
        let target = Options::default()
            .force(force)
            .target(&format!("{}/restore", path_of(state)), None);
        self.switch(Call::new(Method::POST, target), Repeat::Unsafe)
            .await
    }

    /// Deletes a kept state for good, and returns its description.
    ///
    /// # Errors
    /// See [`Error`]. The cluster refuses the name of a machine with several protected states.
    pub async fn remove_kept(&self, state: &str) -> Result<KeptState, Error> {
        self.call(Call::new(Method::DELETE, path_of(state)), Repeat::Unsafe)
            .await?
            .json()
    }
}
