//! TLS between the nodes of a cluster, with certificates from the cluster's own authority.
//!
//! A certificate names the node and its cluster instead of a host, so it stays valid after an address change or behind
//! NAT.

use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use rkv_auth::Authorities;
use rkv_types::{ClusterId, NodeId};
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};
use tokio_util::either::Either;

use crate::authority::{Contents, Purpose, issue};
use crate::stream::{NetStream, Secured, Verifier};
use crate::tls::{JoinTls, provider, starts_handshake};

/// This node's current TLS configuration for peer connections, if the cluster has an authority.
#[derive(Debug, Default)]
pub struct NodeTls {
    present: RwLock<Option<Arc<Present>>>,
    verifiers: watch::Sender<Verifier>,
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

/// The configurations for both ends of connections on which both sides present a certificate.
pub(crate) fn mutual_configs(
    (chain, key): (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>),
    roots: Arc<RootCertStore>,
    verifier: Arc<dyn ClientCertVerifier>,
) -> Result<(ServerConfig, ClientConfig), rustls::Error> {
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain.clone(), key.clone_key())?;
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    // Disable resumption: a resumed session would skip the certificate check.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    client.resumption = Resumption::disabled();
    Ok((server, client))
}

impl NodeTls {
    /// A node that has no certificate of its cluster yet. With `join`, it authenticates joining nodes.
    pub fn new(join: Option<Arc<JoinTls>>) -> Self {
        Self {
            join,
            ..Self::default()
        }
    }

    /// The TLS configuration for joins, if the node has one.
    pub fn join(&self) -> Option<&JoinTls> {
        self.join.as_deref()
    }

    /// Issues a new certificate for this node, and closes the connections that `authorities` do not trust.
    ///
    /// # Errors
    /// If the authority cannot be parsed.
    pub fn renew(
        &self,
        authorities: &Authorities,
        (node, cluster): (NodeId, ClusterId),
    ) -> io::Result<()> {
        let name = name_of(node, cluster);
        let issued = issue(
            &authorities.nodes,
            Purpose::Node,
            &name,
            std::slice::from_ref(&name),
        );
        let (chain, key) = issued.map_err(io::Error::other)?.into_der();
        let mut roots = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(authorities.node_roots().as_bytes()) {
            let added = roots.add(root.map_err(io::Error::other)?);
            added.map_err(io::Error::other)?;
        }
        let issuer = Contents::of(&chain[0]).unwrap_or_default().issuer;
        let roots = Arc::new(roots);
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let verifier = verifier.map_err(io::Error::other)?;
        let configs = mutual_configs((chain, key), roots, Arc::clone(&verifier));
        let (server, client) = configs.map_err(io::Error::other)?;
        *self.present.write() = Some(Arc::new(Present {
            server: Arc::new(server),
            client: Arc::new(client),
            is_required: authorities.are_required,
            issuer,
        }));
        self.verifiers.send_replace(Some(verifier));
        Ok(())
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

    /// Whether finishing the rotation will close this connection, because one of its two certificates is not from the
    /// signing authority.
    pub fn is_outdated(&self, stream: &NetStream) -> bool {
        let (Either::Left(secured), Some(present)) = (stream, &*self.present.read()) else {
            return false;
        };
        let peer = secured.peer.as_ref().map(|peer| &peer.issuer);
        secured.own_issuer != present.issuer || peer != Some(&present.issuer)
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
        let verifiers = self.verifiers.subscribe();
        let present = self
            .present()
            .ok_or_else(|| io::Error::other("this node has no certificate"))?;
        let name = ServerName::try_from(name_of(node, cluster)).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(&present.client));
        let stream = connector.connect(name, stream).await?;
        let mut secured = Secured::new(stream.into(), verifiers);
        secured.own_issuer.clone_from(&present.issuer);
        Ok(Either::Left(Box::new(secured)))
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
        let verifiers = self.verifiers.subscribe();
        let present = self.present();
        if !starts_handshake(&stream).await? {
            let proof = match present.is_some_and(|present| present.is_required) {
                true => Proof::Missing,
                false => Proof::Unneeded,
            };
            return Ok((Either::Right(stream), proof));
        }
        let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let is_join = (begun.client_hello().alpn())
            .is_some_and(|mut protocols| protocols.any(|protocol| protocol == JoinTls::PROTOCOL));
        if is_join {
            let reason =
                "a node wants to join with a secret or a certificate, and this one has neither";
            let join = self.join().ok_or_else(|| io::Error::other(reason))?;
            let stream = begun.into_stream(join.server()).await?;
            return Ok((Secured::brief(stream.into()), Proof::Joiner));
        }
        if let Some((node, cluster)) = begun.client_hello().server_name().and_then(parts_of) {
            asked_for(node, cluster);
        }
        let present = present
            .ok_or_else(|| io::Error::other("a node wants TLS, and this one has no certificate"))?;
        let stream = begun.into_stream(Arc::clone(&present.server)).await?;
        let secured = Secured::new(stream.into(), verifiers);
        let names = secured.peer.clone().unwrap_or_default().hosts;
        Ok((Either::Left(Box::new(secured)), Proof::Names(names)))
    }
}

#[cfg(test)]
mod tests {
    use rkv_auth::{Authority, AuthorityPair};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::authority::found;

    const CLUSTER: ClusterId = ClusterId([7; 16]);

    fn authorities(signer: &Authority, other: Option<&Authority>) -> Authorities {
        Authorities {
            nodes: signer.clone(),
            others: other.map(|other| AuthorityPair {
                nodes: other.clone(),
                ..AuthorityPair::default()
            }),
            ..Authorities::default()
        }
    }

    fn node(authority: &Authority, id: NodeId, are_required: bool) -> NodeTls {
        let (tls, mut authorities) = (NodeTls::default(), authorities(authority, None));
        authorities.are_required = are_required;
        tls.renew(&authorities, (id, CLUSTER)).unwrap();
        tls
    }

    /// Connects `from` to `to`, which is expected to be node 2. Returns both ends.
    async fn meet(
        from: &NodeTls,
        to: &NodeTls,
    ) -> (io::Result<NetStream>, io::Result<(NetStream, Proof)>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap());
        let (stream, accepted) = tokio::join!(stream, listener.accept());
        tokio::join!(
            from.connect(stream.unwrap(), 2, CLUSTER),
            to.accept(accepted.unwrap().0, |node, cluster| assert_eq!(
                (node, cluster),
                (2, CLUSTER)
            ))
        )
    }

    #[tokio::test]
    async fn nodes_know_each_other_by_name() {
        let authority = found("nodes").unwrap();
        let (one, two) = (node(&authority, 1, true), node(&authority, 2, true));
        let (dialled, accepted) = meet(&one, &two).await;
        let (mut dialled, (mut accepted, proof)) = (dialled.unwrap(), accepted.unwrap());
        assert!(proof.allows(1, CLUSTER));
        assert!(!proof.allows(2, CLUSTER) && !proof.allows(1, ClusterId([8; 16])));
        dialled.write_all(b"vote").await.unwrap();
        dialled.flush().await.unwrap();
        let mut read = [0; 4];
        accepted.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"vote");
    }

    #[tokio::test]
    async fn another_node_and_another_authority_are_refused() {
        let authority = found("nodes").unwrap();
        let one = node(&authority, 1, true);
        let three = node(&authority, 3, true);
        assert!(meet(&one, &three).await.0.is_err());
        // A different authority, such as the one for clients.
        let foreign = found("nodes").unwrap();
        let (dialled, accepted) = meet(&node(&foreign, 1, true), &node(&authority, 2, true)).await;
        assert!(dialled.is_err() && accepted.is_err());
        assert!(meet(&one, &NodeTls::default()).await.1.is_err());
    }

    #[tokio::test]
    async fn a_connection_lasts_for_as_long_as_its_authority_is_trusted() {
        let (old, new) = (found("old").unwrap(), found("new").unwrap());
        let (one, two) = (node(&old, 1, true), node(&old, 2, true));
        let (dialled, accepted) = meet(&one, &two).await;
        let (mut dialled, (mut accepted, _)) = (dialled.unwrap(), accepted.unwrap());
        assert!(!one.is_outdated(&dialled));

        // Nodes that are one rotation step apart still trust each other.
        one.renew(&authorities(&new, Some(&old)), (1, CLUSTER))
            .unwrap();
        two.renew(&authorities(&old, Some(&new)), (2, CLUSTER))
            .unwrap();
        assert!(one.is_outdated(&dialled));
        let (between, other_end) = meet(&one, &two).await;
        assert!(other_end.is_ok() && one.is_outdated(&between.unwrap()));
        dialled.write_all(b"ab").await.unwrap();
        dialled.flush().await.unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), b'a');

        two.renew(&authorities(&new, None), (2, CLUSTER)).unwrap();
        let broken = accepted.read_u8().await.unwrap_err();
        assert_eq!(broken.kind(), io::ErrorKind::ConnectionAborted);
        assert!(meet(&node(&old, 1, true), &two).await.1.is_err());
        assert!(!one.is_outdated(&meet(&one, &two).await.0.unwrap()));
    }

    #[tokio::test]
    async fn a_connection_without_tls_proves_nothing() {
        let authority = found("nodes").unwrap();
        for (is_required, expected) in [(true, Proof::Missing), (false, Proof::Unneeded)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut stream = TcpStream::connect(listener.local_addr().unwrap())
                .await
                .unwrap();
            stream.write_all(&[0]).await.unwrap();
            let accepted = listener.accept().await.unwrap().0;
            let (_, proof) = node(&authority, 2, is_required)
                .accept(accepted, |_, _| {})
                .await
                .unwrap();
            assert_eq!(proof, expected);
            assert_eq!(proof.allows(1, CLUSTER), !is_required);
        }
    }
}
