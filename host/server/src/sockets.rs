//! The addresses on which a node serves HTTP, and its answers while it has no cluster yet.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use rkv_api::cluster::Health;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The most connections that a node without a cluster serves at once, and how long each may last.
const MAX_EARLY_CONNECTIONS: usize = 128;
const EARLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failed accept, which usually means that file descriptors ran out.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The listening sockets of a node.
#[derive(Debug, Default)]
pub struct Sockets {
    /// These serve all routes.
    pub clients: Vec<TcpListener>,
    /// These serve all routes, and never use TLS.
    pub plain: Vec<TcpListener>,
    /// Whether the address that clients are told belongs to `plain`.
    pub advertises_plain: bool,
    /// These serve only metrics and probes, without TLS and authentication.
    pub metrics: Vec<TcpListener>,
}

/// Where a connection has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entrance {
    Clients,
    Plain,
    Metrics,
    /// The Raft address, on which another node forwards requests.
    Relay,
}

impl Sockets {
    /// Accepts a connection on any socket. Cancel safe.
    pub(crate) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr, Entrance)> {
        let clients = self
            .clients
            .iter()
            .map(|socket| (socket, Entrance::Clients));
        let all = clients
            .chain(self.plain.iter().map(|socket| (socket, Entrance::Plain)))
            .chain(
                self.metrics
                    .iter()
                    .map(|socket| (socket, Entrance::Metrics)),
            );
        let count = self.clients.len() + self.plain.len() + self.metrics.len();
        poll_fn(|context| {
            // Begin anywhere, so that a busy socket cannot starve the others.
            for (socket, kind) in all
                .clone()
                .cycle()
                .skip(fastrand::usize(..=count))
                .take(count)
            {
                if let Poll::Ready(accepted) = socket.poll_accept(context) {
                    return Poll::Ready(accepted.map(|(stream, peer)| (stream, peer, kind)));
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Answers that the node is alive, and refuses every other request with the current `reason`. Otherwise an orchestrator
    /// would restart nodes that wait for each other. Never returns.
    pub async fn serve_while_waiting(&self, reason: &watch::Receiver<String>) -> Infallible {
        let answer = |request: Request<hyper::body::Incoming>| {
            let (status, text) = match request.uri().path() {
                "/livez" | "/livez/serializable_read" => (StatusCode::OK, "ok\n".to_owned()),
                "/health" => (
                    StatusCode::SERVICE_UNAVAILABLE,
                    serde_json::json!(Health::new(false, Some(reason.borrow().clone())))
                        .to_string(),
                ),
                _ => (
                    StatusCode::SERVICE_UNAVAILABLE,
                    format!(
                        "[-]cluster failed: {}\nreadyz check failed\n",
                        *reason.borrow()
                    ),
                ),
            };
            let mut response = Response::new(text);
            *response.status_mut() = status;
            std::future::ready(Ok::<_, Infallible>(response))
        };
        let connections = stream::repeat(()).then(|()| self.accept());
        let served =
            connections.for_each_concurrent(MAX_EARLY_CONNECTIONS, |accepted| async move {
                let Ok((stream, ..)) = accepted else {
                    return tokio::time::sleep(ACCEPT_PAUSE).await;
                };
                let connection = (http1::Builder::new().keep_alive(false))
                    .serve_connection(TokioIo::new(stream), service_fn(answer));
                // A client that fails or is slow concerns nobody else.
                let _ = tokio::time::timeout(EARLY_TIMEOUT, connection).await;
            });
        served.await;
        std::future::pending().await
    }
}
