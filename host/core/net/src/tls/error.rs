//! The errors of certificates, keys and secrets.

use std::io;
use std::path::PathBuf;

use rustls::pki_types::pem;

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", .path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file does not contain the expected PEM item.
    #[error("{} has no {what} in PEM format: {source}", .path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// The expected kind of item.
        what: &'static str,
        /// The cause.
        source: pem::Error,
    },
    /// The key needs a passphrase.
    #[error(
        "the private key in {} is encrypted, and a daemon cannot ask for its passphrase: `openssl pkey -in FILE -out \
         NEW` writes it without one", .0.display()
    )]
    Encrypted(PathBuf),
    /// The certificate is invalid, or does not match the key.
    #[error(
        "cannot use the certificate {} with the key {}: {source}. docs/operating/tls.md shows how to make one that every client \
         accepts", .certificate.display(), .key.display()
    )]
    Unusable {
        /// The file with the certificate.
        certificate: PathBuf,
        /// The file with the key.
        key: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
    /// A file with CA certificates cannot be used.
    #[error("cannot use the CA certificates in {}: {reason}", .path.display())]
    Authorities {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// A file with a secret or a password cannot be used.
    #[error("{} must contain one line of {least} to 4096 bytes: `openssl rand -hex 32` prints one", .path.display())]
    Secret {
        /// The file.
        path: PathBuf,
        /// The minimum length in bytes.
        least: usize,
    },
    /// No certificate can be made for this node.
    #[error("the cluster's authority cannot make a certificate: {0}")]
    Issue(#[from] rcgen::Error),
}
