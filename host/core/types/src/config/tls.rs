//! The settings of TLS.

use std::path::PathBuf;

use super::{Config, ConfigError, JoinProof, TlsProtocols, is_wildcard};

/// How a node serves its clients by TLS.
#[derive(Debug, Clone)]
pub struct ClientTls {
    /// The certificate. `None` for one that the cluster's own authority signs.
    pub files: Option<TlsFiles>,
    /// A file with CA certificates, for verifying the members that this node joins and, in addition
    /// to the cluster's own CA, for verifying client certificates.
    pub client_ca: Option<PathBuf>,
    /// Whether clients must use TLS or present a certificate.
    pub clients: TlsClients,
    /// Whether the node makes its own certificate while it has neither `files` nor a cluster with a CA.
    pub is_self_signed: bool,
    /// The versions and cipher suites. They also apply between nodes.
    pub protocols: TlsProtocols,
}

/// The certificate with which a node answers its clients.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// A file with the certificate and any intermediate certificates.
    pub certificate: PathBuf,
    /// A file with the certificate's private key.
    pub key: PathBuf,
}

/// The demands on clients of a node that has a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsClients {
    /// Clients may use TLS.
    Optional,
    /// Clients must use TLS.
    Required,
    /// Clients must use TLS and present a certificate.
    Certified,
}

impl Config {
    /// Whether the address that clients are told is one of `plain_server_addrs`.
    pub fn advertises_plain_addr(&self) -> bool {
        let Some(advertised) = &self.server_advertise_addr else {
            return false;
        };
        self.plain_server_addrs.iter().any(|plain| {
            let has_port = plain.rsplit(':').next() == advertised.rsplit(':').next();
            plain == advertised || (is_wildcard(plain) && has_port)
        })
    }

    pub(super) fn validate_tls(&self) -> Result<(), ConfigError> {
        let tls = &self.tls;
        let demands_certificates = self.has_certificate() && tls.clients == TlsClients::Certified;
        if demands_certificates && tls.client_ca.is_none() && !self.secure {
            return Err(ConfigError::NoClientCa);
        }
        if self.secure && matches!(self.join_proof, Some(JoinProof::SelfSigned)) {
            return Err(ConfigError::Excludes("--secure", "--join-self-signed"));
        }
        let signs_itself = tls.is_self_signed && tls.files.is_none();
        let issues_certificates = self.secure || self.join_proof.is_some() || signs_itself;
        tls.protocols.validate(issues_certificates)
    }
}
