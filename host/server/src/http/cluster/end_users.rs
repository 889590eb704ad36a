//! `/issuers` and `/machines/{machine}/origins`.

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::StatusCode;
use rkv_auth::{AuthError, Issuer, Kind, NamedIssuer, Origins, PublicKey, is_origin, is_prefix};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::access::{AccessError, discover, keys_of};
use crate::http::common::Api;
use crate::http::common::options::Forwarded;
use crate::http::common::target::{Target, machine_name};
use crate::request::Problem;

const MAX_BODY_BYTES: usize = 256 << 10;

/// The most machines or claims of an issuer, and origins of a machine.
const MAX_ITEMS: usize = 100;

/// The longest URL, audience or name of a claim, in bytes.
const MAX_TEXT_BYTES: usize = 512;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewIssuer {
    issuer: String,
    audience: String,
    machines: Vec<String>,
    #[serde(default)]
    claims: Vec<String>,
    /// A JWK set, instead of discovery.
    jwks: Option<Value>,
}

pub(crate) fn prefix(text: String) -> Result<String, Problem> {
    match is_prefix(&text) {
        true => Ok(text),
        false => Err(Problem::bad_request(format!(
            "`{text:.200}` cannot be the prefix of end users: use 1 to 64 small letters, digits, _ and -"
        ))),
    }
}

async fn read<T: DeserializeOwned>(api: &Api, body: Body, form: &str) -> Result<T, Problem> {
    let body = api.bodies.read(body, "the body", MAX_BODY_BYTES).await?;
    serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::bad_request(format!("the body is {form}: {error}")))
}

fn view(name: &str, issuer: &Issuer) -> Value {
    let key = |key: &PublicKey| json!({ "kid": key.id, "alg": key.algorithm });
    json!({
        "name": name,
        "issuer": issuer.url,
        "audience": issuer.audience,
        "machines": issuer.machines,
        "claims": issuer.claims,
        "discovery": issuer.is_discovered,
        "keys": issuer.keys.iter().map(key).collect::<Vec<_>>(),
    })
}

pub(crate) async fn issuers(api: Api) -> Json<Vec<Value>> {
    let auth = api.access.current().await;
    Json(auth.issuers.iter().map(|it| view(it.0, it.1)).collect())
}

pub(crate) async fn add_issuer(
    api: Api,
    Path(name): Path<String>,
    Forwarded(command): Forwarded,
    body: Body,
) -> Result<Json<Value>, Problem> {
    let form = r#"{"issuer": URL, "audience": "...", "machines": [...]}, and may have "claims" and "jwks""#;
    let new: NewIssuer = read(&api, body, form).await?;
    let name = prefix(name)?;
    let is_fit = |text: &String| (1..=MAX_TEXT_BYTES).contains(&text.len());
    if !(new.claims.iter().chain([&new.issuer, &new.audience])).all(is_fit)
        || !(1..=MAX_ITEMS).contains(&new.machines.len())
        || new.claims.len() > MAX_ITEMS
    {
        return Err(Problem::bad_request(format!(
            "an issuer has 1 to {MAX_ITEMS} machines and up to {MAX_ITEMS} claims. Its URL, its audience and the name of \
             each claim have 1 to {MAX_TEXT_BYTES} bytes"
        )));
    }
    for machine in &new.machines {
        machine_name(machine)?;
    }
    // Without authentication, anyone could make this node fetch a URL.
    if !api.access.current().await.enabled {
        return Err(AccessError::from(AuthError::EndUsersNeedAuth).into());
    }
    let keys = match &new.jwks {
        Some(set) => {
            keys_of(set).map_err(|reason| Problem::bad_request(format!("jwks: {reason}")))?
        }
        None => Box::pin(discover(&new.issuer)).await.map_err(|reason| {
            let detail = format!("{reason}. Check the URL, or give the keys with `--jwks`");
            let (status, title) = (
                StatusCode::UNPROCESSABLE_ENTITY,
                "The issuer's keys were not found",
            );
            Problem::new(status, "discovery_failed", title, detail).not_applied()
        })?,
    };
    let issuer = Issuer {
        url: new.issuer,
        audience: new.audience,
        machines: new.machines,
        claims: new.claims,
        is_discovered: new.jwks.is_none(),
        keys,
        since: 0,
    };
    let added = view(&name, &issuer);
    let add = Kind::AddIssuer(NamedIssuer { name, issuer });
    api.access.change(add, command).await?;
    Ok(Json(added))
}

pub(crate) async fn remove_issuer(
    api: Api,
    Path(name): Path<String>,
    Forwarded(command): Forwarded,
) -> Result<(), Problem> {
    Ok(api.access.change(Kind::RemoveIssuer(name), command).await?)
}

pub(crate) async fn origins(api: Api, Target(machine): Target) -> Json<Vec<String>> {
    let auth = api.access.current().await;
    Json(auth.origins_of(&machine.handle.name().to_string()).to_vec())
}

pub(crate) async fn set_origins(
    api: Api,
    Target(machine): Target,
    Forwarded(command): Forwarded,
    body: Body,
) -> Result<(), Problem> {
    let mut origins: Vec<String> = read(&api, body, "a JSON list of origins").await?;
    if let Some(wrong) = origins.iter().find(|it| !is_origin(it)) {
        return Err(Problem::bad_request(format!(
            "`{wrong:.300}` is not an origin. Write it as https://notes.example.com: in small letters, without a path or \
             a default port. Only http://localhost:* and http://127.0.0.1:* have a wildcard"
        )));
    }
    origins.sort_unstable();
    origins.dedup();
    if origins.len() > MAX_ITEMS {
        let detail = format!("a machine has at most {MAX_ITEMS} origins");
        return Err(Problem::bad_request(detail));
    }
    let machine = machine_name(&machine.handle.name().to_string())?.to_string();
    let set = Kind::SetOrigins(Origins { machine, origins });
    Ok(api.access.change(set, command).await?)
}
