//! How a node joins a cluster that has its own certificate authorities.
//!
//! An invitation contains an address, the fingerprint of the client authority, and a secret. The node fetches the
//! authority's certificate without TLS and verifies the fingerprint. Only then does it send the secret, over TLS. It
//! receives the keys of both authorities, like every member, and issues its own certificates.

use axum::body::Body;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use rkv_api::cluster::Invitation;
use rkv_auth::{AuthError, JoinAnswer};
use rkv_kv_api::Message;

use super::certificates::{authorities, expect_tls};
use crate::access::{AccessError, Joiner, invitation};
use crate::http::common::Api;
use crate::http::common::options::Forwarded;
use crate::request::Problem;
use crate::request::tls::Tls;

/// The maximum length of a secret, in bytes. Real secrets have 64.
const MAX_SECRET_BYTES: usize = 1 << 10;

pub(crate) async fn invite(
    api: Api,
    Forwarded(command): Forwarded,
) -> Result<Json<Invitation>, Problem> {
    let (secret, expires_ms) = api.access.invite(command).await?;
    let join = invitation(&api.consensus, &secret);
    let join = join.ok_or(AccessError::from(AuthError::NoAuthorities))?;
    Ok(Json(Invitation { join, expires_ms }))
}

/// The joining node, from the header `Rkv-Node: ID/INSTANCE`.
fn joiner(headers: &HeaderMap) -> Result<Joiner, Problem> {
    let read = |text: &str| {
        let (id, instance) = text.split_once('/')?;
        let (id, instance) = (id.parse().ok()?, instance.parse().ok()?);
        Some(Joiner { id, instance })
    };
    let given = headers.get("rkv-node");
    let joiner = given.and_then(|value| read(value.to_str().ok()?));
    joiner.ok_or_else(|| Problem::bad_request("the header Rkv-Node must be ID/INSTANCE"))
}

pub(crate) async fn accept(
    api: Api,
    headers: HeaderMap,
    tls: Option<Extension<Tls>>,
    Forwarded(command): Forwarded,
    body: Body,
) -> Result<Response, Problem> {
    expect_tls(tls)?;
    let cluster = api.consensus.node.local.cluster();
    let cluster = cluster.ok_or(AccessError::from(AuthError::NoAuthorities))?;
    let secret = api
        .bodies
        .read(body, "the secret", MAX_SECRET_BYTES)
        .await?;
    let secret = String::from_utf8_lossy(&secret.bytes);
    api.access
        .use_invitation(secret.trim(), joiner(&headers)?, command)
        .await?;
    let answer = JoinAnswer {
        cluster: cluster.0.to_vec(),
        authorities: authorities(&api)?,
    };
    let content_type = [(header::CONTENT_TYPE, "application/x-protobuf")];
    Ok((content_type, answer.encode_to_vec()).into_response())
}
