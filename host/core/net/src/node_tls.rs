//! TLS between the nodes of a cluster, with certificates from the cluster's own authority.
//!
//! A certificate names the node and its cluster instead of a host, so it stays valid after an address change or behind
//! NAT.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use rkv_auth::Authorities;
use rkv_types::config::TlsProtocols;
use rkv_types::{ClusterId, NodeId};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{Acceptor, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use crate::authority::{Contents, Purpose, issue};
use crate::rules::{Guard, Party, Rules};
use crate::stream::NetStream;
use crate::tls::{JoinTls, mutual_configs, provider, starts_handshake};

/// This node's current TLS configuration for peer connections, if the cluster has an authority.
#[derive(Debug, Default)]
pub struct NodeTls {
    present: RwLock<Option<Arc<Present>>>,
    rules: watch::Sender<Rules>,
    protocols: TlsProtocols,
    join: Option<Arc<JoinTls>>,
}

#[derive(Debug)]
struct Present {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    is_required: bool,
    /// The name of the signing authority.
    issuer: Vec<u8>,
}

/// How the peer of a connection has authenticated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proof {
    /// The names in its certificate.
    Names(Vec<String>),
    /// It may join the cluster, but has not proved to be a member: see [`JoinTls`].
    Joiner,
    /// It presented no certificate, and none is required.
    Unneeded,
    /// It presented no certificate, although one is required.
    Missing,
}

impl Proof {
    /// Whether the peer may claim to be `node` of `cluster`.
    pub fn allows(&self, node: NodeId, cluster: ClusterId) -> bool {
        match self {
            Self::Names(names) => names.contains(&name_of(node, cluster)),
            Self::Unneeded => true,
            Self::Joiner | Self::Missing => false,
        }
    }
}

/// The name of a node in its certificate.
fn name_of(node: NodeId, cluster: ClusterId) -> String {
    format!("{node}.{cluster}{DOMAIN}")
}

const DOMAIN: &str = ".rkv.internal";

/// The inverse of [`name_of`].
fn parts_of(name: &str) -> Option<(NodeId, ClusterId)> {
    let (node, cluster) = name.strip_suffix(DOMAIN)?.split_once('.')?;
    Some((node.parse().ok()?, cluster.parse().ok()?))
}

impl NodeTls {
    /// A node that has no certificate of its cluster yet. With `join`, it authenticates joining nodes.
    pub fn new(join: Option<Arc<JoinTls>>, protocols: TlsProtocols) -> Self {
        Self {
            join,
            protocols,
            ..Self::default()
        }
    }

    /// The TLS configuration for joins, if the node has one.
    pub fn join(&self) -> Option<&JoinTls> {
        self.join.as_deref()
    }

    /// Periodically reloads the files for joins, if the node has any.
    pub async fn follow_join_files(&self) -> Infallible {
        match &self.join {
            Some(join) => Arc::clone(join).follow().await,
            None => std::future::pending().await,
        }
    }

    /// Issues a new certificate for this node, and closes the connections that `authorities` do not allow.
    ///
    /// # Errors
    /// If the authority cannot be parsed.
    pub fn renew(
        &self,
        authorities: &Authorities,
        (node, cluster): (NodeId, ClusterId),
    ) -> io::Result<()> {
        let names = [name_of(node, cluster)];
        let issued = issue(&authorities.nodes, Purpose::Node, &names[0], &names);
        let (chain, key) = issued.map_err(io::Error::other)?.into_der();
        let mut roots = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(authorities.node_roots().as_bytes()) {
            let added = roots.add(root.map_err(io::Error::other)?);
            added.map_err(io::Error::other)?;
        }
        let issuer = Contents::of(&chain[0]).unwrap_or_default().issuer;
        let roots = Arc::new(roots);
        let provider = provider(&self.protocols);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider);
        let verifier = verifier.build().map_err(io::Error::other)?;
        let configs = mutual_configs((chain, key), roots, Arc::clone(&verifier), &self.protocols);
        let (server, client) = configs.map_err(io::Error::other)?;
        *self.present.write() = Some(Arc::new(Present {
            server: Arc::new(server),
            client: Arc::new(client),
            is_required: authorities.are_required,
            issuer,
        }));
        self.rules.send_modify(|rules| {
            rules.verifier = Some(verifier);
            rules.needs_certificate = authorities.are_required;
        });
        Ok(())
    }

    /// Closes the connections with these former members.
    pub fn shut_out(&self, removed: BTreeSet<NodeId>) {
        if self.rules.borrow().removed != removed {
            self.rules.send_modify(|rules| rules.removed = removed);
        }
    }

    /// Makes a connection with `node` fail as soon as that node is removed, its certificate is no longer trusted, or it
    /// lacks a certificate of the cluster that has become required.
    pub fn guard(&self, stream: &mut NetStream, node: NodeId) {
        let chain = match stream.own_issuer {
            Some(_) => stream.chain().to_vec(),
            None => Vec::new(),
        };
        let mut rules = self.rules.subscribe();
        // The rules may have changed since the handshake.
        rules.mark_changed();
        let node = Some(node);
        stream.guard = Some(Guard::new(Party { chain, node }, rules));
        stream.is_downgraded = self.join.is_some() && !stream.has_tls();
    }

    fn present(&self) -> Option<Arc<Present>> {
        self.present.read().clone()
    }

    /// Whether this node has a certificate.
    pub fn is_ready(&self) -> bool {
        self.present.read().is_some()
    }

    /// Whether connections without TLS are refused.
    pub fn is_required(&self) -> bool {
        self.present
            .read()
            .as_ref()
            .is_some_and(|present| present.is_required)
    }

    /// Whether the next change of the authorities may close this connection, because it does not have two certificates
    /// from the signing authority.
    pub fn is_outdated(&self, stream: &NetStream) -> bool {
        self.present.read().as_ref().is_some_and(|present| {
            let issuer = Some(&present.issuer);
            stream.own_issuer.as_ref() != issuer || stream.peer().map(|peer| &peer.issuer) != issuer
        })
    }

    /// Performs the client side of the handshake with `node`.
    ///
    /// # Errors
    /// If the peer is a different node, or either side has no certificate.
    pub async fn connect(
        &self,
        stream: TcpStream,
        node: NodeId,
        cluster: ClusterId,
    ) -> io::Result<NetStream> {
        let present = self
            .present()
            .ok_or_else(|| io::Error::other("this node has no certificate"))?;
        let name = ServerName::try_from(name_of(node, cluster)).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(&present.client));
        let stream = connector.connect(name, stream).await?;
        let mut stream = NetStream::secured(stream.into());
        stream.own_issuer = Some(present.issuer.clone());
        Ok(stream)
    }

    /// Performs the server side of the handshake, if the peer starts one, and returns how the peer authenticated.
    ///
    /// `asked_for` is first called with the node and cluster that the peer wants to reach. That claim is
    /// unauthenticated.
    ///
    /// # Errors
    /// If the peer has no certificate of this cluster, or aborts the handshake.
    pub async fn accept(
        &self,
        stream: TcpStream,
        asked_for: impl FnOnce(NodeId, ClusterId),
    ) -> io::Result<(NetStream, Proof)> {
        let present = self.present();
        if !starts_handshake(&stream).await? {
            let proof = if present.is_some_and(|present| present.is_required) {
                Proof::Missing
            } else {
                Proof::Unneeded
            };
            return Ok((NetStream::plain(stream), proof));
        }
        let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let is_join = (begun.client_hello().alpn())
            .is_some_and(|mut protocols| protocols.any(|protocol| protocol == JoinTls::PROTOCOL));
        if is_join {
            let reason =
                "a node wants to join with a secret or a certificate, and this one has neither";
            let join = self.join().ok_or_else(|| io::Error::other(reason))?;
            let stream = begun.into_stream(join.server()).await?;
            let stream = NetStream::secured(stream.into());
            join.expect_allowed(&stream)?;
            return Ok((stream, Proof::Joiner));
        }
        if let Some((node, cluster)) = begun.client_hello().server_name().and_then(parts_of) {
            asked_for(node, cluster);
        }
        let present = present
            .ok_or_else(|| io::Error::other("a node wants TLS, and this one has no certificate"))?;
        let stream = begun.into_stream(Arc::clone(&present.server)).await?;
        let mut stream = NetStream::secured(stream.into());
        stream.own_issuer = Some(present.issuer.clone());
        let names = stream.peer().cloned().unwrap_or_default().hosts;
        Ok((stream, Proof::Names(names)))
    }
}

#[cfg(test)]
mod tests;
