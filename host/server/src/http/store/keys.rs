//! `/keys/{key}`: reading and writing one key.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Path, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_kv_api::etcd::PutRequest;

use super::watch;
use crate::http::common::Api;
use crate::http::common::json::Values;
use crate::http::common::options::{Forwarded, Redirected, preference};
use crate::http::common::parameters::Parameters;
use crate::kv::{self, Found, Known, Precondition};
use crate::request::content::without_mark;
use crate::request::{Headers, Problem};
use crate::streams::LONG;
use rkv_raft::ReadError;

/// The longest time that a read waits for a change.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// The key in the path.
pub(crate) struct Key(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for Key {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        match Path::from_request_parts(parts, state).await {
            Ok(Path(key)) => Ok(Self(key)),
            Err(_) => Err(Problem::bad_request("the key is not UTF-8")),
        }
    }
}

pub(crate) async fn read(
    api: Api,
    Key(key): Key,
    parameters: Parameters,
    request: Request,
) -> Result<Response, Problem> {
    // The extractor `HeaderMap` would copy the headers.
    let headers = request.into_parts().0.headers;
    if parameters.flag("watch")? {
        let start = watch::starting_point(&parameters, &headers)?;
        // Boxed to keep the future of the common path small.
        return Box::pin(watch::stream(
            api,
            key.as_bytes(),
            false,
            start,
            Values::Whole,
        ))
        .await;
    }
    let known = match parameters.number("after")? {
        Some(after) => Some(Known::Revision(after)),
        None => headers.find(&header::IF_NONE_MATCH).and_then(known),
    };
    let consistency = parameters.consistency()?;
    let found = match (known, wait(&parameters, &headers)?) {
        (Some(known), Some(wait)) => {
            let changed = api.kv.get_changed(key.as_bytes(), known, wait);
            let unavailable = api.streams.clone().unavailable(LONG);
            // Boxed to keep the future of the common path small.
            let (changed, unavailable) = (Box::pin(changed), Box::pin(unavailable));
            tokio::select! {
                found = changed => found?,
                _ = unavailable => {
                    api.streams.expect_fit(&api.admin, &api.consensus.main.handle)?;
                    return Err(ReadError::NoLeader.into());
                }
            }
        }
        (None, Some(_)) => {
            let detail = "to wait for a change, send the revision that you have: as If-None-Match, or as \
                          ?after=, which is 0 for a missing key";
            return Err(Problem::bad_request(detail));
        }
        (known, None) => api.kv.get(key.as_bytes(), known, consistency).await?,
    };
    match found {
        Found::Value(kv) => Ok((etag(kv.mod_revision), Bytes::from(kv.value)).into_response()),
        Found::Missing => Err(kv::Error::NoSuchKey(key).into()),
        Found::Unchanged(revision) => {
            Ok((StatusCode::NOT_MODIFIED, etag(revision)).into_response())
        }
    }
}

pub(crate) async fn write(
    api: Api,
    Key(key): Key,
    parameters: Parameters,
    redirected: Redirected,
    body: Body,
) -> Result<(), Problem> {
    let limit = api.limits.max_value_bytes;
    let mut body = api.bodies.read(body, "the value", limit).await?;
    let value = match parameters.bytes("val") {
        Some(_) if !body.bytes.is_empty() => {
            let detail = "the value comes either as ?val= or as the body, not as both";
            return Err(Problem::bad_request(detail));
        }
        Some(value) => value,
        None if body.bytes.is_empty() => {
            let detail =
                "the value is missing: send it as the body, or as ?val= (which may be empty)";
            return Err(Problem::bad_request(detail));
        }
        None => body.take(),
    };
    let put = PutRequest {
        key: key.into_bytes(),
        value,
        ..PutRequest::default()
    };
    let command = redirected.command(&api)?;
    api.kv.put(put, Precondition::None, command).await?;
    Ok(())
}

/// Sets a key to the body if the precondition holds, and returns the new revision.
pub(crate) async fn put(
    api: Api,
    Key(key): Key,
    parameters: Parameters,
    Forwarded(command): Forwarded,
    request: Request,
) -> Result<impl IntoResponse, Problem> {
    let precondition = precondition(request.headers())?;
    let (body, limit) = (request.into_body(), api.limits.max_value_bytes);
    let mut body = api.bodies.read(body, "the value", limit).await?;
    let put = PutRequest {
        key: key.into_bytes(),
        value: body.take(),
        ttl: parameters.ttl()?.unwrap_or_default(),
        lease: parameters.number("lease")?.unwrap_or_default(),
        ..PutRequest::default()
    };
    let revision = api.kv.put(put, precondition, command).await?;
    Ok((etag(revision), revision.to_string()))
}

pub(crate) async fn delete(
    api: Api,
    Key(key): Key,
    headers: HeaderMap,
    redirected: Redirected,
) -> Result<(), Problem> {
    let precondition = precondition(&headers)?;
    let command = redirected.command(&api)?;
    api.kv
        .delete(key.into_bytes(), precondition, command)
        .await?;
    Ok(())
}

/// Adds to the key's numeric value, and returns the sum.
pub(crate) async fn add(
    api: Api,
    Key(key): Key,
    parameters: Parameters,
    Forwarded(command): Forwarded,
) -> Result<impl IntoResponse, Problem> {
    let Some(delta) = parameters.number("add")? else {
        return Err(Problem::bad_request(
            "the parameter add is missing: the number to add",
        ));
    };
    let (sum, revision) = api.kv.add(key.into_bytes(), delta, command).await?;
    Ok((etag(revision), sum.to_string()))
}

pub(crate) async fn write_all(api: Api, redirected: Redirected, body: Body) -> Result<(), Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the body", limit).await?;
    let pairs: BTreeMap<String, String> = serde_json::from_slice(without_mark(&body.bytes))
        .map_err(|error| {
            Problem::bad_request(format!(
                "the body is not a JSON object of keys and string values: {error}"
            ))
        })?;
    Ok(api.kv.put_all(pairs, redirected.command(&api)?).await?)
}

fn etag(revision: i64) -> [(HeaderName, HeaderValue); 1] {
    let value = HeaderValue::try_from(["\"", itoa::Buffer::new().format(revision), "\""].concat());
    [(header::ETAG, value.expect("digits in quotes"))]
}

/// The revision in an entity tag.
fn revision_of(tag: &HeaderValue) -> Option<i64> {
    let tag = tag.to_str().ok()?.trim();
    let tag = tag.strip_prefix("W/").unwrap_or(tag);
    tag.strip_prefix('"')?.strip_suffix('"')?.parse().ok()
}

/// Parses `If-None-Match`. A tag that this API did not issue matches nothing.
fn known(tag: &HeaderValue) -> Option<Known> {
    match tag.as_bytes() {
        b"*" => Some(Known::Exists),
        _ => revision_of(tag).map(Known::Revision),
    }
}

fn precondition(headers: &HeaderMap) -> Result<Precondition, Problem> {
    let unknown = |name: &str| {
        Problem::bad_request(format!(
            "{name} is one ETag of this key, such as \"812\", or *"
        ))
    };
    match (
        headers.find(&header::IF_MATCH),
        headers.find(&header::IF_NONE_MATCH),
    ) {
        (None, None) => Ok(Precondition::None),
        (Some(tag), None) if tag == "*" => Ok(Precondition::Exists),
        (Some(tag), None) => {
            let revision = revision_of(tag).ok_or_else(|| unknown("If-Match"))?;
            Ok(Precondition::Revision(revision))
        }
        (None, Some(tag)) if tag == "*" => Ok(Precondition::Missing),
        (None, Some(_)) => Err(Problem::bad_request(
            "If-None-Match on a write must be *, which means that the key must not exist",
        )),
        (Some(_), Some(_)) => {
            let detail = "a write takes If-Match or If-None-Match, not both";
            Err(Problem::bad_request(detail))
        }
    }
}

/// How long the client wants to wait for a change: `?wait=` or `Prefer: wait=` (RFC 7240).
fn wait(parameters: &Parameters, headers: &HeaderMap) -> Result<Option<Duration>, Problem> {
    let wait = match parameters.duration("wait")? {
        Some(wait) => Some(wait),
        // A malformed preference is ignored (RFC 7240).
        None => preference(headers, "wait")
            .and_then(|seconds| seconds.parse().ok())
            .map(Duration::from_secs),
    };
    Ok(wait.map(|wait| wait.min(MAX_WAIT)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: HeaderName, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
    }

    #[test]
    fn if_match_accepts_one_quoted_revision_or_a_star_and_if_none_match_only_a_star() {
        let of = |name, value| precondition(&headers(name, value)).ok();
        let revision = Some(Precondition::Revision(812));
        assert_eq!(of(header::IF_MATCH, "\"812\""), revision);
        assert_eq!(of(header::IF_MATCH, "*"), Some(Precondition::Exists));
        assert_eq!(of(header::IF_NONE_MATCH, "*"), Some(Precondition::Missing));
        assert_eq!(of(header::IF_MATCH, "812"), None);
        assert_eq!(of(header::IF_MATCH, "\"1\", \"2\""), None);
        assert_eq!(of(header::IF_NONE_MATCH, "\"812\""), None);
    }

    #[test]
    fn the_wait_time_is_read_from_the_query_or_the_prefer_header() {
        let of = |query, headers: &HeaderMap| wait(&Parameters::new(Some(query)), headers).unwrap();
        let none = HeaderMap::new();
        assert_eq!(of("", &none), None);
        assert_eq!(of("wait=1500ms", &none), Some(Duration::from_millis(1_500)));
        assert_eq!(of("wait=1d", &none), Some(MAX_WAIT));
        for prefer in ["wait=60", "wait=\"60\"", "Wait=60"] {
            let prefer = headers(HeaderName::from_static("prefer"), prefer);
            assert_eq!(of("", &prefer), Some(Duration::from_secs(60)));
        }
    }
}
