//! Connections with or without TLS. A TLS connection fails as soon as the peer's certificate is no longer trusted.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsStream;
use tokio_util::either::Either;

use crate::authority::Contents;

/// A connection, with or without TLS.
pub type NetStream = Either<Box<Secured>, TcpStream>;

/// The connection's underlying socket.
pub fn socket(stream: &NetStream) -> &TcpStream {
    match stream {
        Either::Left(secured) => secured.stream.get_ref().0,
        Either::Right(stream) => stream,
    }
}

/// Decides which certificates are currently trusted. `None` trusts none.
pub(crate) type Verifier = Option<Arc<dyn ClientCertVerifier>>;

/// A connection with TLS.
pub struct Secured {
    stream: TlsStream<TcpStream>,
    /// The certificate of the other end.
    pub(crate) peer: Option<Contents>,
    /// The issuer of this node's certificate. Only set on peer connections.
    pub(crate) own_issuer: Vec<u8>,
    trust: Trust,
}

enum Trust {
    Unneeded,
    Until(Pin<Box<dyn Future<Output = ()> + Send + Sync>>),
    Ended,
}

impl Secured {
    /// A connection for a single request, whose peer stays trusted.
    pub(crate) fn brief(stream: TlsStream<TcpStream>) -> NetStream {
        Either::Left(Box::new(Self {
            stream,
            peer: None,
            own_issuer: Vec::new(),
            trust: Trust::Unneeded,
        }))
    }

    /// Subscribe to `verifiers` before reading the TLS configuration for the handshake, or a change in between is
    /// missed.
    pub(crate) fn new(stream: TlsStream<TcpStream>, verifiers: watch::Receiver<Verifier>) -> Self {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let peer = chain.first().map(|it| Contents::of(it).unwrap_or_default());
        let trust = match chain {
            [] => Trust::Unneeded,
            chain => Trust::Until(Box::pin(distrusted(chain.to_vec(), verifiers))),
        };
        Self {
            stream,
            peer,
            own_issuer: Vec::new(),
            trust,
        }
    }

    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if let Trust::Until(end) = &mut self.trust
            && end.as_mut().poll(context).is_ready()
        {
            self.trust = Trust::Ended;
        }
        self.expect_trust()
    }

    fn expect_trust(&self) -> io::Result<()> {
        match self.trust {
            Trust::Ended => Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the certificate of the other end is no longer trusted",
            )),
            Trust::Unneeded | Trust::Until(_) => Ok(()),
        }
    }
}

/// Waits until a verifier refuses the chain.
async fn distrusted(chain: Vec<CertificateDer<'static>>, mut verifiers: watch::Receiver<Verifier>) {
    while verifiers.changed().await.is_ok() {
        let verifier = verifiers.borrow_and_update().clone();
        let verified =
            verifier.map(|it| it.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()));
        if !matches!(verified, Some(Ok(_))) {
            return;
        }
    }
    std::future::pending().await
}

impl AsyncRead for Secured {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

// Only reads poll for the loss of trust. If writes did too, a writer in another task would replace the reader's waker.
impl AsyncWrite for Secured {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.expect_trust()?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.expect_trust()?;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl fmt::Debug for Secured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secured")
            .field("peer", &self.peer)
            .finish_non_exhaustive()
    }
}
