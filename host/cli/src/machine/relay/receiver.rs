//! Sends one message to the receiver.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ring::hmac;
use rkv_proxy::{Choice, Proxy, Route};
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};
use time::OffsetDateTime;
use tokio::time::Instant;

use super::outbox::say;
use super::{headers, retry_after, trust};
use crate::Misuse;
use crate::args::Relay;
use crate::common::input::{REQUEST, read_text};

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
#[derive(Debug)]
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
            after_ms: None,
            pause: None,
            is_rejected: false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Receiver {
    http: Client<HttpsConnector<Route>, Full<Bytes>>,
    url: Uri,
    proxy: Option<Proxy>,
    headers: HeaderMap,
    secret: Option<hmac::Key>,
    pub(super) timeout: Duration,
    /// Whether [`REJECTIONS`] end the attempts of a message.
    pub(super) can_reject: bool,
}

impl Receiver {
    pub(super) fn new(args: &Relay) -> anyhow::Result<Self> {
        let url = args.url.parse::<Uri>().ok();
        let is_plain = |it: &Uri| {
            it.authority()
                .is_some_and(|authority| !authority.as_str().contains('@'))
        };
        let url =
            url.filter(|url| matches!(url.scheme_str(), Some("http" | "https")) && is_plain(url));
        let url = url.context(Misuse(
            "--url begins with http:// or https://, and has no user or password",
        ))?;
        if args.request_timeout > MAX_TIMEOUT {
            bail!(Misuse("--request-timeout is at most 10m"));
        }
        let proxy = proxy_for(&url)?;
        let has_tls = [Some(&url), proxy.as_ref().map(Proxy::url)]
            .into_iter()
            .flatten()
            .any(|url| url.scheme_str() == Some("https"));
        let tls = trust::config(args.receiver_cacert.as_deref(), has_tls)?;
        let mut headers = match &args.header_file {
            Some(path) => headers::read(path)?,
            None => HeaderMap::new(),
        };
        // Within a tunnel, the receiver would get the proxy's password.
        if url.scheme_str() == Some("http")
            && let Some(credentials) = proxy.as_ref().and_then(Proxy::credentials)
        {
            headers.insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
        let connector = Route::connector(proxy.clone(), tls);
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT);
        Ok(Self {
            http: builder.build(connector),
            url,
            proxy,
            headers,
            secret: args.secret_file.as_deref().map(read_secret).transpose()?,
            timeout: args.request_timeout,
            can_reject: false,
        })
    }

    /// Returns the start of the response's body if the receiver has accepted the message. An error never quotes the URL,
    /// which may contain a secret.
    pub(super) async fn deliver(&self, message: &Message) -> Result<Body, Undelivered> {
        let deadline = Instant::now() + self.timeout;
        let through = || {
            self.proxy
                .as_ref()
                .map(|proxy| format!(" (through {proxy})"))
                .unwrap_or_default()
        };
        let late = |_| format!("no answer within {:?}{}", self.timeout, through());
        let request = self.request(message).map_err(|error| error.to_string())?;
        let response = tokio::time::timeout_at(deadline, self.http.request(request))
            .await
            .map_err(late)?;
        let (head, mut rest) = response
            .map_err(|error| {
                trust::explain(anyhow::Error::new(error).root_cause().to_string())
                    + through().as_str()
            })?
            .into_parts();
        let mut bytes = Vec::new();
        let read = async {
            while let Some(frame) = rest.frame().await {
                bytes.extend_from_slice(frame.ok()?.data_ref().map_or(&[][..], |it| it));
                (bytes.len() <= MAX_REPLY_BYTES).then_some(())?;
            }
            Some(())
        };
        let is_whole = tokio::time::timeout_at(deadline, read).await == Ok(Some(()));
        if head.status.is_success() {
            return Ok(Body { bytes, is_whole });
        }
        #[allow(clippy::disallowed_methods, reason = "the relay is no state machine")]
        let wait = retry_after::wait(&head.headers, SystemTime::now());
        Err(Undelivered {
            error: describe(head.status, &bytes) + through().as_str(),
            after_ms: wait.and_then(|wait| retry_after::after_ms(wait, message.attempt)),
            pause: retry_after::pause(head.status, wait),
            is_rejected: self.can_reject && REJECTIONS.contains(&head.status),
        })
    }

    fn request(&self, message: &Message) -> http::Result<Request<Full<Bytes>>> {
        let (body, seconds) = (
            message.data.get(),
            OffsetDateTime::now_utc().unix_timestamp(),
        );
        let mut request = Request::post(&self.url)
            .header(header::CONTENT_TYPE, "application/json")
            .header(
                header::USER_AGENT,
                concat!("rkv/", env!("CARGO_PKG_VERSION")),
            )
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
        let mut request = request.body(Full::<Bytes>::from(body.to_owned()))?;
        request.headers_mut().extend(self.headers.clone());
        Ok(request)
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
    match status.is_redirection() {
        true => format!("{status}: a relay follows no redirect, so correct its --url"),
        false if text.is_empty() => format!("{status}{advice}"),
        false => format!("{status}{advice}: {text}"),
    }
}

/// The header `webhook-signature` of Standard Webhooks.
fn signature(secret: &hmac::Key, id: &str, seconds: i64, body: &str) -> String {
    let tag = hmac::sign(secret, format!("{id}.{seconds}.{body}").as_bytes());
    format!("v1,{}", BASE64_STANDARD.encode(tag))
}

fn proxy_for(url: &Uri) -> anyhow::Result<Option<Proxy>> {
    match Proxy::choose(url, |name| std::env::var(name).ok())? {
        Choice::Direct => {}
        Choice::Local(variable) => say(&format!(
            "{variable} is not used, because the receiver is on this host"
        )),
        Choice::Through(proxy) => {
            say(&format!(
                "the requests go through {proxy}: to connect directly, add the receiver's host to NO_PROXY"
            ));
            return Ok(Some(proxy));
        }
    }
    Ok(None)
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
    let text = text.trim_start_matches('\u{feff}').trim();
    let bytes = BASE64_STANDARD
        .decode(text.strip_prefix("whsec_").unwrap_or(text))
        .ok()?;
    (bytes.len() >= MIN_SECRET_BYTES).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_that_of_openssl() {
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
    fn a_reply_is_json_or_text_and_never_a_part() {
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
