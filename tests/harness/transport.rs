//! Sends the requests of a [`Client`](crate::Client), with or without TLS.

use std::error::Error;
use std::time::Duration;

use hyper_util::client::legacy::Client as Pool;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use reqwest::{Body, RequestBuilder, Response};
use tokio::time::timeout;

use crate::answer::Answer;
use crate::credentials::{Connector, Credentials};

/// Timeout of a request. Longer than every timeout of the server, so that the server answers first.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Far below the time after which a node closes an idle connection, which would race with a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// A request without a response.
#[derive(Debug, thiserror::Error)]
#[error("{request}: no answer: {source}")]
pub struct Unreachable {
    /// Method and URL.
    request: String,
    /// Whether the connection failed, so that the node never saw the request. Otherwise the outcome
    /// is unknown.
    pub before_sending: bool,
    source: Box<dyn Error + Send + Sync>,
}

/// Lets a probe of [`crate::wait::until`] use `?` on a request.
impl From<Unreachable> for String {
    fn from(error: Unreachable) -> Self {
        error.to_string()
    }
}

impl Unreachable {
    fn new(
        request: &str,
        before_sending: bool,
        source: impl Error + Send + Sync + 'static,
    ) -> Self {
        Self {
            request: request.to_owned(),
            before_sending,
            source: Box::new(source),
        }
    }
}

/// How requests travel.
#[derive(Debug, Clone)]
pub(crate) enum Transport {
    Plain,
    /// Uses hyper, because reqwest's own TLS needs further crates. Connections are pooled: a
    /// handshake for each request would cost more than the request, and no request would ever be
    /// queued in the socket of a paused node.
    Tls(Box<Pool<Connector, Body>>),
}

impl Transport {
    pub(crate) fn tls(credentials: &Credentials) -> Self {
        let pool = Pool::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(credentials.connector("http/1.1"));
        Self::Tls(Box::new(pool))
    }

    pub(crate) fn scheme(&self) -> &'static str {
        match self {
            Self::Plain => "http",
            Self::Tls(_) => "https",
        }
    }

    /// Sends a request, and waits for the response headers. `request` describes it in messages.
    pub(crate) async fn open(
        &self,
        request: &str,
        sent: RequestBuilder,
    ) -> Result<Response, Unreachable> {
        let Self::Tls(pool) = self else {
            let response = sent.send().await;
            return response.map_err(|error| Unreachable::new(request, error.is_connect(), error));
        };
        let sent = sent.build().and_then(TryInto::try_into);
        let sent = sent.map_err(|error| Unreachable::new(request, true, error))?;
        match timeout(REQUEST_TIMEOUT, pool.request(sent)).await {
            Ok(Ok(response)) => Ok(response.map(Body::wrap).into()),
            Ok(Err(error)) => Err(Unreachable::new(request, error.is_connect(), error)),
            Err(elapsed) => Err(Unreachable::new(request, false, elapsed)),
        }
    }

    /// Sends a request, and reads the whole response.
    pub(crate) async fn answer(
        &self,
        request: String,
        sent: RequestBuilder,
    ) -> Result<Answer, Unreachable> {
        let response = self.open(&request, sent).await?;
        read(request, response).await
    }
}

/// Reads the body of a response.
pub(crate) async fn read(request: String, response: Response) -> Result<Answer, Unreachable> {
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let body = timeout(REQUEST_TIMEOUT, response.bytes()).await;
    let body = body.map_err(|elapsed| Unreachable::new(&request, false, elapsed))?;
    let body = body.map_err(|error| Unreachable::new(&request, false, error))?;
    Ok(Answer {
        request,
        status,
        headers,
        body,
    })
}
