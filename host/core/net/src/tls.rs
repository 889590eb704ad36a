//! TLS for client connections. The certificate is either loaded from files, which are reloaded when they change, or
//! issued by the cluster's authority.

mod error;
mod expiry;
mod files;
mod join;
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
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::authority::{Contents, Purpose, found, issue, now};
use crate::rules::{Guard, Party, Rules};
use crate::stream::NetStream;
pub use error::TlsError;
pub use expiry::{Expiry, Usage};
use files::Texts;
pub use files::{read_secret, without_marks};
pub use join::JoinTls;
use settings::{config, verifier};
pub(crate) use settings::{mutual_configs, provider};
use users::Users;
pub use users::{Shown, Trouble};

/// How often the files are polled. File notifications would miss network file systems and swapped symbolic links.
const INTERVAL: Duration = Duration::from_secs(5);

/// The minimum time between two log lines about failed handshakes.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The first byte of a TLS connection: the record type "handshake". No HTTP request or peer message starts with it.
const HANDSHAKE: u8 = 22;

/// Whether the first byte of a connection begins a handshake.
pub(crate) async fn starts_handshake(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? > 0 && first[0] == HANDSHAKE)
}

/// The certificate that a node presents to its clients.
#[derive(Debug)]
pub struct Certificate {
    settings: ClientTls,
    /// The host names and addresses to put into a certificate issued by the cluster's authority.
    names: Vec<String>,
    authorities: Mutex<Option<Authorities>>,
    /// `None` until there is an authority or a file.
    present: watch::Sender<Option<Arc<Present>>>,
    /// Always updated after `present`.
    rules: watch::Sender<Rules>,
    /// A hash of the inputs of the current configuration. The lock is held while the configuration is replaced.
    seen: Mutex<u64>,
    users: Users,
    /// When a failed handshake was last logged.
    last_line: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Present {
    config: Arc<ServerConfig>,
    /// Like `config`, but the client certificate is optional.
    lenient: Arc<ServerConfig>,
    contents: Contents,
    expiries: Vec<Expiry>,
    /// The names of the cluster's own authorities. The signing authority comes first.
    own_issuers: Vec<Vec<u8>>,
    authorities: Option<Authorities>,
}

/// A client after its handshake.
#[derive(Debug)]
pub struct Accepted {
    /// The connection.
    pub stream: NetStream,
    /// The client's certificate, if it presented one.
    pub user: Option<Shown>,
}

impl Certificate {
    /// Loads the certificate files. If none are configured, handshakes wait for [authorities](Self::use_authorities).
    ///
    /// # Errors
    /// If the files do not contain a certificate with a matching key.
    pub fn open(settings: ClientTls, names: Vec<String>) -> Result<Self, TlsError> {
        let certificate = Self {
            settings,
            names,
            authorities: Mutex::default(),
            present: watch::Sender::new(None),
            seen: Mutex::new(0),
            rules: watch::Sender::default(),
            users: Users::default(),
            last_line: Mutex::default(),
        };
        certificate.refresh()?;
        Ok(certificate)
    }

    /// Trusts client certificates from the cluster's authorities. If no files are configured, they also issue this
    /// node's certificate.
    pub fn use_authorities(&self, authorities: Authorities) {
        *self.authorities.lock() = Some(authorities);
        self.refresh_or_log();
    }

    /// Whether clients must use TLS, and whether they must present a certificate.
    pub fn clients(&self) -> TlsClients {
        self.settings.clients
    }

    /// When the current certificate expires, in seconds since 1970.
    pub fn ends(&self) -> Option<i64> {
        Some(self.present.borrow().as_ref()?.contents.ends)
    }

    /// When the current chain expires, and the client CAs that the node was given.
    pub fn expiries(&self) -> Vec<Expiry> {
        let present = self.present.borrow().clone();
        present.map_or_else(Vec::new, |present| present.expiries.clone())
    }

    /// The users whose most recently seen certificate will soon be rejected.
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

    /// Whether these authorities are in effect. A certificate file that cannot be read prevents that.
    pub fn uses(&self, authorities: &Authorities) -> bool {
        let present = self.present.borrow();
        present
            .as_ref()
            .is_some_and(|present| present.authorities.as_ref() == Some(authorities))
    }

    /// Performs the handshake, if the client starts one. Failures are logged, because most clients hide the cause from
    /// their users. With `is_lenient`, a client certificate is optional regardless of the settings.
    ///
    /// # Errors
    /// If either side rejects the other's certificate, or the client aborts the handshake.
    pub async fn accept(&self, stream: TcpStream, is_lenient: bool) -> io::Result<Accepted> {
        if !starts_handshake(&stream).await? {
            let stream = NetStream::plain(stream);
            return Ok(Accepted { stream, user: None });
        }
        let peer = stream.peer_addr()?;
        // Before the configuration is read, or a change during the handshake would be missed.
        let (rules, mut changes) = (self.rules.subscribe(), self.present.subscribe());
        let present = changes
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|value| value.clone());
        let present = present.ok_or(io::ErrorKind::NotConnected)?;
        let config = if is_lenient {
            &present.lenient
        } else {
            &present.config
        };
        let accepted = TlsAcceptor::from(Arc::clone(config)).accept(stream).await;
        if let Err(error) = &accepted
            // Health checks of load balancers connect and close immediately.
            && error.kind() != io::ErrorKind::UnexpectedEof
            && self.may_log()
        {
            tracing::warn!(%peer, %error, "a TLS handshake failed");
        }
        let mut stream = NetStream::secured(accepted?.into());
        let user = (stream.peer()).map(|peer| self.users.note(peer, &present.own_issuers));
        if user.is_some() {
            let chain = stream.chain().to_vec();
            stream.guard = Some(Guard::new(Party { chain, node: None }, rules));
        }
        Ok(Accepted { stream, user })
    }

    /// Rate-limits log lines about failed handshakes, which any client can cause.
    fn may_log(&self) -> bool {
        let now = Instant::now();
        let mut last = self.last_line.lock();
        let is_due = last.is_none_or(|last| now - last >= LOG_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }

    /// Periodically reloads the files, and renews a certificate from the cluster's authority before it expires.
    /// Connections whose certificates are no longer trusted are closed.
    pub async fn follow(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let own = Arc::clone(&self);
            // A network file system can block for a long time. `refresh_or_log` logs its own errors.
            let _ = tokio::task::spawn_blocking(move || own.refresh_or_log()).await;
        }
    }

    /// Keeps the last certificate on error: the certificate and key files are not replaced atomically, so they may
    /// briefly mismatch.
    fn refresh_or_log(&self) {
        match self.refresh() {
            Ok(true) => tracing::info!("uses a new certificate for clients"),
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "keeps the last certificate for clients"),
        }
    }

    /// Reloads the configuration, and returns whether it changed. An error is reported only once for the same inputs.
    fn refresh(&self) -> Result<bool, TlsError> {
        let mut seen = self.seen.lock();
        let client_ca = self.settings.client_ca.as_deref();
        let texts = Texts::read(self.settings.files.as_ref(), client_ca);
        let authorities = self.authorities.lock().clone();
        let mut hasher = DefaultHasher::new();
        (texts.as_ref().ok(), &authorities).hash(&mut hasher);
        let hash = hasher.finish();
        if std::mem::replace(&mut *seen, hash) == hash && !self.needs_renewal() {
            return Ok(false);
        }
        let texts = texts?;
        let subject = self.names.first().map_or("rkv", String::as_str);
        let (chain, key) = match (texts.pair()?, &authorities) {
            (Some(pair), _) => pair,
            (None, Some(authorities)) => {
                issue(&authorities.clients, Purpose::Server, subject, &self.names)?.into_der()
            }
            (None, None) if self.settings.is_self_signed => {
                let authority = found("rkv self-signed")?;
                issue(&authority, Purpose::Server, subject, &self.names)?.into_der()
            }
            (None, None) => return Ok(false),
        };
        let own_roots = authorities
            .as_ref()
            .map(Authorities::client_roots)
            .unwrap_or_default();
        let trusted = texts.trusted(&own_roots)?;
        let configure = |needs_certificate| {
            let verifier = verifier(&trusted, needs_certificate)?;
            let pair = (chain.clone(), key.clone_key());
            let config = config(pair, verifier.clone(), &self.settings.protocols)?;
            Ok((Arc::new(config), verifier))
        };
        let unusable = |source| self.unusable(source);
        let (lenient, verifier) = configure(false).map_err(unusable)?;
        let (config, _) = configure(self.clients() == TlsClients::Certified).map_err(unusable)?;
        let expiries = [
            Expiry::of_chain(Usage::Server, &chain),
            texts.ca_expiry(Usage::ClientCa),
        ];
        self.present.send_replace(Some(Arc::new(Present {
            config,
            lenient,
            contents: chain.first().and_then(Contents::of).unwrap_or_default(),
            expiries: expiries.into_iter().flatten().collect(),
            own_issuers: Contents::all_of(&own_roots).map(|ca| ca.subject).collect(),
            authorities,
        })));
        self.rules.send_modify(|rules| rules.verifier = verifier);
        Ok(true)
    }

    /// Uses the wall clock, because clients check expiry against theirs.
    fn needs_renewal(&self) -> bool {
        let present = self.present.borrow();
        self.settings.files.is_none()
            && present
                .as_ref()
                .is_some_and(|present| present.contents.needs_renewal(now()))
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
    use crate::testing::open;

    fn write(files: &TlsFiles, made: &CertifiedKey<KeyPair>) {
        fs::write(&files.certificate, made.cert.pem()).unwrap();
        fs::write(&files.key, made.signing_key.serialize_pem()).unwrap();
    }

    #[test]
    fn a_new_certificate_is_loaded_only_when_its_matching_key_is_present() {
        let folder = tempfile::tempdir().unwrap();
        let files = TlsFiles {
            certificate: folder.path().join("node.crt"),
            key: folder.path().join("node.key"),
        };
        let [first, second] =
            [(); 2].map(|()| generate_simple_self_signed(["a".to_owned()]).unwrap());
        write(&files, &first);
        let certificate = open(&files, None).unwrap();
        let present = || certificate.present.borrow().clone().unwrap();
        let before = present();
        certificate.refresh_or_log();
        assert!(Arc::ptr_eq(&before, &present()));

        fs::write(&files.certificate, second.cert.pem()).unwrap();
        certificate.refresh_or_log();
        assert!(Arc::ptr_eq(&before, &present()));
        let error = open(&files, None).unwrap_err().to_string();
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
    fn an_invalid_certificate_or_key_file_gives_an_error_with_the_cause() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let files = TlsFiles {
            certificate: path.clone(),
            key: path.clone(),
        };
        let refused = || open(&files, None).unwrap_err().to_string();
        assert!(refused().starts_with("cannot read"));
        fs::write(&path, "no PEM").unwrap();
        let error = refused();
        assert!(
            error.contains("no certificate") && error.contains("file"),
            "{error}"
        );
        let made = generate_simple_self_signed(["a".to_owned()]).unwrap();
        fs::write(&path, made.cert.pem()).unwrap();
        assert!(refused().contains("no private key"));
        let key =
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
        fs::write(&path, fs::read_to_string(&path).unwrap() + key).unwrap();
        assert!(refused().contains("is encrypted"));
    }
}
