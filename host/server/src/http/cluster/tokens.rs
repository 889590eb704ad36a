//! `/tokens`: the tokens of programs.

use axum::Json;
use axum::http::{HeaderMap, header};
use rkv_api::access::{self, NewToken};
use rkv_auth::{Auth, Kind, Token, TokenOf};
use rkv_types::clock;

use crate::http::common::Api;
use crate::http::common::options::AccessChange;
use crate::http::common::parameters::Parameters;
use crate::request::Problem;

pub(crate) async fn list(api: Api) -> Json<Vec<access::Token>> {
    let auth = api.access.current().await;
    let now_ms = clock::now_ms();
    let tokens = auth.tokens.iter();
    let caller = api.caller();
    let shown = tokens.filter(|(_, token)| {
        token.is_valid(now_ms) && caller.expect_self(&auth, &token.user).is_ok()
    });
    let view = |(hash, token): (&String, &Token)| access::Token {
        id: Some(format!("{hash:.12}")),
        user: token.user.clone(),
        name: token.name.clone(),
        expires_in: (token.expires_ms > 0).then(|| (token.expires_ms - now_ms) / 1_000),
    };
    Json(shown.map(view).collect())
}

/// The user and name of a token, from the parameters. Fails unless the caller may manage that user's tokens.
fn named(api: &Api, auth: &Auth, parameters: &Parameters) -> Result<(String, String), Problem> {
    match (parameters.text("user")?, parameters.text("name")?) {
        (Some(user), Some(name)) if !name.is_empty() => {
            api.caller().expect_self(auth, &user)?;
            Ok((user, name))
        }
        _ => Err(Problem::bad_request(
            "the user or the name of the token is missing: ?user=USER&name=NAME",
        )),
    }
}

pub(crate) async fn add(
    api: Api,
    AccessChange(command): AccessChange,
    parameters: Parameters,
    headers: HeaderMap,
) -> Result<Json<NewToken>, Problem> {
    let auth = api.access.current().await;
    let (user, name) = named(&api, &auth, &parameters)?;
    let now_ms = clock::now_ms();
    let is_same =
        |token: &Token| token.user == user && token.name == name && token.is_valid(now_ms);
    match headers.get(header::IF_NONE_MATCH) {
        Some(tag) if tag != "*" => {
            return Err(Problem::bad_request(
                "If-None-Match must be *, which means that the token must not exist",
            ));
        }
        Some(_) if auth.tokens.values().any(is_same) => {
            return Err(Problem::precondition_failed(
                "the user has a token of that name: choose another name",
            ));
        }
        _ => {}
    }
    let expiry = |seconds: i64| now_ms.saturating_add(seconds.unsigned_abs().saturating_mul(1_000));
    let mut token = Token {
        user,
        name,
        expires_ms: parameters.ttl()?.map_or(0, expiry),
        parent: None,
    };
    api.access.bind_to_parent(&auth, api.caller(), &mut token);
    let expires_in =
        (token.expires_ms > 0).then(|| token.expires_ms.saturating_sub(now_ms) / 1_000);
    Ok(Json(NewToken {
        token: api.access.add_token(&auth, token, command).await?,
        expires_in,
    }))
}

pub(crate) async fn end(
    api: Api,
    AccessChange(command): AccessChange,
    parameters: Parameters,
) -> Result<(), Problem> {
    let auth = api.access.current().await;
    let (user, name) = named(&api, &auth, &parameters)?;
    let end = Kind::EndToken(TokenOf { user, name });
    Ok(api.access.change(end, command).await?)
}
