//! Services: commands and queries by name, the schema, and rows.

use bytes::Bytes;
use rkv_api::machines::UploadedModule;
use rkv_api::services::is_service;
pub use rkv_api::services::{
    Aside, Backlog, Column, Effect, Function, Index, Job, Outbox, Outlook, Retries, Retry, Rows,
    Schedule, Schema, Table,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::batch::Request;
use crate::commands::parse;
use crate::keys::to_json;
use crate::operator::Selection;
use crate::switch::Overview;
use crate::{Client, Error};

impl Client {
    /// [Uploads](Self::upload) a module, and returns its name if it has tables.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn upload_service(&self, module: impl Into<Bytes>) -> Result<Option<String>, Error> {
        let uploaded: UploadedModule = self.post_module("/fsm/modules", module).await?.json()?;
        let service = uploaded
            .description
            .filter(|module| is_service(&module.protocols));
        Ok(service.map(|module| module.description.name))
    }

    /// The name of the module that is active in this client's state machine, if it has tables.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn service(&self) -> Result<Option<String>, Error> {
        let Overview { active, .. } = self.get_json(&self.path()).await?;
        let service = active.filter(|active| is_service(&active.protocols));
        Ok(service.map(|active| active.description.name))
    }

    /// Runs a command of this client's [state machine](Self::machine). It takes effect once.
    ///
    /// # Errors
    /// As [`apply_bytes`](Self::apply_bytes).
    pub async fn command<R: DeserializeOwned>(
        &self,
        name: &str,
        arguments: &impl Serialize,
    ) -> Result<R, Error> {
        parse(&self.command_bytes(name, to_json(arguments)).await?)
    }

    /// As [`command`](Self::command), with JSON as it is.
    ///
    /// # Errors
    /// As [`apply_bytes`](Self::apply_bytes).
    pub async fn command_bytes(
        &self,
        name: &str,
        arguments: impl Into<Bytes>,
    ) -> Result<Bytes, Error> {
        Ok(self.request(Request::command(name, arguments)).await?.body)
    }

    /// Runs a query of this client's state machine.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask<A: DeserializeOwned>(
        &self,
        name: &str,
        arguments: &impl Serialize,
    ) -> Result<A, Error> {
        parse(&self.ask_bytes(name, to_json(arguments)).await?)
    }

    /// As [`ask`](Self::ask), with JSON as it is.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask_bytes(&self, name: &str, arguments: impl Into<Bytes>) -> Result<Bytes, Error> {
        Ok(self.request(Request::ask(name, arguments)).await?.body)
    }

    /// The [`Schema`] of this client's state machine, or another type that reads its JSON.
    ///
    /// # Errors
    /// See [`Error`]. A state machine without tables refuses.
    pub async fn schema<S: DeserializeOwned>(&self) -> Result<S, Error> {
        self.get_json(&self.route("schema")).await
    }

    /// Up to `limit` rows whose key begins with `prefix`, a JSON array or nothing. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn rows<Row: DeserializeOwned>(
        &self,
        table: &str,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Rows<Row>, Error> {
        self.select(&Selection::of(table).prefix(prefix), after, limit)
            .await
    }
}
