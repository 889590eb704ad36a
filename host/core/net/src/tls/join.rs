//! TLS between nodes that do not have the certificates of one cluster yet.
//!
//! Both sides present a certificate. It is either the operator's, or from a CA that each node derives from the shared
//! secret. The secret itself is never sent. Without authentication, the nodes derive that CA from a public text.

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use rkv_types::config::{AllowedNames, JoinProof, TlsProtocols};
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::files::{Pair, Texts, Trusted, read_secret};
use super::settings::{mutual_configs, verifier};
use super::{Expiry, INTERVAL, TlsError, Usage};
use crate::authority::{Purpose, derive, issue};
use crate::stream::NetStream;

/// The host name in the certificates that are derived from a secret.
const NAME: &str = "join.rkv.internal";

/// The minimum length of a secret in bytes. A node sends its certificate to every client, which allows offline guessing.
const MIN_SECRET_BYTES: usize = 32;

/// Authenticates nodes that found or join a cluster.
#[derive(Debug)]
pub struct JoinTls {
    proof: JoinProof,
    protocols: TlsProtocols,
    loaded: Mutex<Loaded>,
}

/// The result of reading the files.
#[derive(Debug)]
struct Loaded {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    expiries: Vec<Expiry>,
}

impl JoinTls {
    /// The protocol name (ALPN) by which a node tells these connections from those of members.
    pub(crate) const PROTOCOL: &[u8] = b"rkv-join";

    /// Reads the files. [`NodeTls::follow_join_files`](crate::node_tls::NodeTls::follow_join_files) reloads them.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn open(proof: JoinProof, protocols: TlsProtocols) -> Result<Self, TlsError> {
        let loaded = Mutex::new(load(&proof, &protocols)?);
        Ok(Self {
            proof,
            protocols,
            loaded,
        })
    }

    /// Whether a node that completes the handshake has proved that it may join.
    pub fn authenticates(&self) -> bool {
        !matches!(self.proof, JoinProof::SelfSigned)
    }

    /// Fails unless the certificate of the other node has an allowed name.
    pub(crate) fn expect_allowed(&self, stream: &NetStream) -> io::Result<()> {
        let JoinProof::Certificate { allowed, .. } = &self.proof else {
            return Ok(());
        };
        let name = stream.peer().cloned().unwrap_or_default().common_name;
        let is_valid_for = |host: &String| {
            let parsed = stream.chain().first().map(ParsedCertificate::try_from);
            match (parsed, ServerName::try_from(host.as_str())) {
                (Some(Ok(parsed)), Ok(host)) => verify_server_name(&parsed, &host).is_ok(),
                _ => false,
            }
        };
        let flag = match allowed {
            AllowedNames::Common(names) if !names.contains(&name) => "--join-allowed-cn",
            AllowedNames::Hosts(hosts) if !hosts.iter().any(is_valid_for) => {
                "--join-allowed-hostname"
            }
            _ => return Ok(()),
        };
        Err(io::Error::other(format!(
            "the certificate of the other node, with the common name {name:?}, has none of the names in {flag}"
        )))
    }

    /// When the operator's chain and CAs expire. Empty for derived certificates, which never expire.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.loaded.lock().expiries.clone()
    }

    /// Periodically reloads the files. An error is logged once.
    pub(crate) async fn follow(self: Arc<Self>) -> Infallible {
        let mut logged = None;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let own = Arc::clone(&self);
            let reloaded = tokio::task::spawn_blocking(move || own.reload()).await;
            let error = reloaded.ok().and_then(Result::err);
            let error = error.as_ref().map(TlsError::to_string);
            if let Some(error) = error.as_ref().filter(|_| error != logged) {
                tracing::warn!(%error, "joins still use the earlier files");
            }
            logged = error;
        }
    }

    /// Reads the files, which blocks. Keeps the earlier configuration on error.
    pub(super) fn reload(&self) -> Result<(), TlsError> {
        let loaded = load(&self.proof, &self.protocols)?;
        *self.loaded.lock() = loaded;
        Ok(())
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.lock().server)
    }

    /// Performs the client side of the handshake with the node at `addr`.
    ///
    /// # Errors
    /// If the node has another secret, or no trusted certificate for that address.
    pub async fn connect(&self, stream: TcpStream, addr: &str) -> io::Result<NetStream> {
        let (host, advice) = match self.proof {
            JoinProof::Secret(_) => (NAME, "the same --cluster-secret-file"),
            JoinProof::SelfSigned => (
                NAME,
                "the same settings for TLS between nodes. This node only signs its own certificate",
            ),
            JoinProof::Certificate { .. } => (
                addr.rsplit_once(':').map_or(addr, |(host, _)| host),
                "a --join-cert for its address, from a CA in --join-ca (in `rkvd etcd`: an https:// peer URL, --peer-cert-file \
                 and --peer-trusted-ca-file)",
            ),
        };
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let connector = TlsConnector::from(Arc::clone(&self.loaded.lock().client));
        let connected = connector.connect(name.map_err(io::Error::other)?, stream);
        let stream = connected.await.map_err(|error| {
            io::Error::other(format!(
                "{error}; every node must run rkvd, and needs {advice}"
            ))
        })?;
        let stream = NetStream::secured(stream.into());
        self.expect_allowed(&stream).map(|()| stream)
    }
}

/// A certificate from the CA that belongs to `secret`, and that CA.
fn derived(secret: &str) -> Result<(Option<Pair>, Trusted), TlsError> {
    let authority = derive(secret.as_bytes())?;
    let issued = issue(&authority, Purpose::Node, NAME, &[NAME.to_owned()])?;
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(authority.certificate.as_bytes());
    roots.add_parsable_certificates(root);
    let (roots, revoked) = (Arc::new(roots), Vec::new());
    Ok((Some(issued.into_der()), Trusted { roots, revoked }))
}

fn load(proof: &JoinProof, protocols: &TlsProtocols) -> Result<Loaded, TlsError> {
    let path = match proof {
        JoinProof::Secret(path) | JoinProof::Certificate { ca: path, .. } => path.clone(),
        JoinProof::SelfSigned => PathBuf::new(),
    };
    let unusable = |reason: String| TlsError::Authorities {
        path: path.clone(),
        reason,
    };
    let mut expiries = Vec::new();
    let (pair, trusted) = match proof {
        JoinProof::Secret(path) => derived(&read_secret(path, MIN_SECRET_BYTES)?)?,
        // Too short to be the secret of any cluster.
        JoinProof::SelfSigned => derived(NAME)?,
        JoinProof::Certificate { files, ca, .. } => {
            let texts = Texts::read(Some(files), Some(ca))?;
            let pair = texts.pair()?;
            if let Some((chain, _)) = &pair {
                expiries.extend(Expiry::of_chain(Usage::Join, chain));
            }
            expiries.extend(texts.ca_expiry(Usage::JoinCa));
            (pair, texts.trusted("")?)
        }
    };
    let verifier = verifier(&trusted, true).map_err(|error| unusable(error.to_string()))?;
    let Some((pair, verifier)) = pair.zip(verifier) else {
        return Err(unusable("there are none".to_owned()));
    };
    let (mut server, mut client) = mutual_configs(pair, trusted.roots, verifier, protocols)
        .map_err(|source| match proof {
            JoinProof::Secret(_) | JoinProof::SelfSigned => unusable(source.to_string()),
            JoinProof::Certificate { files, .. } => TlsError::Unusable {
                certificate: files.certificate.clone(),
                key: files.key.clone(),
                source,
            },
        })?;
    server.alpn_protocols = vec![JoinTls::PROTOCOL.to_vec()];
    client.alpn_protocols = vec![JoinTls::PROTOCOL.to_vec()];
    Ok(Loaded {
        server: Arc::new(server),
        client: Arc::new(client),
        expiries,
    })
}

#[cfg(test)]
mod tests {
    use rkv_types::ClusterId;
    use rkv_types::config::TlsFiles;

    use super::*;
    use crate::authority::found;
    use crate::node_tls::{NodeTls, Proof};
    use crate::testing::sockets;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    fn with_secret(text: impl AsRef<[u8]>) -> Result<JoinTls, TlsError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let proof = JoinProof::Secret(file.path().to_owned());
        JoinTls::open(proof, TlsProtocols::default())
    }

    /// Connects `from` to a node with the configuration `to`. Returns both ends.
    async fn connect(
        from: &JoinTls,
        to: Option<JoinTls>,
    ) -> (io::Result<NetStream>, io::Result<(NetStream, Proof)>) {
        let to = NodeTls::new(to.map(Arc::new), TlsProtocols::default());
        let (dialled, accepted) = sockets().await;
        let dialled = from.connect(dialled, "127.0.0.1:1");
        tokio::join!(dialled, to.accept(accepted, |_, _| {}))
    }

    /// The proof that the accepting node sees, if both sides complete the handshake.
    async fn meet(from: &str, to: Option<&str>) -> Option<Proof> {
        let from = with_secret(from).unwrap();
        let to = to.map(|secret| with_secret(secret).unwrap());
        let (dialled, accepted) = connect(&from, to).await;
        assert_eq!(dialled.is_ok(), accepted.is_ok());
        Some(accepted.ok()?.1)
    }

    #[tokio::test]
    async fn a_join_needs_the_matching_secret_and_does_not_authenticate_as_a_member() {
        let saved_on_windows = format!("\u{feff}{SECRET}\r\n");
        let proof = meet(SECRET, Some(&saved_on_windows)).await.unwrap();
        assert_eq!(proof, Proof::Joiner);
        assert!(!proof.allows(1, ClusterId([0; 16])));
        assert_eq!(meet(SECRET, Some(&SECRET.to_uppercase())).await, None);
        assert_eq!(meet(SECRET, None).await, None);
    }

    #[tokio::test]
    async fn a_join_certificate_is_accepted_only_with_an_allowed_common_name_or_host() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let authority = found("peers").unwrap();
        let hosts = ["127.0.0.1", "*.peers.example"].map(str::to_owned);
        let issued = issue(&authority, Purpose::Node, "peer", &hosts).unwrap();
        let open = |allowed| {
            let files = TlsFiles {
                certificate: write("peer.crt", &issued.certificate()),
                key: write("peer.key", &issued.key()),
            };
            let ca = write("ca.crt", &authority.certificate);
            let proof = JoinProof::Certificate { files, ca, allowed };
            JoinTls::open(proof, TlsProtocols::default()).unwrap()
        };
        let or_other = |name: &str| vec!["other".to_owned(), name.to_owned()];
        for (allowed, is_accepted) in [
            (AllowedNames::Common(or_other("peer")), true),
            (AllowedNames::Common(or_other("127.0.0.1")), false),
            (AllowedNames::Hosts(or_other("127.0.0.1")), true),
            (AllowedNames::Hosts(or_other("a.peers.example")), true),
            (AllowedNames::Hosts(or_other("peer")), false),
        ] {
            let from = open(AllowedNames::Any);
            let (_dialled, accepted) = connect(&from, Some(open(allowed.clone()))).await;
            assert_eq!(accepted.is_ok(), is_accepted, "{allowed:?}");
        }
    }

    #[test]
    fn a_secret_that_is_short_or_not_one_line_is_refused() {
        let two_lines = format!("{SECRET}\n{SECRET}");
        for text in [
            &b"short"[..],
            &[0xff; 64],
            two_lines.as_bytes(),
            &[b'x'; 9_000],
        ] {
            assert!(matches!(with_secret(text), Err(TlsError::Secret { .. })));
        }
    }
}
