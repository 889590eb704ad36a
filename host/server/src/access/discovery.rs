//! Fetches the keys of an issuer by OIDC discovery, or from the URL of its JWK set. Redirects are not followed.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use rkv_auth::{Issuer, PublicKey};
use rkv_proxy::{Choice, Proxy, Route};
use serde_json::Value;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use super::jwk::keys_of;

const MAX_DOCUMENT_BYTES: usize = 256 << 10;

/// The time for one attempt to fetch a document. The resolver waits 5 s for a dead name server before it asks the next.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The present keys of an issuer, which may be none, or why they cannot be fetched.
pub(crate) async fn discover(issuer: &Issuer) -> Result<Vec<PublicKey>, String> {
    let uri = match &issuer.keys_url {
        Some(url) => checked(url, true)?,
        None => keys_uri(&issuer.url).await?,
    };
    keys_of(&fetch(&uri).await?).map_err(|reason| format!("{uri}: {reason}"))
}

async fn keys_uri(url: &str) -> Result<Uri, String> {
    let base = url.trim_end_matches('/');
    let uri = checked(&format!("{base}/.well-known/openid-configuration"), true)?;
    let document = fetch(&uri).await?;
    if document["issuer"].as_str() != Some(url) {
        let named = document["issuer"].to_string();
        return Err(format!("{uri} names another issuer: {named:.300}"));
    }
    let named = document["jwks_uri"].as_str();
    let named = named.ok_or_else(|| format!("{uri} has no `jwks_uri`"))?;
    // A provider elsewhere must not direct this node to its own plain ports.
    checked(named, is_plain(&uri))
}

fn is_plain(uri: &Uri) -> bool {
    uri.scheme_str() == Some("http")
}

fn checked(url: &str, may_be_plain: bool) -> Result<Uri, String> {
    let is_fit = |uri: &Uri| {
        let is_loopback = matches!(uri.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
        uri.scheme_str() == Some("https") || may_be_plain && is_plain(uri) && is_loopback
    };
    let uri = url.parse::<Uri>().ok().filter(is_fit);
    uri.ok_or_else(|| format!("{url:.300} is not a URL with https, or with http on loopback"))
}

/// Tries the proxy of the environment first. A provider that `NO_PROXY` should have named is then reached directly.
async fn fetch(uri: &Uri) -> Result<Value, String> {
    let choice = match is_plain(uri) {
        true => Ok(Choice::Direct),
        false => Proxy::choose(uri, |name| std::env::var(name).ok()),
    };
    let by_proxy = match choice {
        Ok(Choice::Through(proxy)) => match attempt(uri, Some(proxy.clone())).await {
            Ok(document) => return Ok(document),
            Err(reason) => format!("through {proxy}: {reason}; directly: "),
        },
        Ok(Choice::Direct | Choice::Local(_)) => String::new(),
        Err(malformed) => format!("{malformed}; directly: "),
    };
    let direct = attempt(uri, None).await;
    if direct.is_ok() && !by_proxy.is_empty() {
        tracing::warn!(%uri, ?by_proxy, "only a direct connection has reached an issuer: add its host to NO_PROXY");
    }
    direct.map_err(|reason| format!("{uri}: {by_proxy}{reason}"))
}

async fn attempt(uri: &Uri, proxy: Option<Proxy>) -> Result<Value, String> {
    let answer = tokio::time::timeout(TIMEOUT, get(uri, proxy)).await;
    let answer = answer.map_err(|_| format!("it has not answered within {TIMEOUT:?}"))?;
    answer.map_err(|error| {
        let first: &(dyn Error + 'static) = &*error;
        let causes = std::iter::successors(Some(first), |&it| it.source());
        causes
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(": ")
    })
}

async fn get(uri: &Uri, proxy: Option<Proxy>) -> Result<Value, Box<dyn Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    if !is_plain(uri) {
        let system = tokio::task::spawn_blocking(|| rustls_native_certs::load_native_certs().certs);
        roots.add_parsable_certificates(system.await?);
    }
    #[allow(deprecated, reason = "the workspace builds rustls with ring only")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = Route::connector(proxy, config);
    let client: Client<_, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build(connector);
    let request = hyper::Request::get(uri.clone())
        .header("accept", "application/json")
        .header("user-agent", "rkv")
        .body(Empty::new())?;
    let response = client.request(request).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("it answers {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), MAX_DOCUMENT_BYTES);
    Ok(serde_json::from_slice(&body.collect().await?.to_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_only_for_loopback() {
        for (url, may_be_plain, is_fit) in [
            ("https://login.example/keys", false, true),
            ("http://127.0.0.1:7/keys", true, true),
            ("http://127.0.0.1:7/keys", false, false),
            ("http://login.example/keys", true, false),
            ("http://localhost@login.example/keys", true, false),
            ("/keys", true, false),
        ] {
            assert_eq!(checked(url, may_be_plain).is_ok(), is_fit, "{url}");
        }
    }
}
