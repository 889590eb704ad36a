//! How nodes join a cluster with certificates of its own.
//!
//! The invitation of a node has an address, the fingerprint of the authority that signs the certificates for clients, and a
//! secret. The node gets the authority's certificate without TLS, compares it with the fingerprint, and only then sends the
//! secret, by TLS. It receives the keys of both authorities, as every member has them, and makes its own certificates.

use axum::body::Body;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use rkv_auth::{AuthError, JoinAnswer};
use rkv_kv_api::Message;
use serde::Serialize;

use super::Api;
use super::certificates::{authorities, expect_tls};
use super::options::Forwarded;
use crate::access::{AccessError, Joiner, invitation};
use crate::request::Problem;
use crate::request::tls::Tls;

/// The longest secret in bytes. Those of invitations have 64.
const MAX_SECRET_BYTES: usize = 1 << 10;

/// An invitation, for the one who starts the node.
#[derive(Debug, Serialize)]
pub(super) struct Invited {
    /// For `rkvd --join`.
    join: String,
    /// When it ends, in ms since 1970.
    expires_ms: u64,
}

pub(super) async fn invite(
    api: Api,
    Forwarded(command): Forwarded,
) -> Result<Json<Invited>, Problem> {
    let (secret, expires_ms) = api.access.invite(command).await?;
    let join = invitation(&api.consensus, &secret);
    let join = join.ok_or(AccessError::from(AuthError::NoAuthorities))?;
    Ok(Json(Invited { join, expires_ms }))
}

/// The node that asks, from `Rkv-Node: ID/INSTANCE`. It is no parameter, which older members would refuse.
fn joiner(headers: &HeaderMap) -> Result<Option<Joiner>, Problem> {
    let read = |text: &str| {
        let (id, instance) = text.split_once('/')?;
        let (id, instance) = (id.parse().ok()?, instance.parse().ok()?);
        Some(Joiner { id, instance })
    };
    let wrong = || Problem::bad_request("the header Rkv-Node is not ID/INSTANCE");
    let given = headers.get("rkv-node");
    given
        .map(|value| value.to_str().ok().and_then(read).ok_or_else(wrong))
        .transpose()
}

pub(super) async fn accept(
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
