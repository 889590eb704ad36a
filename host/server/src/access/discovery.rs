//! Fetches the keys of an issuer by OIDC discovery, or from the URL of its JWK set. Redirects are not followed.
//!
//! This uses hyper, because reqwest would add more than 20 packages to the build of a node.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioExecutor;
use rkv_auth::{Issuer, PublicKey};
use serde_json::Value;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};
use tower::BoxError;

use super::jwk::keys_of;

const MAX_DOCUMENT_BYTES: usize = 256 << 10;

/// The time to fetch a document. The resolver waits 5 s for a dead name server before it asks the next.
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

fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn checked(url: &str, may_be_plain: bool) -> Result<Uri, String> {
    let is_fit = |uri: &Uri| {
        let is_local = matches!(uri.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
        uri.scheme_str() == Some("https") || may_be_plain && is_plain(uri) && is_local
    };
    let uri = url.parse::<Uri>().ok().filter(is_fit);
    uri.ok_or_else(|| format!("{url:.300} is not a URL with https, or with http on loopback"))
}

/// Uses the proxy that the environment names, except for loopback.
async fn fetch(uri: &Uri) -> Result<Value, String> {
    let proxy = Matcher::from_env()
        .intercept(uri)
        .filter(|_| !is_loopback(uri));
    let reason = match tokio::time::timeout(TIMEOUT, connect_and_get(uri, proxy.as_ref())).await {
        Ok(Ok(document)) => return Ok(document),
        Ok(Err(error)) => {
            let first: &(dyn Error + 'static) = &*error;
            let causes = std::iter::successors(Some(first), |&cause| cause.source());
            Vec::from_iter(causes.map(ToString::to_string)).join(": ")
        }
        Err(_) => format!("it has not answered within {TIMEOUT:?}"),
    };
    Err(match proxy {
        Some(proxy) => format!("{uri}: through the proxy {}: {reason}", proxy.uri()),
        None => format!("{uri}: {reason}"),
    })
}

async fn connect_and_get(uri: &Uri, proxy: Option<&Intercept>) -> Result<Value, BoxError> {
    let mut roots = RootCertStore::empty();
    if !is_plain(uri) {
        let system = tokio::task::spawn_blocking(|| rustls_native_certs::load_native_certs().certs);
        roots.add_parsable_certificates(system.await?);
    }
    #[allow(deprecated, reason = "the workspace builds rustls with ring only")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    let direct = HttpsConnector::from((tcp, tls.clone()));
    let Some(proxy) = proxy else {
        return get(uri, direct).await;
    };
    let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    get(uri, HttpsConnector::from((tunnel, tls))).await
}

async fn get(
    uri: &Uri,
    connector: impl Connect + Clone + Send + Sync + 'static,
) -> Result<Value, BoxError> {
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
    fn plain_http_urls_are_accepted_only_for_loopback() {
        for (url, may_be_plain, is_fit) in [
            ("https://login.example/keys", false, true),
            ("http://127.0.0.1:7/keys", true, true),
            ("http://127.0.0.1:7/keys", false, false),
            ("http://127.0.0.2:7/keys", true, false),
            ("http://login.example/keys", true, false),
            ("http://localhost@login.example/keys", true, false),
            ("/keys", true, false),
        ] {
            assert_eq!(checked(url, may_be_plain).is_ok(), is_fit, "{url}");
        }
    }
}
