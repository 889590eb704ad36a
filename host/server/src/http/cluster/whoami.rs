//! `/whoami`: the caller and all its rights, so that a program need not probe for them.

use std::collections::BTreeMap;

use axum::Json;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rkv_auth::{Permission, Role};
use serde::Serialize;

use super::users::access_of;
use crate::access::RIGHTS;
use crate::http::common::Api;
use crate::http::common::json::Key;
use crate::request::Problem;

#[derive(Serialize)]
struct Me<'a> {
    /// `None` while authentication is off.
    user: Option<&'a str>,
    /// Whether the caller has the role root.
    root: bool,
    roles: &'a [String],
    rights: Vec<&'static str>,
    /// The machines that the caller may call without the right `call`.
    machines: Vec<&'a str>,
    /// The machines whose outboxes the caller may use without the right `outbox`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outboxes: Vec<&'a String>,
    /// Single commands and queries, as `machine/name`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    commands: Vec<&'a String>,
    /// The machines in which the caller's roles may act for end users, each with its prefix.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    acts: BTreeMap<&'a String, &'a String>,
    keys: Vec<Range<'a>>,
}

/// A permission for a key range, in etcd's notation.
#[derive(Serialize)]
struct Range<'a> {
    access: &'static str,
    #[serde(flatten)]
    key: Key<'a>,
    #[serde(flatten)]
    end: End<'a>,
}

#[derive(Serialize)]
enum End<'a> {
    #[serde(rename = "range_end")]
    Text(&'a str),
    #[serde(rename = "range_end_base64")]
    Base64(String),
}

impl<'a> From<&'a Permission> for Range<'a> {
    fn from(permission: &'a Permission) -> Self {
        let end = &permission.range_end;
        Self {
            access: access_of(permission),
            key: permission.key.as_slice().into(),
            end: str::from_utf8(end)
                .map_or_else(|_| End::Base64(BASE64_STANDARD.encode(end)), End::Text),
        }
    }
}

pub(crate) async fn whoami(api: Api) -> Result<Response, Problem> {
    let auth = api.access.current().await;
    let user = auth.enabled.then(|| api.caller().user(&auth)).transpose()?;
    let root = user.is_none_or(|user| auth.is_root(user));
    let roles: Vec<&Role> = user
        .into_iter()
        .flat_map(|user| auth.roles_of(user))
        .collect();
    let all = Permission {
        kind: 2,
        key: vec![0],
        range_end: vec![0],
    };
    let permissions = roles.iter().flat_map(|role| &role.permissions);
    let rights = RIGHTS
        .into_iter()
        .filter(|(_, right)| user.is_none_or(|user| auth.has_right(user, *right)));
    let me = Me {
        user,
        root,
        roles: user
            .and_then(|user| auth.users.get(user))
            .map_or(&[], |user| &user.roles),
        rights: rights.map(|(name, _)| name).collect(),
        machines: roles
            .iter()
            .flat_map(|role| &role.machines)
            .map(String::as_str)
            .collect(),
        outboxes: roles.iter().flat_map(|role| &role.outboxes).collect(),
        commands: roles.iter().flat_map(|role| &role.commands).collect(),
        acts: roles.iter().flat_map(|role| &role.acts).collect(),
        keys: match root {
            true => vec![(&all).into()],
            false => permissions.map(Into::into).collect(),
        },
    };
    Ok(Json(me).into_response())
}
