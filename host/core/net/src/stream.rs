//! Connections with or without TLS. A connection with a guard fails as soon as the rules no longer allow it.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tokio_util::either::Either;

use crate::authority::Contents;
use crate::rules::Guard;

/// A connection, with or without TLS.
pub struct NetStream {
    transport: Either<Box<TlsStream<TcpStream>>, TcpStream>,
    peer: Option<Box<Contents>>,
    /// The issuer of this node's certificate. Only set between nodes that use the certificates of their cluster.
    pub(crate) own_issuer: Option<Vec<u8>>,
    pub(crate) guard: Option<Box<Guard>>,
    pub(crate) is_downgraded: bool,
}

/// The connection's underlying socket.
pub fn socket(stream: &NetStream) -> &TcpStream {
    match &stream.transport {
        Either::Left(stream) => stream.get_ref().0,
        Either::Right(stream) => stream,
    }
}

impl NetStream {
    /// A connection without TLS.
    pub fn plain(stream: TcpStream) -> Self {
        Self {
            transport: Either::Right(stream),
            peer: None,
            own_issuer: None,
            guard: None,
            is_downgraded: false,
        }
    }

    pub(crate) fn secured(stream: TlsStream<TcpStream>) -> Self {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let peer = chain.first().map(|it| Contents::of(it).unwrap_or_default());
        Self {
            transport: Either::Left(Box::new(stream)),
            peer: peer.map(Box::new),
            own_issuer: None,
            guard: None,
            is_downgraded: false,
        }
    }

    /// Returns the socket of a connection that has not been used yet, for a handshake.
    pub fn into_socket(self) -> TcpStream {
        match self.transport {
            Either::Left(stream) => match *stream {
                TlsStream::Client(stream) => stream.into_inner().0,
                TlsStream::Server(stream) => stream.into_inner().0,
            },
            Either::Right(stream) => stream,
        }
    }

    /// Whether the connection uses TLS.
    pub fn has_tls(&self) -> bool {
        matches!(self.transport, Either::Left(_))
    }

    /// Whether this guarded connection with another node lacks TLS, although this node has a proof for joins.
    pub fn is_downgraded(&self) -> bool {
        self.is_downgraded
    }

    /// The certificates that the other end has presented, its own first.
    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        match &self.transport {
            Either::Left(stream) => stream.get_ref().1.peer_certificates().unwrap_or_default(),
            Either::Right(_) => &[],
        }
    }

    /// The certificate of the other end.
    pub(crate) fn peer(&self) -> Option<&Contents> {
        self.peer.as_deref()
    }

    fn check(&mut self) -> io::Result<()> {
        self.guard.as_mut().map_or(Ok(()), |guard| guard.check())
    }
}

impl AsyncRead for NetStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(guard) = &mut self.guard {
            guard.check_and_wake(context)?;
        }
        Pin::new(&mut self.transport).poll_read(context, buffer)
    }
}

// Only a reader is woken by new rules. Otherwise a writer in another task would replace the reader's waker.
impl AsyncWrite for NetStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.transport).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.transport).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(context)
    }
}

impl fmt::Debug for NetStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetStream")
            .field("has_tls", &self.has_tls())
            .finish_non_exhaustive()
    }
}
