//! The cluster's authorities, their rotation, and the certificates of users.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use rkv_auth::{AuthError, Authorities, Stage};
use rkv_net::authority::{Purpose, fingerprint, issue};
use rkv_types::NodeId;
use serde::Serialize;

use crate::access::AccessError;
use crate::http::common::Api;
use crate::http::common::options::AccessChange;
use crate::request::Problem;
use crate::request::tls::Tls;

pub(crate) fn authorities(api: &Api) -> Result<Authorities, Problem> {
    let auth = api.access.auth();
    let authorities = auth.authorities.clone();
    Ok(authorities.ok_or(AccessError::from(AuthError::NoAuthorities))?)
}

/// Fails unless the request used TLS, because the response contains a secret.
pub(crate) fn expect_tls(tls: Option<Extension<Tls>>) -> Result<(), Problem> {
    if tls.is_some_and(|Extension(tls)| tls.is_used()) {
        return Ok(());
    }
    let detail = "the answer is secret, and this request came without TLS";
    let status = StatusCode::BAD_REQUEST;
    Err(Problem::new(
        status,
        "tls_required",
        "TLS is missing",
        detail,
    ))
}

pub(crate) async fn authority(api: Api) -> Result<Response, Problem> {
    let roots = authorities(&api)?.client_roots();
    let content_type = [(header::CONTENT_TYPE, "application/x-pem-file")];
    Ok((content_type, roots).into_response())
}

/// The status of the rotation of the authorities.
#[derive(Serialize)]
pub(crate) struct Rotation {
    stage: &'static str,
    /// The sha256 of the certificate of the authority that currently signs for clients.
    fingerprint: Option<String>,
    /// The root certificates that clients must trust, in PEM format.
    certificates: String,
    /// The members that have not reached the stage, or do not answer.
    behind: Vec<NodeId>,
}

pub(crate) async fn status(api: Api) -> Result<Json<Rotation>, Problem> {
    // Catch up first: a stale `steady` would look like a finished rotation.
    api.admin.catch_up().await?;
    let authorities = authorities(&api)?;
    Ok(Json(Rotation {
        stage: match authorities.stage() {
            Stage::Steady => "steady",
            Stage::Prepared => "prepared",
            Stage::Switched => "switched",
        },
        fingerprint: fingerprint(&authorities.clients.certificate),
        certificates: authorities.client_roots(),
        behind: api.consensus.node.members_behind(&authorities).await,
    }))
}

async fn rotate_to(api: Api, stage: Stage) -> Result<Json<Rotation>, Problem> {
    api.admin.rotate_to(stage).await?;
    status(api).await
}

pub(crate) async fn prepare(api: Api) -> Result<Json<Rotation>, Problem> {
    rotate_to(api, Stage::Prepared).await
}

pub(crate) async fn switch(api: Api) -> Result<Json<Rotation>, Problem> {
    rotate_to(api, Stage::Switched).await
}

pub(crate) async fn finish(api: Api) -> Result<Json<Rotation>, Problem> {
    rotate_to(api, Stage::Steady).await
}

/// A certificate with its key, in PEM format.
#[derive(Serialize)]
pub(crate) struct Certified {
    certificate: String,
    key: String,
}

pub(crate) async fn certify(
    api: Api,
    tls: Option<Extension<Tls>>,
    Path(name): Path<String>,
) -> Result<Json<Certified>, Problem> {
    expect_tls(tls)?;
    let authority = authorities(&api)?.clients;
    let generation = api
        .access
        .auth()
        .users
        .get(&name)
        .map(|user| user.generation);
    let generation = generation.ok_or(AccessError::from(AuthError::UnknownUser))?;
    let issued = issue(&authority, Purpose::User(generation), &name, &[]);
    let issued = issued.map_err(|error| Problem::bad_request(error.to_string()))?;
    Ok(Json(Certified {
        certificate: issued.certificate(),
        key: issued.key(),
    }))
}

pub(crate) async fn revoke(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
) -> Result<(), Problem> {
    // Fail if the cluster has no authorities. Nothing would be revoked, yet the caller would see success.
    authorities(&api)?;
    Ok(api.access.revoke_certificates(name, command).await?)
}
