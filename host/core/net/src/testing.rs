//! Helpers for the tests of this crate.

use std::path::PathBuf;

use rkv_types::config::{ClientTls, TlsClients, TlsFiles, TlsProtocols};
use tokio::net::{TcpListener, TcpStream};

use crate::tls::{Certificate, TlsError};

/// The dialling and the accepting end of a connection.
pub(crate) async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialled = TcpStream::connect(listener.local_addr().unwrap());
    let (dialled, accepted) = tokio::join!(dialled, listener.accept());
    (dialled.unwrap(), accepted.unwrap().0)
}

pub(crate) fn open(files: &TlsFiles, client_ca: Option<PathBuf>) -> Result<Certificate, TlsError> {
    let settings = ClientTls {
        files: Some(files.clone()),
        client_ca,
        clients: TlsClients::Required,
        is_self_signed: false,
        protocols: TlsProtocols::default(),
    };
    Certificate::open(settings, Vec::new())
}
