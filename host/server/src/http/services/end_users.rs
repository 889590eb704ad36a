//! `/issuers` and `/machines/{machine}/origins`.

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::StatusCode;
use rkv_api::services::{self, Audience, Key, NewIssuer};
use rkv_auth::{
    Auth, AuthError, Issuer, Kind, NamedIssuer, Origins, PublicKey, is_origin, is_prefix,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::access::{AccessError, NO_KEYS, discover, keys_of};
use crate::http::common::Api;
use crate::http::common::options::AccessChange;
use crate::http::common::target::{Target, machine_name};
use crate::request::Problem;

const MAX_BODY_BYTES: usize = 256 << 10;

/// The most audiences, machines or claims of an issuer, and origins of a machine.
const MAX_ITEMS: usize = 100;

/// The longest URL, audience or name of a claim, in bytes.
const MAX_TEXT_BYTES: usize = 512;

/// The issuer `known` with the settings `new`, and the new JWK set if that is fixed.
fn apply_settings(
    new: NewIssuer,
    known: Option<&Issuer>,
) -> Result<(Issuer, Option<Value>), Problem> {
    let is_complete = new.issuer.is_some() && new.audience.is_some() && new.machines.is_some();
    if known.is_none() && !is_complete {
        return Err(Problem::bad_request(
            "a new issuer needs `issuer`, `audience` and `machines` (--issuer, --audience and --machine)",
        ));
    }
    let sources = [new.jwks.is_some(), new.jwks_url.is_some(), new.discovery];
    let mut issuer = known.cloned().unwrap_or_default();
    match sources.iter().filter(|is_given| **is_given).count() {
        0 if known.is_some() => {}
        0 | 1 => (issuer.is_discovered, issuer.keys_url) = (new.jwks.is_none(), new.jwks_url),
        _ => {
            return Err(Problem::bad_request(
                "give only one of `jwks`, `jwks_url` and `discovery`",
            ));
        }
    }
    let audiences = match new.audience {
        Some(Audience::One(only)) => vec![only],
        Some(Audience::List(all)) => all,
        None => issuer.audiences().map(str::to_owned).collect(),
    };
    issuer.url = new.issuer.unwrap_or(issuer.url);
    issuer.machines = new.machines.unwrap_or(issuer.machines);
    issuer.claims = new.claims.unwrap_or(issuer.claims);
    issuer.subject_claim = new
        .subject_claim
        .or(issuer.subject_claim)
        .filter(|claim| claim != "sub");
    expect_limits(&issuer, &audiences)?;
    let mut audiences = audiences.into_iter();
    issuer.audience = audiences.next().unwrap_or_default();
    issuer.other_audiences = audiences.collect();
    Ok((issuer, new.jwks))
}

fn expect_limits(issuer: &Issuer, audiences: &[String]) -> Result<(), Problem> {
    let texts = audiences.iter().chain([&issuer.url]).chain(&issuer.claims);
    let mut texts = texts.chain(&issuer.subject_claim).chain(&issuer.keys_url);
    if !texts.all(|text| (1..=MAX_TEXT_BYTES).contains(&text.len()))
        || !(1..=MAX_ITEMS).contains(&issuer.machines.len())
        || issuer.claims.len().max(audiences.len()) > MAX_ITEMS
    {
        return Err(Problem::bad_request(format!(
            "an issuer has 1 to {MAX_ITEMS} machines, and up to {MAX_ITEMS} audiences and claims. Each URL, audience and \
             name of a claim has 1 to {MAX_TEXT_BYTES} bytes"
        )));
    }
    issuer
        .machines
        .iter()
        .try_for_each(|machine| machine_name(machine).map(drop))
}

/// Fails if the name was that of a removed issuer whose end users were other people.
fn expect_same_people(auth: &Auth, name: &str, issuer: &Issuer) -> Result<(), Problem> {
    match auth.retired_issuers.get(name) {
        Some(earlier)
            if earlier.url != issuer.url || earlier.subject_claim != issuer.subject_claim =>
        {
            let (url, claim) = (&earlier.url, earlier.identifying_claim());
            let detail = format!(
                "the name {name} was that of {url} with the claim `{claim}`, so the new end users could get the rows of others. \
                 Choose another name, or pass `force` (--force) if equal subjects are the same people"
            );
            let title = "Users and roles were not changed";
            Err(Problem::new(StatusCode::CONFLICT, "users", title, detail).not_applied())
        }
        _ => Ok(()),
    }
}

pub(crate) fn prefix(text: String) -> Result<String, Problem> {
    if is_prefix(&text) {
        return Ok(text);
    }
    Err(Problem::bad_request(format!(
        "`{text:.200}` cannot be the prefix of end users: use 1 to 64 small letters, digits, _ and -"
    )))
}

async fn read<T: DeserializeOwned>(api: &Api, body: Body, form: &str) -> Result<T, Problem> {
    let body = api.bodies.read(body, "the body", MAX_BODY_BYTES).await?;
    serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::bad_request(format!("the body is {form}: {error}")))
}

fn view(name: &str, issuer: &Issuer) -> services::Issuer {
    let key = |key: &PublicKey| Key {
        kid: key.id.clone(),
        alg: key.algorithm.clone(),
    };
    services::Issuer {
        name: name.to_owned(),
        issuer: issuer.url.clone(),
        audience: issuer.audience.clone(),
        audiences: issuer.audiences().map(str::to_owned).collect(),
        machines: issuer.machines.clone(),
        claims: issuer.claims.clone(),
        subject_claim: issuer.identifying_claim().to_owned(),
        jwks_url: issuer.keys_url.clone(),
        discovery: issuer.is_discovered,
        keys: issuer.keys.iter().map(key).collect(),
    }
}

pub(crate) async fn issuers(api: Api) -> Json<Vec<services::Issuer>> {
    let auth = api.access.current().await;
    Json(
        auth.issuers
            .iter()
            .map(|(name, issuer)| view(name, issuer))
            .collect(),
    )
}

pub(crate) async fn add_issuer(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
    body: Body,
) -> Result<Json<services::Issuer>, Problem> {
    let form = r#"{"issuer": URL, "audience": "..." or [...], "machines": [...]}, and may have "claims", "subject_claim", and "jwks" or "jwks_url""#;
    let new: NewIssuer = read(&api, body, form).await?;
    let name = prefix(name)?;
    let auth = api.access.current().await;
    let force = new.force;
    let (mut issuer, fixed) = apply_settings(new, auth.issuers.get(&name))?;
    // Without authentication, anyone could make this node fetch a URL.
    if !auth.enabled {
        return Err(AccessError::from(AuthError::EndUsersNeedAuth).into());
    }
    if !force {
        expect_same_people(&auth, &name, &issuer)?;
    }
    if issuer.is_discovered || fixed.is_some() {
        issuer.keys = first_keys(&issuer, fixed).await?;
    }
    let added = view(&name, &issuer);
    let add = Kind::AddIssuer(NamedIssuer { name, issuer });
    api.access.change(add, command).await?;
    Ok(Json(added))
}

async fn first_keys(issuer: &Issuer, fixed: Option<Value>) -> Result<Vec<PublicKey>, Problem> {
    if let Some(set) = fixed {
        let keys = keys_of(&set).and_then(|keys| (!keys.is_empty()).then_some(keys).ok_or(NO_KEYS));
        return keys.map_err(|reason| Problem::bad_request(format!("jwks: {reason}")));
    }
    let detail = match Box::pin(discover(issuer)).await {
        Ok(keys) if !keys.is_empty() => return Ok(keys),
        Ok(_) => format!(
            "the provider's JWK set is of no use: {NO_KEYS}. Let the provider sign with such a key, and sign in there once"
        ),
        Err(reason) => format!(
            "{reason}. Check the URL, or give the keys with `--jwks-url` or `--jwks`. Behind a proxy, check HTTPS_PROXY of the nodes, and its password"
        ),
    };
    let (status, title) = (
        StatusCode::UNPROCESSABLE_ENTITY,
        "The issuer's keys were not found",
    );
    Err(Problem::new(status, "discovery_failed", title, detail).not_applied())
}

pub(crate) async fn remove_issuer(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
) -> Result<(), Problem> {
    let removal = if api.access.has_log_version_13() {
        Kind::RetireIssuer(name)
    } else {
        Kind::RemoveIssuer(name)
    };
    Ok(api.access.change(removal, command).await?)
}

pub(crate) async fn origins(api: Api, Target(machine): Target) -> Json<Vec<String>> {
    let auth = api.access.current().await;
    Json(auth.origins_of(&machine.handle.name().to_string()).to_vec())
}

pub(crate) async fn set_origins(
    api: Api,
    Target(machine): Target,
    AccessChange(command): AccessChange,
    body: Body,
) -> Result<(), Problem> {
    let mut origins: Vec<String> = read(&api, body, "a JSON list of origins").await?;
    if let Some(wrong) = origins.iter().find(|origin| !is_origin(origin)) {
        return Err(Problem::bad_request(format!(
            "`{wrong:.300}` is not an origin. Write it as https://notes.example.com or capacitor://localhost: in small letters, without a path or \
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
