//! Accepts and limits HTTP connections, and drains requests in flight at shutdown.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Version, header};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use rkv_switch::Switches;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tower::Service;

use crate::access::Access;
use crate::authority_header;
use crate::etcd::Etcd;
use crate::gathered_writes::Gathered;
use crate::http;
use crate::parts::Parts;
use crate::request::{Headers, Monitoring, Relayed, tls};
use crate::settings::Settings;
use crate::sockets::{ACCEPT_PAUSE, Entrance, Sockets};
use rkv_metrics::HttpMetrics;
use rkv_net::limiter::{ConnectionLimiter, Slot};
use rkv_net::stream::{NetStream, socket};
use rkv_net::tls::Certificate;

/// The maximum size of a request's head. It fits a percent-encoded key of 4 KiB and a value in the query.
const MAX_HEAD_BYTES: u32 = 64 << 10;

/// The maximum number of concurrent streams on an HTTP/2 connection. etcd has no limit, and some clients use one
/// connection for all their watches and locks. The resources of each call are limited elsewhere.
const MAX_STREAMS: u32 = 65_536;

/// The HTTP/2 flow-control window of a connection. h2 counts each small unread message as 256 bytes, and closes the
/// connection when they fill half the window. This size lets 8,000 calls start at once.
const CONNECTION_WINDOW: u32 = 4 << 20;

/// The maximum number of streams that a client may reset before the server accepts them. Many calls can time out
/// together.
const MAX_PENDING_RESETS: usize = 4_096;

/// Serves HTTP/1.1 and HTTP/2 on each address.
#[derive(Debug)]
pub struct Server {
    router: Router,
    access: Arc<Access>,
    /// `None` to serve without TLS.
    certificate: Option<Arc<Certificate>>,
    metrics: HttpMetrics,
    max_connections: usize,
    head_timeout: Duration,
    body_timeout: Duration,
    stop: CancellationToken,
    stop_streams: CancellationToken,
}

impl Server {
    /// The HTTP interface of `consensus`.
    pub fn new(switches: &Switches, settings: Settings) -> Self {
        let consensus = Arc::clone(&switches.consensus);
        let stop = CancellationToken::new();
        let stop_streams = stop.child_token();
        let metrics = HttpMetrics::default();
        let limits = &settings.limits;
        let (head_timeout, body_timeout) = (limits.head_timeout, limits.body_timeout);
        let max_connections = settings.max_connections;
        let certificate = settings.certificate.clone();
        let parts = Parts::start(switches, &settings, stop_streams.clone());
        let access = Arc::clone(&parts.access);
        let etcd = Etcd::new(
            parts.clone(),
            settings.limits.clone(),
            Arc::clone(&metrics.grpc),
        );
        Self {
            access,
            router: http::router(consensus, parts, settings, metrics.clone(), etcd.routes()),
            certificate,
            metrics,
            max_connections,
            head_timeout,
            body_timeout,
            stop,
            stop_streams,
        }
    }

    /// Ends [`Server::serve`] when cancelled.
    pub fn stop(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Cancelling this token ends watches and event streams, and refuses new ones. Stopping the server cancels it too,
    /// because these streams never end by themselves.
    pub fn stop_streams(&self) -> CancellationToken {
        self.stop_streams.clone()
    }

    /// Serves connections until stopped, then waits up to `drain` for requests in flight. `relayed` delivers the
    /// connections on which other nodes forward requests.
    pub async fn serve(
        self,
        sockets: Sockets,
        mut relayed: mpsc::Receiver<NetStream>,
        drain: Duration,
    ) {
        let limiter = ConnectionLimiter::new(self.max_connections);
        let builder = Arc::new(self.builder());
        let connections = GracefulShutdown::new();
        loop {
            let accepted = tokio::select! {
                () = self.stop.cancelled() => break,
                accepted = sockets.accept() => {
                    accepted.map(|(stream, peer, entrance)| (NetStream::plain(stream), peer, entrance))
                }
                Some(stream) = relayed.recv() => {
                    socket(&stream).peer_addr().map(|peer| (stream, peer, Entrance::Relay))
                }
            };
            let (stream, peer, entrance) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            if let Err(error) = self.set_options(socket(&stream)) {
                tracing::debug!(%error, "cannot set the options of an HTTP connection");
                continue;
            }
            let slot = tokio::select! {
                () = self.stop.cancelled() => break,
                slot = limiter.admit(peer.ip()) => slot,
            };
            let Some(slot) = slot else {
                tracing::debug!(%peer, "refused an HTTP connection: too many from this address");
                continue;
            };
            let connection = self.serve_connection(
                Arc::clone(&builder),
                stream,
                (entrance, sockets.advertises_plain),
                slot,
                connections.watcher(),
                peer,
            );
            #[allow(clippy::disallowed_methods, reason = "the graceful shutdown owns them")]
            tokio::spawn(connection);
        }
        drop(sockets);
        if tokio::time::timeout(drain, connections.shutdown())
            .await
            .is_err()
        {
            tracing::warn!(?drain, "requests were still in flight at the end");
        }
    }

    fn builder(&self) -> auto::Builder<TokioExecutor> {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(self.head_timeout)
            .max_buf_size(MAX_HEAD_BYTES as usize)
            // Sends the head and the body of a short answer in one packet.
            .writev(false);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_header_list_size(MAX_HEAD_BYTES)
            .max_concurrent_streams(MAX_STREAMS)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_pending_accept_reset_streams(MAX_PENDING_RESETS)
            .keep_alive_interval(self.head_timeout)
            .keep_alive_timeout(self.head_timeout);
        builder
    }

    fn set_options(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        // Closes the connection of a client that stops reading, since its responses stay in memory.
        SockRef::from(stream).set_tcp_user_timeout(Some(self.body_timeout))
    }

    /// Serves one connection, until `watcher` ends it.
    fn serve_connection(
        &self,
        builder: Arc<auto::Builder<TokioExecutor>>,
        stream: NetStream,
        (entrance, advertises_plain): (Entrance, bool),
        slot: Slot,
        watcher: Watcher,
        peer: SocketAddr,
    ) -> impl Future<Output = ()> + Send + use<> {
        let open = self.metrics.connect();
        let slot = Arc::new(slot);
        let router = self.router.clone();
        let certificate = self.certificate.clone();
        let relayed = (entrance == Entrance::Relay).then_some(Relayed);
        let monitoring = (entrance == Entrance::Metrics).then_some(Monitoring);
        let (stop, access) = (self.stop.clone(), Arc::clone(&self.access));
        let head_timeout = self.head_timeout;
        let established = Arc::clone(&slot);
        let connection = async move {
            let (stream, tls, user) = match (certificate, entrance) {
                (Some(certificate), Entrance::Clients) => {
                    let stream = stream.into_socket();
                    let accepted = tokio::select! {
                        () = stop.cancelled() => return Ok(()),
                        accepted = tls::accept(stream, &certificate, access.expects_node(), advertises_plain) => accepted?,
                    };
                    (accepted.stream, Some(accepted.tls), accepted.user)
                }
                (Some(certificate), Entrance::Plain) => (
                    stream,
                    Some(tls::exempt(&certificate, advertises_plain)),
                    None,
                ),
                _ => (stream, None, None),
            };
            let stream = Gathered::new(stream);
            let reader = authority_header::Reader::new(stream.clone());
            let io = TokioIo::new(tokio::io::join(reader, stream.clone()));
            let gathered = stream.clone();
            let service = service_fn(move |mut request: Request<Incoming>| {
                established.establish();
                if request.version() == Version::HTTP_2 {
                    gathered.begin();
                }
                if let Some(relayed) = relayed {
                    request.extensions_mut().insert(relayed);
                }
                if let Some(monitoring) = monitoring {
                    request.extensions_mut().insert(monitoring);
                }
                if let Some(tls) = tls {
                    request.extensions_mut().insert(tls);
                }
                request.extensions_mut().insert(peer);
                // A WebSocket outlives this task, and keeps the slot.
                if request.headers().has(&header::UPGRADE) {
                    request.extensions_mut().insert(Arc::clone(&established));
                }
                if let Some(user) = &user {
                    request.extensions_mut().insert(user.clone());
                }
                // A router is always ready.
                router.clone().call(request)
            });
            let connection = builder.serve_connection_with_upgrades(io, service);
            stream.serve(watcher.watch(connection.into_owned())).await?
        };
        // Boxed, because tokio would copy this large future several times.
        let connection = Box::pin(connection);
        async move {
            tokio::select! {
                biased;
                served = connection => if let Err(error) = served {
                    tracing::debug!(%error, "an HTTP connection broke");
                },
                reason = unused(&slot, head_timeout) => tracing::debug!("{reason}"),
            }
            drop((open, slot));
        }
    }
}

/// Completes with the reason if a connection must be closed before its first request. hyper's own timeout only starts after
/// the first bytes, which determine the HTTP version.
async fn unused(slot: &Slot, timeout: Duration) -> &'static str {
    let mut evicted = pin!(tokio::time::timeout(timeout, slot.evicted()));
    // The task of a connection runs several times for each request, and need not poll the two any more.
    let evicted = poll_fn(|context| {
        if slot.is_pending() {
            evicted.as_mut().poll(context)
        } else {
            Poll::Pending
        }
    });
    match evicted.await {
        Ok(()) => "closed a pending HTTP connection to make room for another",
        Err(_) => "no request came on an HTTP connection",
    }
}
