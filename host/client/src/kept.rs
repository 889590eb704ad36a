//! Kept states: what a reset, a rollback, a removal or another switch has replaced.
//!
//! The argument `state` is the id of a kept state, or the name of a machine for its newest one.

use http::Method;
pub use rkv_api::switch::KeptState;

use crate::call::Repeat;
use crate::keys::{Listing, encoded};
use crate::operator::Export;
use crate::switch::{Activated, Options};
use crate::transport::Call;
use crate::{Client, Error};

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
