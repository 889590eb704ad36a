//! TLS for clients, with a certificate from files that are read again when they change, or by the cluster's authority.

mod files;
mod settings;
mod users;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_auth::{Authorities, Stage};
use rkv_types::config::{ClientTls, TlsClients, TlsFiles};
use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::authority::{Contents, DAY, Purpose, issue, now};
use crate::stream::{NetStream, Secured, Verifier};
use files::Texts;
pub use files::without_marks;
use settings::{config, verifier};
use users::Users;
pub use users::{Shown, Trouble};

/// How often the files are read. Notifications would miss files on a network and exchanged symbolic links.
const INTERVAL: Duration = Duration::from_secs(5);

/// A certificate that ends within this time, in seconds, should be replaced.
const SOON: i64 = 14 * DAY;

/// The least time between two lines of the log about handshakes that failed.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// What a connection with TLS begins with: a record of the handshake. Neither a request nor a message of another node
/// does.
const HANDSHAKE: u8 = 22;

/// Whether the first byte of a connection begins a handshake.
pub(crate) async fn starts_handshake(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? > 0 && first[0] == HANDSHAKE)
}

/// The cryptography of all connections.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    #[allow(
        deprecated,
        reason = "aws-lc-rs adds post-quantum algorithms, and a minute to the build"
    )]
    Arc::new(ring::default_provider())
}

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
    /// A file has something else in it.
    #[error("{} has no {what} in PEM format: {source}", .path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// What should be there.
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
    /// The certificate has a fault, or its key is another one.
    #[error(
        "cannot use the certificate {} with the key {}: {source}. docs/tls.md shows how to make one that every client \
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
    /// No certificate can be made for this node.
    #[error("the cluster's authority cannot make a certificate: {0}")]
    Issue(#[from] rcgen::Error),
}

/// The certificate of a node for its clients.
#[derive(Debug)]
pub struct Certificate {
    settings: ClientTls,
    /// Where clients reach this node: for a certificate by the cluster's authority.
    names: Vec<String>,
    authorities: Mutex<Option<Authorities>>,
    /// `None` until there is an authority or a file.
    present: watch::Sender<Option<Arc<Present>>>,
    /// Changed after `present`.
    verifiers: watch::Sender<Verifier>,
    /// A hash of what the present configuration was made from. Locked while that is replaced.
    seen: Mutex<u64>,
    users: Users,
    /// When a failed handshake was logged.
    last_line: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Present {
    config: Arc<ServerConfig>,
    /// The same, but a client need not show a certificate.
    lenient: Arc<ServerConfig>,
    contents: Contents,
    /// The names of the cluster's own authorities. That which signs is the first.
    own_issuers: Vec<Vec<u8>>,
    authorities: Option<Authorities>,
}

/// A client after its handshake.
#[derive(Debug)]
pub struct Accepted {
    /// The connection.
    pub stream: NetStream,
    /// The client's certificate, if it has shown one.
    pub user: Option<Shown>,
}

impl Certificate {
    /// Reads the files. Without any, waits for [authorities](Self::use_authorities).
    ///
    /// # Errors
    /// If they have no certificate with its key.
    pub fn open(settings: ClientTls, names: Vec<String>) -> Result<Self, TlsError> {
        let certificate = Self {
            settings,
            names,
            authorities: Mutex::default(),
            present: watch::Sender::new(None),
            seen: Mutex::new(0),
            verifiers: watch::Sender::default(),
            users: Users::default(),
            last_line: Mutex::default(),
        };
        certificate.refresh()?;
        Ok(certificate)
    }

    /// Lets the cluster's authority sign the certificate, if there are no files, and those of clients.
    pub fn use_authorities(&self, authorities: Authorities) {
        *self.authorities.lock() = Some(authorities);
        self.refresh_or_log();
    }

    /// What clients have to do.
    pub fn clients(&self) -> TlsClients {
        self.settings.clients
    }

    /// When the present certificate ends, in seconds since 1970.
    pub fn ends(&self) -> Option<i64> {
        Some(self.present.borrow().as_ref()?.contents.ends)
    }

    /// What is wrong with the present certificate.
    pub fn warning(&self) -> Option<String> {
        match self.ends()? - now() {
            ..0 => Some("certificate: the one for clients has expired: replace it".to_owned()),
            left @ ..SOON => Some(format!(
                "certificate: the one for clients expires in {} days: replace it",
                left / DAY
            )),
            _ => None,
        }
    }

    /// The users whose last certificate here will soon be refused.
    pub fn troubled_users(&self) -> Vec<(Arc<str>, Trouble)> {
        let Some(present) = self.present.borrow().clone() else {
            return Vec::new();
        };
        let stage = present
            .authorities
            .as_ref()
            .map_or(Stage::Steady, Authorities::stage);
        self.users.troubled(&present.own_issuers, stage, now())
    }

    /// Whether these authorities are in effect. They are not while a file cannot be read.
    pub fn uses(&self, authorities: &Authorities) -> bool {
        let present = self.present.borrow();
        present
            .as_ref()
            .is_some_and(|it| it.authorities.as_ref() == Some(authorities))
    }

    /// Completes the handshake of a client, if it begins one. Logs why that fails: most clients do not tell their users.
    /// With `is_lenient`, it needs no certificate, whatever the settings say.
    ///
    /// # Errors
    /// If the client does not accept the certificate or has a wrong one, or breaks off.
    pub async fn accept(&self, stream: TcpStream, is_lenient: bool) -> io::Result<Accepted> {
        if !starts_handshake(&stream).await? {
            let stream = NetStream::Right(stream);
            return Ok(Accepted { stream, user: None });
        }
        let peer = stream.peer_addr()?;
        let (verifiers, mut changes) = (self.verifiers.subscribe(), self.present.subscribe());
        let present = changes
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|it| it.clone());
        let present = present.ok_or(io::ErrorKind::NotConnected)?;
        let config = if is_lenient {
            &present.lenient
        } else {
            &present.config
        };
        let accepted = TlsAcceptor::from(Arc::clone(config)).accept(stream).await;
        if let Err(error) = &accepted
            // Load balancers only look whether somebody listens.
            && error.kind() != io::ErrorKind::UnexpectedEof
            && self.may_log()
        {
            tracing::warn!(%peer, %error, "a TLS handshake failed");
        }
        let secured = Secured::new(accepted?.into(), verifiers);
        let user = secured
            .peer
            .as_ref()
            .map(|peer| self.users.note(peer, &present.own_issuers));
        Ok(Accepted {
            stream: NetStream::Left(Box::new(secured)),
            user,
        })
    }

    /// Whether the last line about a client is long ago: anybody can cause them.
    fn may_log(&self) -> bool {
        let now = Instant::now();
        let mut last = self.last_line.lock();
        let is_due = last.is_none_or(|last| now - last >= LOG_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }

    /// Takes new certificates from the files, and renews one by the cluster's authority in time. Connections whose
    /// certificates are no longer trusted break.
    pub async fn follow(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let own = Arc::clone(&self);
            // A disk on a network can take long. What fails is logged there.
            let _ = tokio::task::spawn_blocking(move || own.refresh_or_log()).await;
        }
    }

    /// Keeps the last certificate while the files do not fit together: they are not replaced at once.
    fn refresh_or_log(&self) {
        match self.refresh() {
            Ok(true) => tracing::info!("uses a new certificate for clients"),
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "keeps the last certificate for clients"),
        }
    }

    /// Returns whether something has changed. An error is returned once.
    fn refresh(&self) -> Result<bool, TlsError> {
        let mut seen = self.seen.lock();
        let texts = Texts::read(&self.settings);
        let authorities = self.authorities.lock().clone();
        let mut hasher = DefaultHasher::new();
        (texts.as_ref().ok(), &authorities).hash(&mut hasher);
        let hash = hasher.finish();
        if std::mem::replace(&mut *seen, hash) == hash && !self.needs_renewal() {
            return Ok(false);
        }
        let texts = texts?;
        let (chain, key) = match (texts.pair(&self.settings)?, &authorities) {
            (Some(pair), _) => pair,
            (None, Some(authorities)) => {
                let subject = self.names.first().map_or("rkv", String::as_str);
                issue(&authorities.clients, Purpose::Server, subject, &self.names)?.into_der()
            }
            (None, None) => return Ok(false),
        };
        let own_roots = authorities
            .as_ref()
            .map(Authorities::client_roots)
            .unwrap_or_default();
        let trusted = texts.trusted(&self.settings, &own_roots)?;
        let configure = |needs_certificate| {
            let verifier = verifier(&trusted, needs_certificate)?;
            let config = config((chain.clone(), key.clone_key()), verifier.clone())?;
            Ok((Arc::new(config), verifier))
        };
        let unusable = |source| self.unusable(source);
        let (lenient, verifier) = configure(false).map_err(unusable)?;
        let (config, _) = configure(self.clients() == TlsClients::Certified).map_err(unusable)?;
        self.present.send_replace(Some(Arc::new(Present {
            config,
            lenient,
            contents: chain.first().and_then(Contents::of).unwrap_or_default(),
            own_issuers: Contents::all_of(&own_roots).map(|it| it.subject).collect(),
            authorities,
        })));
        self.verifiers.send_replace(verifier);
        Ok(true)
    }

    /// Goes by the wall clock, as clients do.
    fn needs_renewal(&self) -> bool {
        let present = self.present.borrow();
        self.settings.files.is_none()
            && present
                .as_ref()
                .is_some_and(|it| it.contents.needs_renewal(now()))
    }

    fn unusable(&self, source: rustls::Error) -> TlsError {
        let files = self.settings.files.clone().unwrap_or(TlsFiles {
            certificate: PathBuf::new(),
            key: PathBuf::new(),
        });
        TlsError::Unusable {
            certificate: files.certificate,
            key: files.key,
            source,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rcgen::{CertifiedKey, KeyPair, generate_simple_self_signed};

    use super::*;

    fn write(files: &TlsFiles, made: &CertifiedKey<KeyPair>) {
        fs::write(&files.certificate, made.cert.pem()).unwrap();
        fs::write(&files.key, made.signing_key.serialize_pem()).unwrap();
    }

    fn open(files: &TlsFiles) -> Result<Certificate, TlsError> {
        let settings = ClientTls {
            files: Some(files.clone()),
            client_ca: None,
            clients: TlsClients::Required,
        };
        Certificate::open(settings, Vec::new())
    }

    #[test]
    fn a_certificate_is_replaced_once_its_key_is_there_too() {
        let folder = tempfile::tempdir().unwrap();
        let files = TlsFiles {
            certificate: folder.path().join("node.crt"),
            key: folder.path().join("node.key"),
        };
        let [first, second] =
            [(); 2].map(|()| generate_simple_self_signed(["a".to_owned()]).unwrap());
        write(&files, &first);
        let certificate = open(&files).unwrap();
        let present = || certificate.present.borrow().clone().unwrap();
        let before = present();
        certificate.refresh_or_log();
        assert!(Arc::ptr_eq(&before, &present()));

        fs::write(&files.certificate, second.cert.pem()).unwrap();
        certificate.refresh_or_log();
        assert!(Arc::ptr_eq(&before, &present()));
        let error = open(&files).unwrap_err().to_string();
        assert!(
            error.contains("node.crt") && error.contains("node.key"),
            "{error}"
        );
        fs::remove_file(&files.key).unwrap();
        certificate.refresh_or_log();
        assert!(Arc::ptr_eq(&before, &present()));

        write(&files, &second);
        certificate.refresh_or_log();
        assert!(!Arc::ptr_eq(&before, &present()));
    }

    #[test]
    fn a_wrong_file_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let files = TlsFiles {
            certificate: path.clone(),
            key: path.clone(),
        };
        let refused = || open(&files).unwrap_err().to_string();
        assert!(refused().starts_with("cannot read"));
        fs::write(&path, "no PEM").unwrap();
        let error = refused();
        assert!(
            error.contains("no certificate") && error.contains("file"),
            "{error}"
        );
        fs::write(
            &path,
            generate_simple_self_signed(["a".to_owned()])
                .unwrap()
                .cert
                .pem(),
        )
        .unwrap();
        assert!(refused().contains("no private key"));
        let key =
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
        fs::write(&path, fs::read_to_string(&path).unwrap() + key).unwrap();
        assert!(refused().contains("is encrypted"));
    }
}
