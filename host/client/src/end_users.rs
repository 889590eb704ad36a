//! End users of services: the issuers of their tokens, the origins of their pages, and calls on their behalf.

use std::sync::Arc;

use http::Method;
use rkv_api::services::Audience;
pub use rkv_api::services::{Issuer, Key};
use serde::Serialize;
use serde_json::Value;

use crate::call::Repeat;
use crate::keys::{encoded, to_json};
use crate::transport::Call;
use crate::{Client, Error};

/// The settings for [`Client::add_issuer`]. For an issuer that exists, start with the default: what is not set stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct NewIssuer(rkv_api::services::NewIssuer);

impl NewIssuer {
    /// Accepts the tokens with this `iss`, and this `aud` or `azp`, in these machines.
    pub fn new(
        issuer: impl Into<String>,
        audience: impl Into<String>,
        machines: Vec<String>,
    ) -> Self {
        Self::default()
            .url(issuer)
            .audiences(vec![audience.into()])
            .machines(machines)
    }

    /// The `iss` of the tokens. It cannot be changed later.
    #[must_use]
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.0.issuer = Some(url.into());
        self
    }

    /// The machines that the end users may call.
    #[must_use]
    pub fn machines(mut self, machines: Vec<String>) -> Self {
        self.0.machines = Some(machines);
        self
    }

    /// Whether the issuer returns from fixed keys, or from their URL, to OIDC discovery.
    #[must_use]
    pub fn discovery(mut self, discovery: bool) -> Self {
        self.0.discovery = discovery;
        self
    }

    /// Whether the name may have been that of another provider, whose end users' rows the new ones then get.
    #[must_use]
    pub fn force(mut self, force: bool) -> Self {
        self.0.force = force;
        self
    }

    /// Replaces the audience by any number of them. With none, the issuer accepts the tokens that have no `aud`.
    #[must_use]
    pub fn audiences(mut self, audiences: Vec<String>) -> Self {
        self.0.audience = Some(Audience::List(audiences));
        self
    }

    /// The claim that identifies an end user, instead of `sub`. It cannot be changed later.
    #[must_use]
    pub fn subject_claim(mut self, name: impl Into<String>) -> Self {
        self.0.subject_claim = Some(name.into());
        self
    }

    /// The URL of a JWK set that the nodes fetch and refresh, instead of OIDC discovery.
    #[must_use]
    pub fn jwks_url(mut self, url: impl Into<String>) -> Self {
        self.0.jwks_url = Some(url.into());
        self
    }

    /// The claims that a service sees.
    #[must_use]
    pub fn claims(mut self, claims: Vec<String>) -> Self {
        self.0.claims = Some(claims);
        self
    }

    /// A fixed JWK set, instead of OIDC discovery.
    #[must_use]
    pub fn jwks(mut self, set: Value) -> Self {
        self.0.jwks = Some(set);
        self
    }
}

fn put(target: String, body: &impl Serialize) -> Call {
    Call {
        method: Method::PUT,
        ..Call::post(target, to_json(body))
    }
}

impl Client {
    /// Returns a client that calls as the end user `PREFIX:subject`. It needs the right `act`, which has the prefix. It
    /// reaches only the functions that allow end users.
    #[must_use]
    pub fn as_end_user(&self, subject: &str) -> Self {
        Self {
            subject: Some(Arc::from(subject)),
            ..self.clone()
        }
    }

    /// The issuers of the cluster. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn issuers(&self) -> Result<Vec<Issuer>, Error> {
        self.get_json("/issuers").await
    }

    /// Adds an issuer, or changes the given settings of the one with this name. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`]. The cluster refuses while authentication is off.
    pub async fn add_issuer(&self, name: &str, settings: &NewIssuer) -> Result<Issuer, Error> {
        let call = put(format!("/issuers/{}", encoded(name)), settings);
        self.call(call, Repeat::Unsafe).await?.json()
    }

    /// Removes an issuer. Its tokens and their live queries end. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_issuer(&self, name: &str) -> Result<(), Error> {
        let call = Call::new(Method::DELETE, format!("/issuers/{}", encoded(name)));
        self.call(call, Repeat::Unsafe).await.map(drop)
    }

    /// The origins whose pages may call this client's [state machine](Self::machine). Needs the role root.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn origins(&self) -> Result<Vec<String>, Error> {
        self.get_json(&self.route("origins")).await
    }

    /// Replaces the [origins](Self::origins). Needs the role root.
    ///
    /// # Errors
    /// See [`Error`]. The cluster accepts only an empty list while authentication is off.
    pub async fn set_origins(&self, origins: &[String]) -> Result<(), Error> {
        let call = put(self.route("origins"), &origins);
        self.call(call, Repeat::Unsafe).await.map(drop)
    }
}
