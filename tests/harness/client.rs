//! An HTTP client of one node.

mod calls;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, redirect};

use crate::answer::Answer;
use crate::credentials::Credentials;
use crate::event_stream::EventStream;
use crate::names::Names;
use crate::transport::{REQUEST_TIMEOUT, Transport, Unreachable, read};

/// Connect timeout for hosts with a name. Nothing answers at the old address of a removed
/// container, and the system's own timeout is many seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout of an event stream. Longer than any test.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(600);

/// Redirects that are followed. More would mean that nodes redirect to each other.
const MAX_REDIRECTS: usize = 5;

/// Sends requests to one node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    http: reqwest::Client,
    transport: Transport,
    base: String,
    /// See [`Self::with_trials`].
    has_trials: bool,
}

/// The path of a key. Every byte that is not a letter or digit is percent-encoded.
pub fn key_path(key: &str) -> String {
    format!("/keys/{}", utf8_percent_encode(key, NON_ALPHANUMERIC))
}

/// Begins a client of reqwest that uses no proxy, and does not spend time on loading the system's CAs.
pub fn http_builder() -> reqwest::ClientBuilder {
    // reqwest needs a provider even without TLS. This fails only if one is installed already.
    #[allow(deprecated, reason = "the workspace builds rustls with ring only")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    reqwest::Client::builder().no_proxy().tls_certs_only([])
}

impl Client {
    /// A client of the node with this HTTP address.
    ///
    /// # Panics
    ///
    /// If the HTTP client cannot be created.
    pub fn new(address: SocketAddr) -> Self {
        Self::build(&address.to_string(), http_builder())
    }

    /// A client of the node at `host:port`. Host names, also those in redirects, are resolved by
    /// `names` only.
    ///
    /// # Panics
    ///
    /// If the HTTP client cannot be created.
    pub fn named(host_port: &str, names: Names) -> Self {
        let builder = http_builder()
            .dns_resolver(names)
            .connect_timeout(CONNECT_TIMEOUT);
        Self::build(host_port, builder)
    }

    fn build(host_port: &str, builder: reqwest::ClientBuilder) -> Self {
        let http = builder
            .redirect(redirect::Policy::none())
            .timeout(REQUEST_TIMEOUT)
            // No connection pool: a pooled connection breaks when its node is killed. Without a
            // pool, "no connection" means that nothing was sent.
            .pool_max_idle_per_host(0)
            .build()
            .expect("a client without TLS needs nothing that can be missing");
        Self {
            http,
            transport: Transport::Plain,
            base: format!("http://{host_port}"),
            has_trials: false,
        }
    }

    /// A client whose activations get the node's default trial. Other clients add `check=false` unless the path has
    /// `check=`, because most tests need a faulty module to become active, and a trial takes time.
    #[must_use]
    pub fn with_trials(&self) -> Self {
        Self {
            has_trials: true,
            ..self.clone()
        }
    }

    fn url(&self, path: &str) -> String {
        let skips_trial = !self.has_trials && path.contains("module=") && !path.contains("check=");
        format!(
            "{}{path}{}",
            self.base,
            if skips_trial { "&check=false" } else { "" }
        )
    }

    /// A client of another node with the same settings.
    pub fn at(&self, address: SocketAddr) -> Self {
        Self {
            http: self.http.clone(),
            transport: self.transport.clone(),
            base: format!("{}://{address}", self.transport.scheme()),
            has_trials: self.has_trials,
        }
    }

    /// A client of the same node that uses TLS, as the user with these credentials.
    #[must_use]
    pub fn with_credentials(&self, credentials: &Credentials) -> Self {
        Self {
            http: self.http.clone(),
            transport: Transport::tls(credentials),
            base: self.base.replacen("http://", "https://", 1),
            has_trials: self.has_trials,
        }
    }

    /// The URL without a path.
    #[must_use]
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Whether the node answers a health check such as `/readyz` with 200. For [`crate::wait::until`].
    ///
    /// # Errors
    ///
    /// The node's response, or the reason why there was none.
    pub async fn passes(&self, check_path: &str) -> Result<(), String> {
        let answer = self.try_send(Method::GET, check_path, "").await?;
        answer.has_status(200)
    }

    /// Sends one request without following redirects. `path` begins with a slash and may have a
    /// query.
    ///
    /// # Errors
    ///
    /// [`Unreachable`] if there was no response.
    pub async fn try_send(
        &self,
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<Answer, Unreachable> {
        self.exchange(method, self.url(path), body.into()).await
    }

    /// Like [`Self::try_send`], and follows redirects.
    ///
    /// # Errors
    ///
    /// [`Unreachable`] if one of the nodes sent no response.
    ///
    /// # Panics
    ///
    /// If a redirect has no target.
    pub async fn try_follow(
        &self,
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<Answer, Unreachable> {
        let body = body.into();
        let mut answer = self.try_send(method.clone(), path, body.clone()).await?;
        for _ in 0..MAX_REDIRECTS {
            if answer.status != 307 {
                break;
            }
            let target = answer.location().to_owned();
            answer = self.exchange(method.clone(), target, body.clone()).await?;
        }
        Ok(answer)
    }

    /// [`Self::try_send`] with additional headers.
    ///
    /// # Errors
    ///
    /// [`Unreachable`] if there was no response.
    pub async fn try_send_with(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<Answer, Unreachable> {
        let url = self.url(path);
        let request = format!("{method} {url} with {headers:?}");
        let mut sent = self.http.request(method, url).body(body.into());
        for (name, value) in headers {
            sent = sent.header(*name, *value);
        }
        self.transport.answer(request, sent).await
    }

    /// [`Self::try_send_with`] that expects a response.
    ///
    /// # Panics
    ///
    /// If there is no response.
    pub async fn send_with(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Answer {
        let answer = self.try_send_with(method, path, headers, body).await;
        answer.unwrap_or_else(|error| panic!("{error}"))
    }

    /// [`Self::try_send`] that expects a response.
    ///
    /// # Panics
    ///
    /// If there is no response.
    pub async fn send(&self, method: Method, path: &str, body: impl Into<Bytes>) -> Answer {
        self.try_send(method, path, body)
            .await
            .unwrap_or_else(|error| panic!("{error}"))
    }

    /// [`Self::try_follow`] that expects a response.
    ///
    /// # Panics
    ///
    /// If there is no response.
    pub async fn follow(&self, method: Method, path: &str, body: impl Into<Bytes>) -> Answer {
        self.try_follow(method, path, body)
            .await
            .unwrap_or_else(|error| panic!("{error}"))
    }

    /// `GET` without following redirects.
    pub async fn get(&self, path: &str) -> Answer {
        self.send(Method::GET, path, "").await
    }

    /// `POST` without following redirects.
    pub async fn post(&self, path: &str, body: impl Into<Bytes>) -> Answer {
        self.send(Method::POST, path, body).await
    }

    /// `DELETE` without following redirects.
    pub async fn delete(&self, path: &str) -> Answer {
        self.send(Method::DELETE, path, "").await
    }

    /// Opens an event stream, with the header `Last-Event-ID` if `last` is given.
    ///
    /// # Errors
    ///
    /// The answer, if its status is not 200.
    ///
    /// # Panics
    ///
    /// If the node does not answer.
    pub async fn listen(&self, path: &str, last: Option<&str>) -> Result<EventStream, Answer> {
        let last = last.map(|id| ("last-event-id", id));
        self.listen_with(path, last.as_slice()).await
    }

    /// [`Self::listen`] with these headers.
    ///
    /// # Errors
    ///
    /// The answer, if its status is not 200.
    ///
    /// # Panics
    ///
    /// If the node does not answer.
    pub async fn listen_with(
        &self,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<EventStream, Answer> {
        match self.open_stream(path, headers).await {
            Ok(opened) => opened,
            Err(error) => panic!("{error}"),
        }
    }

    /// [`Self::listen`] without `Last-Event-ID`, which panics unless the status is 200.
    pub async fn stream(&self, path: &str) -> EventStream {
        let opened = self.listen(path, None).await;
        opened.unwrap_or_else(|answer| panic!("{answer}"))
    }

    /// [`Self::listen`] for a node that may not answer.
    ///
    /// # Errors
    ///
    /// [`Unreachable`] if there was no response.
    pub async fn try_listen(
        &self,
        path: &str,
        last: Option<&str>,
    ) -> Result<Result<EventStream, Answer>, Unreachable> {
        let last = last.map(|id| ("last-event-id", id));
        self.open_stream(path, last.as_slice()).await
    }

    async fn open_stream(
        &self,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<Result<EventStream, Answer>, Unreachable> {
        let url = format!("{}{path}", self.base);
        let mut asked = self.http.get(&url);
        for (name, value) in headers {
            asked = asked.header(*name, *value);
        }
        self.stream_of(format!("GET {url}"), asked).await
    }

    /// Opens a live query. `path` is that of the query, without parameters.
    ///
    /// # Errors
    ///
    /// The answer, if its status is not 200.
    ///
    /// # Panics
    ///
    /// If the node does not answer.
    pub async fn watch_query(&self, path: &str, arguments: &str) -> Result<EventStream, Answer> {
        let url = format!("{}{path}?watch=true", self.base);
        let opened = self.stream_of(
            format!("POST {url}"),
            self.http.post(&url).body(arguments.to_owned()),
        );
        match opened.await {
            Ok(stream) => stream,
            Err(error) => panic!("{error}"),
        }
    }

    async fn stream_of(
        &self,
        request: String,
        asked: reqwest::RequestBuilder,
    ) -> Result<Result<EventStream, Answer>, Unreachable> {
        let response = self
            .transport
            .open(&request, asked.timeout(LISTEN_TIMEOUT))
            .await?;
        if response.status() == 200 {
            return Ok(Ok(EventStream::new(response)));
        }
        Ok(Err(read(request, response).await?))
    }

    async fn exchange(
        &self,
        method: Method,
        url: String,
        body: Bytes,
    ) -> Result<Answer, Unreachable> {
        let request = format!("{method} {url}");
        let sent = self.http.request(method, url).body(body);
        self.transport.answer(request, sent).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Loopback;

    #[test]
    fn a_key_is_encoded_as_one_path_segment() {
        assert_eq!(key_path("a/b ?é"), "/keys/a%2Fb%20%3F%C3%A9");
    }

    #[tokio::test]
    async fn a_failed_connection_counts_as_not_sent() {
        let unused = Loopback::random().free().expect("a port");
        let failed = Client::new(unused)
            .try_send(Method::GET, "/health", "")
            .await;
        assert!(failed.expect_err("nothing listens").before_sending);
    }
}
