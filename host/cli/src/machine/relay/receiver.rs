//! Sends one message to the receiver.

use std::env;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderMap, StatusCode, Uri, header};
use hyper_util::client::proxy::matcher::Matcher;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, RequestBuilder, Url, redirect};
use ring::hmac;
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};
use time::OffsetDateTime;
use tokio::time::Instant;

use super::{headers, retry_after, trust};
use crate::Misuse;
use crate::args::Relay;
use crate::common::input::{REQUEST, read_text};
use crate::common::output::say;

/// The largest response that is passed on as a reply, in bytes.
const MAX_REPLY_BYTES: usize = 64 << 10;

const MAX_TIMEOUT: Duration = Duration::from_secs(600);

/// Shorter than the keep-alive timeout of common servers, so that no request meets a connection that is being closed.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);

const MIN_SECRET_BYTES: usize = 16;

/// The statuses that refuse the message itself. Others, such as 400, 401 and 404, can come from a wrong secret or URL, which must not
/// use up a whole outbox.
const REJECTIONS: [StatusCode; 2] = [
    StatusCode::PAYMENT_REQUIRED,
    StatusCode::UNPROCESSABLE_ENTITY,
];

/// A message that this relay has taken.
#[derive(Debug, Deserialize)]
pub(super) struct Message {
    id: String,
    key: Option<String>,
    data: Box<RawValue>,
    attempt: u32,
    pub(super) receipt: String,
    pub(super) wants_reply: bool,
    /// The latest start of a second request within the lease. `None` once that request has started.
    #[serde(skip)]
    pub(super) repeat_by: Option<Instant>,
}

/// Why a message was not delivered.
#[derive(Debug, Default)]
pub(super) struct Undelivered {
    pub(super) error: String,
    /// The time until the next attempt, in place of the outbox's own pause.
    pub(super) after_ms: Option<u32>,
    /// How long the receiver wants no request at all.
    pub(super) pause: Option<Duration>,
    /// Whether the message gets no further attempt.
    pub(super) is_rejected: bool,
}

impl From<String> for Undelivered {
    fn from(error: String) -> Self {
        Self {
            error,
            ..Self::default()
        }
    }
}

#[derive(Debug)]
pub(super) struct Receiver {
    http: Client,
    url: Url,
    /// Names the proxy at the end of an error. Empty without a proxy.
    through: String,
    headers: HeaderMap,
    secret: Option<hmac::Key>,
    pub(super) timeout: Duration,
    /// Whether [`REJECTIONS`] end the attempts of a message.
    pub(super) can_reject: bool,
}

impl Receiver {
    pub(super) fn new(args: &Relay) -> anyhow::Result<Self> {
        let misuse =
            || Misuse("--url begins with http:// or https://, and has no user or password");
        let uri = args.url.parse::<Uri>().ok().filter(|uri| {
            is_http(uri)
                && uri
                    .authority()
                    .is_some_and(|authority| !authority.as_str().contains('@'))
        });
        let uri = uri.with_context(misuse)?;
        if args.request_timeout > MAX_TIMEOUT {
            bail!(Misuse("--request-timeout is at most 10m"));
        }
        let proxy = proxy_for(&uri)?;
        let has_tls = proxy
            .iter()
            .chain([&uri])
            .any(|uri| uri.scheme_str() == Some("https"));
        let mut http = Client::builder()
            .tls_backend_preconfigured(trust::config(args.receiver_cacert.as_deref(), has_tls)?)
            .redirect(redirect::Policy::none())
            .pool_idle_timeout(IDLE_TIMEOUT)
            // Only --request-timeout limits a request.
            .tcp_user_timeout(None)
            .user_agent(concat!("rkv/", env!("CARGO_PKG_VERSION")));
        if proxy.is_none() {
            http = http.no_proxy();
        }
        let headers = args.header_file.as_deref().map(headers::read).transpose()?;
        Ok(Self {
            http: http.build()?,
            url: args.url.parse().ok().with_context(misuse)?,
            through: proxy
                .map(|proxy| format!(" (through the proxy {proxy})"))
                .unwrap_or_default(),
            headers: headers.unwrap_or_default(),
            secret: args.secret_file.as_deref().map(read_secret).transpose()?,
            timeout: args.request_timeout,
            can_reject: false,
        })
    }

    /// Returns the start of the response's body if the receiver has accepted the message. An error never quotes the URL,
    /// which may contain a secret.
    pub(super) async fn deliver(&self, message: &Message) -> Result<Body, Undelivered> {
        let deadline = Instant::now() + self.timeout;
        let through = &self.through;
        let mut response = tokio::time::timeout_at(deadline, self.request(message).send())
            .await
            .map_err(|_| format!("no answer within {:?}{through}", self.timeout))?
            .map_err(|error| {
                let error = anyhow::Error::new(error.without_url());
                trust::explain(error.root_cause().to_string()) + through.as_str()
            })?;
        let (status, mut bytes) = (response.status(), Vec::new());
        let read = async {
            while let Some(chunk) = response.chunk().await.ok()? {
                bytes.extend_from_slice(&chunk);
                (bytes.len() <= MAX_REPLY_BYTES).then_some(())?;
            }
            Some(())
        };
        let is_whole = tokio::time::timeout_at(deadline, read).await == Ok(Some(()));
        if status.is_success() {
            return Ok(Body { bytes, is_whole });
        }
        #[allow(clippy::disallowed_methods, reason = "the relay is no state machine")]
        let wait = retry_after::wait(response.headers(), SystemTime::now());
        Err(Undelivered {
            error: describe(status, &bytes) + through.as_str(),
            after_ms: wait.and_then(|wait| retry_after::after_ms(wait, message.attempt)),
            pause: retry_after::pause(status, wait),
            is_rejected: self.can_reject && REJECTIONS.contains(&status),
        })
    }

    fn request(&self, message: &Message) -> RequestBuilder {
        let (body, seconds) = (
            message.data.get(),
            OffsetDateTime::now_utc().unix_timestamp(),
        );
        let mut request = self
            .http
            .post(self.url.clone())
            .header(header::CONTENT_TYPE, "application/json")
            .header("idempotency-key", &message.id)
            .header("rkv-attempt", message.attempt)
            .header("webhook-id", &message.id)
            .header("webhook-timestamp", seconds);
        if let Some(key) = &message.key {
            request = request.header(
                "rkv-key",
                utf8_percent_encode(key, NON_ALPHANUMERIC).to_string(),
            );
        }
        if let Some(secret) = &self.secret {
            request = request.header(
                "webhook-signature",
                signature(secret, &message.id, seconds, body),
            );
        }
        request.headers(self.headers.clone()).body(body.to_owned())
    }
}

/// The body of a response with a status of 2xx.
#[derive(Debug)]
pub(super) struct Body {
    bytes: Vec<u8>,
    /// False if the body is too large, or has not arrived completely.
    is_whole: bool,
}

impl Body {
    /// The body as a reply: null if it is empty, and a string if it is not JSON.
    pub(super) fn reply(&self) -> Result<Box<RawValue>, Undelivered> {
        if !self.is_whole {
            return Err(format!(
                "the reply is incomplete, or has more than {MAX_REPLY_BYTES} bytes"
            )
            .into());
        }
        let text = str::from_utf8(self.bytes.trim_ascii())
            .map_err(|_| "the reply is not UTF-8".to_owned())?;
        let json = RawValue::from_string(if text.is_empty() { "null" } else { text }.to_owned());
        Ok(json
            .or_else(|_| to_raw_value(text))
            .map_err(|error| error.to_string())?)
    }
}

fn describe(status: StatusCode, body: &[u8]) -> String {
    // The service may look for the reason of a rejection.
    let most = if REJECTIONS.contains(&status) {
        800
    } else {
        150
    };
    let text: String = String::from_utf8_lossy(body.trim_ascii())
        .chars()
        .take(most)
        .collect();
    let advice = match status {
        StatusCode::UNAUTHORIZED => " (--header-file sets the credentials)",
        StatusCode::PROXY_AUTHENTICATION_REQUIRED => " (put USER:PASSWORD@ into the proxy's URL)",
        _ => "",
    };
    if status.is_redirection() {
        format!("{status}: a relay follows no redirect, so correct its --url")
    } else if text.is_empty() {
        format!("{status}{advice}")
    } else {
        format!("{status}{advice}: {text}")
    }
}

/// The header `webhook-signature` of Standard Webhooks.
fn signature(secret: &hmac::Key, id: &str, seconds: i64, body: &str) -> String {
    let tag = hmac::sign(secret, format!("{id}.{seconds}.{body}").as_bytes());
    format!("v1,{}", BASE64_STANDARD.encode(tag))
}

fn is_http(uri: &Uri) -> bool {
    matches!(uri.scheme_str(), Some("http" | "https"))
}

fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// The proxy that reqwest finds in the environment, without its password. `None` if the receiver is to be reached directly.
fn proxy_for(receiver: &Uri) -> anyhow::Result<Option<Uri>> {
    // The matcher applies `*` to names, but not to addresses.
    let exempts_all = |name| env::var(name).is_ok_and(|hosts| hosts.trim() == "*");
    if exempts_all("NO_PROXY") || exempts_all("no_proxy") {
        return Ok(None);
    }
    let Some(intercept) = Matcher::from_env().intercept(receiver) else {
        return Ok(None);
    };
    let proxy = intercept.uri();
    if is_loopback(receiver) && !(is_loopback(proxy) && is_http(proxy)) {
        say(&format!(
            "the proxy {proxy} is not used, because the receiver is on this host"
        ));
        return Ok(None);
    }
    if !is_http(proxy) {
        bail!(
            "the proxy {proxy} is not an HTTP proxy: correct it, or add the receiver's host to NO_PROXY"
        );
    }
    say(&format!(
        "the requests go through the proxy {proxy}: to connect directly, add the receiver's host to NO_PROXY"
    ));
    Ok(Some(proxy.clone()))
}

fn read_secret(path: &Path) -> anyhow::Result<hmac::Key> {
    let text = read_text(path, REQUEST)?;
    parse_secret(&text).with_context(|| {
        format!(
            "{} does not have a secret of at least {MIN_SECRET_BYTES} bytes in base64: write one with \
             `echo whsec_$(head -c 32 /dev/urandom | base64)`",
            path.display()
        )
    })
}

fn parse_secret(text: &str) -> Option<hmac::Key> {
    let text = text.trim();
    let bytes = BASE64_STANDARD
        .decode(text.strip_prefix("whsec_").unwrap_or(text))
        .ok()?;
    (bytes.len() >= MIN_SECRET_BYTES).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_matches_the_hmac_computed_by_openssl() {
        // printf 'id.7.{}' | openssl dgst -sha256 -hmac 0123456789abcdef -binary | base64
        let secret = parse_secret("whsec_MDEyMzQ1Njc4OWFiY2RlZg==\r\n").unwrap();
        assert_eq!(
            signature(&secret, "id", 7, "{}"),
            "v1,jORZ8emPs46SDf3jtLBSr3eduJVaG6hCPb00m3V5k8Y="
        );
        assert!(
            parse_secret("whsec_MDEy").is_none()
                && parse_secret("not base64, but long enough").is_none()
        );
    }

    #[test]
    fn a_response_body_becomes_json_or_a_string_and_is_refused_if_truncated_or_binary() {
        let reply = |bytes: &[u8], is_whole| {
            Body {
                bytes: bytes.to_vec(),
                is_whole,
            }
            .reply()
            .ok()
            .map(|reply| reply.to_string())
        };
        for (body, expected) in [
            ("", "null"),
            (" {\"a\":1}\n", "{\"a\":1}"),
            ("O\"K", "\"O\\\"K\""),
        ] {
            assert_eq!(reply(body.as_bytes(), true).unwrap(), expected);
        }
        assert_eq!((reply(b"12", false), reply(b"\xff", true)), (None, None));
    }
}
