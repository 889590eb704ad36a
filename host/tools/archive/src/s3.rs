//! S3 and the servers that speak its protocol. The settings are the variables `AWS_*` that `object_store` reads.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use http_body_util::{BodyExt, Limited};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use reqwest::{Body, Client, redirect};
use tokio::sync::OnceCell;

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
        .with_http_connector(Connector)
        .build()
        .map_err(|error| error.to_string())?;
    let prefix = object_store::path::Path::parse(prefix).map_err(|error| error.to_string())?;
    Ok(Arc::new(PrefixStore::new(store, prefix)))
}

/// Puts the cause and the way out before the text of an error.
pub(crate) fn explained(error: &str) -> String {
    let known = ADVICE
        .iter()
        .find(|(signs, _)| signs.iter().any(|sign| error.contains(sign)));
    let advice = known.map_or("check AWS_ENDPOINT and the server", |(_, advice)| advice);
    let line: String = error.split_whitespace().collect::<Vec<_>>().join(" ");
    format!("{advice} ({line:.500})")
}

#[derive(Debug)]
struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allowed = options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .unwrap_or_default();
        Ok(HttpClient::new(Transport {
            allows_http: ["true", "1", "yes", "on"].contains(&&*allowed.to_ascii_lowercase()),
            client: OnceCell::new(),
        }))
    }
}

/// The connections to one service: S3, or the source of its credentials. Unlike the client of `object_store`, it limits the
/// time of a request by its size, and corrects listings.
#[derive(Debug)]
struct Transport {
    allows_http: bool,
    /// Made for the first request, whose URL decides on the proxy.
    client: OnceCell<Client>,
}

type AnyError = Box<dyn Error + Send + Sync>;

impl Transport {
    async fn client_for(&self, uri: &Uri) -> Result<&Client, AnyError> {
        let is_plain = uri.scheme_str() != Some("https");
        if is_plain && !self.allows_http {
            return Err("the endpoint has no TLS: use https, or set AWS_ALLOW_HTTP=true".into());
        }
        let build = async || {
            // This fails only if a provider is installed already.
            #[allow(deprecated, reason = "the workspace builds rustls with ring only")]
            let _ = rustls::crypto::ring::default_provider().install_default();
            let builder = Client::builder()
                .redirect(redirect::Policy::none())
                .pool_idle_timeout(IDLE_TIMEOUT)
                // A slow server may read nothing for longer than the default of 30 s.
                .tcp_user_timeout(None);
            let builder = if is_plain {
                // Plain endpoints are near, and a proxy must not see the credentials of an instance. The system needs no CAs.
                builder.no_proxy().tls_certs_only([])
            } else if is_loopback(uri) {
                builder.no_proxy()
            } else {
                builder
            };
            builder.build().map_err(|error| causes(&error).into())
        };
        self.client.get_or_try_init(build).await
    }
}

fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = self.client_for(request.uri()).await;
        let client =
            client.map_err(|error| HttpError::new_boxed(HttpErrorKind::InvalidRequest, error))?;
        let size = request.body().content_length() as u64;
        let is_listing = request
            .uri()
            .query()
            .is_some_and(|query| query.contains("list-type=2"));
        let send = async {
            let request = request.map(Body::wrap).try_into()?;
            client
                .execute(request)
                .await
                .map_err(reqwest::Error::without_url)
        };
        let response = within(size, send).await?;
        let size = response.content_length();
        let (head, body) = http::Response::from(response).into_parts();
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
        Ok(Err(error)) => causes(&*error.into()),
        Err(_) => format!("no answer within {limit:?}"),
    };
    Err(HttpError::new_boxed(HttpErrorKind::Request, text.into()))
}

fn causes(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |&cause| cause.source());
    Vec::from_iter(causes.map(ToString::to_string)).join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unrelated_keys_in_a_bucket_listing_are_replaced_by_a_placeholder() {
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
