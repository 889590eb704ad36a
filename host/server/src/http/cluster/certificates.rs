//! The cluster's authorities, their rotation, and the certificates of users.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use rkv_api::access::{CaRotation, UserCertificate};
use rkv_auth::{AuthError, Authorities, Stage};
use rkv_net::authority::{Purpose, fingerprint, issue};

use crate::access::AccessError;
use crate::http::common::Api;
use crate::http::common::options::AccessChange;
use crate::request::Problem;
use crate::request::tls::Tls;

pub(crate) fn authorities(api: &Api) -> Result<Authorities, Problem> {
    let authorities = api.access.auth().authorities.clone();
    Ok(authorities.ok_or(AccessError::from(AuthError::NoAuthorities))?)
}

/// Fails unless the request used TLS, because the response contains a secret.
pub(crate) fn expect_tls(tls: Option<Extension<Tls>>) -> Result<(), Problem> {
    if tls.is_some_and(|Extension(tls)| tls.is_used()) {
        return Ok(());
    }
    let detail = "the answer is secret, and this request came without TLS";
    let (status, title) = (StatusCode::BAD_REQUEST, "TLS is missing");
    Err(Problem::new(status, "tls_required", title, detail))
}

pub(crate) async fn authority(api: Api) -> Result<Response, Problem> {
    let roots = authorities(&api)?.client_roots();
    let content_type = [(header::CONTENT_TYPE, "application/x-pem-file")];
    Ok((content_type, roots).into_response())
}

pub(crate) async fn status(api: Api) -> Result<Json<CaRotation>, Problem> {
    // Catch up first: a stale `steady` would look like a finished rotation.
    api.admin.catch_up().await?;
    let authorities = authorities(&api)?;
    let stage = match authorities.stage() {
        Stage::Steady => "steady",
        Stage::Prepared => "prepared",
        Stage::Switched => "switched",
    };
    Ok(Json(CaRotation {
        stage: stage.to_owned(),
        fingerprint: fingerprint(&authorities.clients.certificate),
        certificates: authorities.client_roots(),
        behind: api.consensus.node.members_behind(&authorities).await,
    }))
}

async fn rotate_to(api: Api, stage: Stage) -> Result<Json<CaRotation>, Problem> {
    api.admin.rotate_to(stage).await?;
    status(api).await
}

pub(crate) async fn prepare(api: Api) -> Result<Json<CaRotation>, Problem> {
    rotate_to(api, Stage::Prepared).await
}

pub(crate) async fn switch(api: Api) -> Result<Json<CaRotation>, Problem> {
    rotate_to(api, Stage::Switched).await
}

pub(crate) async fn finish(api: Api) -> Result<Json<CaRotation>, Problem> {
    rotate_to(api, Stage::Steady).await
}

pub(crate) async fn certify(
    api: Api,
    tls: Option<Extension<Tls>>,
    Path(name): Path<String>,
) -> Result<Json<UserCertificate>, Problem> {
    expect_tls(tls)?;
    let authority = authorities(&api)?.clients;
    let auth = api.access.auth();
    let user = auth.users.get(&name);
    let user = user.ok_or(AccessError::from(AuthError::UnknownUser))?;
    let issued = issue(&authority, Purpose::User(user.generation), &name, &[]);
    let issued = issued.map_err(|error| Problem::bad_request(error.to_string()))?;
    Ok(Json(UserCertificate {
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
