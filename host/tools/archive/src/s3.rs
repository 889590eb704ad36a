//! S3 and the servers that speak its protocol. The settings are the variables `AWS_*` that `object_store` reads.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use parking_lot::Mutex;
use rkv_proxy::{Choice, Connector, Proxy, Route};
use rustls::{ClientConfig, RootCertStore};

use crate::Name;
use crate::object::MAX_BYTES;

/// A request may take this long, and a further second for each [`SLOWEST_BYTES_PER_SECOND`] of its body or of its response.
const TIMEOUT: Duration = Duration::from_secs(10);
const SLOWEST_BYTES_PER_SECOND: u64 = 32 << 10;

/// S3 closes a connection that is idle for about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The errors of S3 that a user can mend, with the way out.
const ADVICE: [(&[&str], &str); 4] = [
    (
        &[
            "InvalidAccessKeyId",
            "SignatureDoesNotMatch",
            "ExpiredToken",
            "InvalidToken",
            "AccessDenied",
            "403 Forbidden",
        ],
        "S3 has refused the credentials. Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and their rights for the bucket",
    ),
    (
        &["NoSuchBucket"],
        "there is no such bucket. Create it, or correct its name",
    ),
    (
        &["redirect", "AuthorizationHeaderMalformed"],
        "the bucket is in another region. Set AWS_REGION",
    ),
    (
        &["/latest/api/token"],
        "there are no credentials. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    ),
];

/// `path` is the bucket, and the prefix after a slash.
pub(crate) fn open(path: &str) -> Result<Arc<dyn ObjectStore>, String> {
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() {
        return Err("name a bucket: s3://BUCKET/PREFIX".to_owned());
    }
    // The archiver repeats its own steps, and a person should not wait minutes for an error.
    let retry = RetryConfig {
        max_retries: 3,
        // Also after an attempt that has used up its whole time.
        retry_timeout: Duration::from_hours(1),
        ..RetryConfig::default()
    };
    let builder = AmazonS3Builder::from_env()
        .with_bucket_name(bucket)
        .with_retry(retry)
        // A bucket with Object Lock demands a checksum, and some servers lack `DeleteObjects`.
        .with_checksum_algorithm(Checksum::SHA256)
        .with_disable_bulk_delete(true);
    let store = builder
        .with_http_connector(Hyper)
        .build()
        .map_err(|error| error.to_string())?;
    let prefix = object_store::path::Path::parse(prefix).map_err(|error| error.to_string())?;
    Ok(Arc::new(PrefixStore::new(store, prefix)))
}

/// Puts the cause and the way out before the text of an error.
pub(crate) fn explained(error: &str) -> String {
    let known = ADVICE
        .iter()
        .find(|it| it.0.iter().any(|sign| error.contains(sign)));
    let advice = known.map_or("check AWS_ENDPOINT and the server", |it| it.1);
    let line: String = error.split_whitespace().collect::<Vec<_>>().join(" ");
    format!("{advice} ({line:.500})")
}

#[derive(Debug)]
struct Hyper;

impl HttpConnector for Hyper {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allowed = options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .unwrap_or_default();
        Ok(HttpClient::new(Transport {
            allows_http: ["true", "1", "yes", "on"].contains(&&*allowed.to_ascii_lowercase()),
            client: Mutex::default(),
        }))
    }
}

/// The connections to one service: S3, or the source of its credentials.
#[derive(Debug)]
struct Transport {
    allows_http: bool,
    /// Made for the first request, whose URL decides on the proxy.
    client: Mutex<Option<Client<Connector, HttpRequestBody>>>,
}

type AnyError = Box<dyn Error + Send + Sync>;

impl Transport {
    fn client_for(
        &self,
        request: &HttpRequest,
    ) -> Result<Client<Connector, HttpRequestBody>, AnyError> {
        let is_plain = request.uri().scheme_str() != Some("https");
        if is_plain && !self.allows_http {
            return Err("the endpoint has no TLS: use https, or set AWS_ALLOW_HTTP=true".into());
        }
        let mut known = self.client.lock();
        if let Some(client) = &*known {
            return Ok(client.clone());
        }
        // Plain endpoints are near, and a proxy must not see the credentials of an instance.
        let proxy = match Proxy::choose(request.uri(), |name| {
            std::env::var(name).ok().filter(|_| !is_plain)
        })? {
            Choice::Through(proxy) => Some(proxy),
            Choice::Direct | Choice::Local(_) => None,
        };
        let mut roots = RootCertStore::empty();
        if !is_plain {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        #[allow(deprecated, reason = "the workspace builds rustls with ring only")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let connector = Route::connector(
            proxy,
            tls.with_root_certificates(roots).with_no_client_auth(),
        );
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT);
        Ok(known.insert(builder.build(connector)).clone())
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = self.client_for(&request);
        let client =
            client.map_err(|error| HttpError::new_boxed(HttpErrorKind::InvalidRequest, error))?;
        let size = request.body().content_length() as u64;
        let is_listing = request
            .uri()
            .query()
            .is_some_and(|query| query.contains("list-type=2"));
        let (head, body) = within(size, client.request(request)).await?.into_parts();
        let size = head
            .headers
            .get("content-length")
            .and_then(|header| header.to_str().ok()?.parse().ok());
        let body = Limited::new(body, 2 * MAX_BYTES as usize).collect();
        let mut body = within(size.unwrap_or(1 << 20), body).await?.to_bytes();
        if is_listing && head.status.is_success() {
            body = without_foreign_keys(&String::from_utf8_lossy(&body)).into();
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// Renames the objects of other programs in a listing. `object_store` refuses the whole listing for a key such as `a//b`.
fn without_foreign_keys(xml: &str) -> String {
    let is_own = |key: &str| {
        let start = key.rmatch_indices('/').nth(2).map_or(0, |(at, _)| at + 1);
        Name::parse(&key[start..]).is_some() && object_store::path::Path::parse(key).is_ok()
    };
    let rename = |piece: &str| match piece.split_once("</Key>") {
        Some((key, rest)) if !is_own(key) => format!("foreign</Key>{rest}"),
        _ => piece.to_owned(),
    };
    xml.split_inclusive("<Key>").map(rename).collect()
}

/// Gives `work` the time for so many bytes. All requests of an archive can be repeated.
async fn within<T, E: Into<AnyError>>(
    bytes: u64,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, HttpError> {
    let limit = TIMEOUT + Duration::from_secs(bytes.min(MAX_BYTES) / SLOWEST_BYTES_PER_SECOND);
    let text = match tokio::time::timeout(limit, work).await {
        Ok(Ok(done)) => return Ok(done),
        Ok(Err(error)) => {
            let error: AnyError = error.into();
            let first: &(dyn Error + 'static) = &*error;
            let causes = std::iter::successors(Some(first), |&it| it.source());
            causes
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(": ")
        }
        Err(_) => format!("no answer within {limit:?}"),
    };
    Err(HttpError::new_boxed(HttpErrorKind::Request, text.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_keeps_only_the_keys_of_the_archive() {
        let own =
            "rkv/000000000000000a-0000000000000000000000000000000b/gap/00000000000000000000-7";
        let listing = |keys: [&str; 3]| keys.map(|key| format!("<Key>{key}</Key>")).concat();
        let nested = format!("rkv//{own}");
        assert_eq!(
            without_foreign_keys(&listing(["rkv/a//b", own, &nested])),
            listing(["foreign", own, "foreign"])
        );
    }
}
