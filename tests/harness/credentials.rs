//! The certificates with which a user reaches a secure cluster.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, fs, io};

use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::crypto::ring;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// Opens connections with TLS.
pub type Connector = HttpsConnector<HttpConnector>;

/// A user of a cluster with `--secure`. Everything is in PEM format.
#[derive(Clone)]
pub struct Credentials {
    /// The certificate of the cluster's CA for clients.
    pub ca: String,
    /// The certificate of the user.
    pub certificate: String,
    /// The user's private key.
    pub key: String,
}

impl Credentials {
    /// Reads root's credentials from the data directory of the node that founded the cluster.
    ///
    /// # Errors
    ///
    /// If the node has not written them yet.
    pub fn of_root(data_dir: &Path) -> io::Result<Self> {
        let read = |name| fs::read_to_string(data_dir.join("client").join(name));
        // The node writes `env` last, so the other files are complete once it exists.
        read("env")?;
        Ok(Self {
            ca: read("ca.crt")?,
            certificate: read("root.crt")?,
            key: read("root.key")?,
        })
    }

    /// Connects as this user, and asks for a version of HTTP: `http/1.1` or `h2`.
    ///
    /// # Panics
    ///
    /// If a certificate or the key cannot be used.
    pub fn connector(&self, protocol: &str) -> Connector {
        let certificates = |pem: &str| {
            let all = CertificateDer::pem_slice_iter(pem.as_bytes());
            all.collect::<Result<Vec<_>, _>>().expect("certificates")
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&self.ca));
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).expect("a key");
        #[allow(deprecated, reason = "the workspace builds rustls with ring only")]
        let mut provider = ring::default_provider();
        // The default list begins with P-384, for which ring has no optimised code.
        provider.kx_groups = vec![X25519, SECP256R1, SECP384R1];
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .expect("ring has ciphers for all versions")
            .with_root_certificates(roots)
            .with_client_auth_cert(certificates(&self.certificate), key)
            .expect("the key of the certificate");
        config.alpn_protocols = vec![protocol.into()];
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        HttpsConnector::from((tcp, config))
    }
}

// Omits the private key.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}
