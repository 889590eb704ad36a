//! The TLS certificates of a client: the CAs that it trusts, and its own certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs};

use rustls::crypto::ring;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, TrustAnchor};
use rustls::{ClientConfig, RootCertStore};

use crate::Error;

/// The certificates that a client trusts, and its own.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Trust {
    pub(crate) roots: Roots,
    pub(crate) own: Option<Arc<Own>>,
    /// The file that `roots` was read from.
    pub(crate) roots_file: Option<PathBuf>,
    /// The files that the certificate and the key of `own` were read from.
    pub(crate) own_files: Option<[PathBuf; 2]>,
}

/// The certificate of a client, with its key.
#[derive(PartialEq)]
pub(crate) struct Own {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Own {
    /// Reads a certificate and its key, both in PEM format.
    pub(crate) fn pem(certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let refuse = |error: pem::Error| Error::Certificate(malformed(&error));
        let (certificate, key) = (without_marks(certificate), without_marks(key));
        if key.contains("BEGIN ENCRYPTED PRIVATE KEY") || key.contains("Proc-Type: 4,ENCRYPTED") {
            let reason = "its key is encrypted: `openssl pkey -in FILE -out NEW` writes it without a passphrase";
            return Err(Error::Certificate(reason.to_owned()));
        }
        let chain =
            CertificateDer::pem_slice_iter(certificate.as_bytes()).collect::<Result<Vec<_>, _>>();
        Ok(Self {
            chain: chain.map_err(refuse)?,
            key: PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(refuse)?,
        })
    }
}

fn malformed(error: &pem::Error) -> String {
    match error {
        pem::Error::MissingSectionEnd { .. } => "the line with END is missing".to_owned(),
        pem::Error::NoItemsFound => "there is no key in PEM format".to_owned(),
        error => error.to_string(),
    }
}

/// Adds the files to an error about their content.
fn found_in(paths: &[&Path]) -> impl Fn(Error) -> Error {
    let names: Vec<String> = paths.iter().map(|it| it.display().to_string()).collect();
    let names = names.join(", ");
    move |error| match error {
        Error::Ca(reason) => Error::Ca(format!("{names}: {reason}")),
        Error::Certificate(reason) => Error::Certificate(format!("{names}: {reason}")),
        error => error,
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Removes byte-order marks, which would hide the PEM block after them. Concatenated files can also have one in the
/// middle.
fn without_marks(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace('\u{feff}', "")
}

// Omits the key.
impl fmt::Debug for Own {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Own").finish_non_exhaustive()
    }
}

/// The CA certificates that a client trusts.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Roots {
    /// No certificates, because the client does not use TLS.
    Nobody,
    /// The system's certificates.
    System,
    These(Vec<TrustAnchor<'static>>),
}

impl Roots {
    /// Trusts the certificates in a file in PEM format.
    pub(crate) fn pem(text: &[u8]) -> Result<Self, Error> {
        let refuse = |reason: String| Error::Ca(reason);
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(without_marks(text).as_bytes()) {
            let certificate = certificate.map_err(|error| refuse(malformed(&error)))?;
            let added = roots.add(certificate);
            added.map_err(|error| refuse(error.to_string()))?;
        }
        match roots.is_empty() {
            true => Err(refuse("there is none in PEM format".to_owned())),
            false => Ok(Self::These(roots.roots)),
        }
    }

    fn store(&self) -> RootCertStore {
        match self {
            Self::Nobody => RootCertStore::empty(),
            Self::System => {
                let mut roots = RootCertStore::empty();
                // Skip malformed certificates, which some systems have. Other programs skip them, too.
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                roots
            }
            Self::These(roots) => roots.iter().cloned().collect(),
        }
    }
}

impl Trust {
    pub(crate) fn new(roots: Roots) -> Self {
        Self {
            roots,
            own: None,
            roots_file: None,
            own_files: None,
        }
    }

    /// Replaces the CA certificates with those in a file.
    pub(crate) fn with_roots_file(self, path: &Path) -> Result<Self, Error> {
        Ok(Self {
            roots: Roots::pem(&read(path).map_err(Error::Ca)?).map_err(found_in(&[path]))?,
            // A pipe can be read only once.
            roots_file: path.is_file().then(|| path.to_owned()),
            ..self
        })
    }

    /// Replaces the client's certificate and key with those in two files.
    pub(crate) fn with_own_files(self, paths: [&Path; 2]) -> Result<Self, Error> {
        let [certificate, key] = paths.map(|path| read(path).map_err(Error::Certificate));
        let are_files = paths.iter().all(|path| path.is_file());
        let trust = Self {
            own: Some(Arc::new(
                Own::pem(&certificate?, &key?).map_err(found_in(&paths))?,
            )),
            own_files: are_files.then(|| paths.map(Path::to_owned)),
            ..self
        };
        trust.config().map(|_| trust).map_err(found_in(&paths))
    }

    /// Reads the files again. Returns `None` if they are unchanged or unusable: while they are being replaced, the
    /// certificate and the key may not match.
    pub(crate) fn renewed(&self) -> Option<Self> {
        let mut trust = self.clone();
        if let Some(path) = &self.roots_file {
            trust = trust.with_roots_file(path).ok()?;
        }
        if let Some([certificate, key]) = &self.own_files {
            trust = trust.with_own_files([certificate, key]).ok()?;
        }
        (trust != *self).then_some(trust)
    }

    /// Fails if the certificate of the client does not fit its key.
    pub(crate) fn config(&self) -> Result<ClientConfig, Error> {
        #[allow(
            deprecated,
            reason = "aws-lc-rs adds post-quantum algorithms, and a minute to the build"
        )]
        let mut provider = ring::default_provider();
        // The default list begins with P-384, for which ring has no optimised code.
        provider.kx_groups = vec![X25519, SECP256R1, SECP384R1];
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .expect("ring has ciphers for all versions")
            .with_root_certificates(self.roots.store());
        let Some(own) = &self.own else {
            return Ok(builder.with_no_client_auth());
        };
        let config = builder.with_client_auth_cert(own.chain.clone(), own.key.clone_key());
        config.map_err(|error| Error::Certificate(error.to_string()))
    }
}
