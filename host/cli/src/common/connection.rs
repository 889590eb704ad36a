//! The nodes and credentials of a command, and the client for them.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::bail;
use rkv_client::Client;
use serde::{Deserialize, Serialize};

use crate::Misuse;
use crate::args::Connect;
use crate::common::input::{path_variable, variable};
use crate::common::{certificate, password};

const TIMEOUT: Duration = Duration::from_secs(15);

/// How often to check whether a file exists.
const FILE_PAUSE: Duration = Duration::from_millis(200);

/// Connection settings other than the nodes.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    pub(crate) cacert: Option<PathBuf>,
    pub(crate) cert: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    /// NAME or NAME:PASSWORD.
    user: Option<String>,
    /// Takes precedence over `user`.
    #[serde(skip)]
    token: Option<String>,
    timeout: Option<Duration>,
}

impl Settings {
    pub(crate) fn of_flags(flags: &Connect) -> Self {
        Self {
            cacert: flags.cacert.clone(),
            cert: flags.tls_cert.clone(),
            key: flags.tls_key.clone(),
            user: flags.identity.clone(),
            token: None,
            timeout: flags.timeout,
        }
    }

    pub(super) fn of_environment() -> Self {
        Self {
            cacert: path_variable("RKV_CACERT"),
            cert: path_variable("RKV_CERT"),
            key: path_variable("RKV_KEY"),
            user: variable("RKV_USER"),
            token: variable("RKV_TOKEN"),
            timeout: None,
        }
    }

    /// Fills the unset fields from `others`.
    pub(crate) fn or(self, others: Self) -> Self {
        Self {
            cacert: self.cacert.or(others.cacert),
            cert: self.cert.or(others.cert),
            key: self.key.or(others.key),
            token: self.token.or(others.token.filter(|_| self.user.is_none())),
            user: self.user.or(others.user),
            timeout: self.timeout.or(others.timeout),
        }
    }

    /// The name of the user, and its password if that is given.
    pub(crate) fn user(&self) -> Option<(&str, Option<&str>)> {
        let user = self.user.as_deref()?;
        Some(match user.split_once(':') {
            Some((name, password)) => (name, Some(password)),
            None => (user, None),
        })
    }
}

pub(crate) struct Connection {
    pub(crate) nodes: String,
    pub(crate) settings: Settings,
}

impl Connection {
    pub(crate) fn timeout(&self) -> Duration {
        self.settings.timeout.unwrap_or(TIMEOUT)
    }

    pub(crate) fn with_ca(&self, client: &Client) -> anyhow::Result<Client> {
        match &self.settings.cacert {
            Some(path) => Ok(client.with_ca_file(path)?),
            None => Ok(client.clone()),
        }
    }

    pub(crate) fn with_certificate(&self, client: &Client) -> anyhow::Result<Client> {
        match (&self.settings.cert, &self.settings.key) {
            // An expired certificate would fail the handshake, which would also prevent a login by password.
            (Some(path), Some(_)) if certificate::has_expired(path) => Ok(client.clone()),
            (Some(path), Some(key)) => Ok(client.with_certificate_files(path, key)?),
            (None, None) => Ok(client.clone()),
            (Some(_), None) => bail!(Misuse("a certificate needs its key: --key, or RKV_KEY")),
            (None, Some(_)) => bail!(Misuse("a key needs its certificate: --cert, or RKV_CERT")),
        }
    }

    /// A client without a password or a token.
    pub(crate) fn anonymous(&self) -> anyhow::Result<Client> {
        let client = Client::connect(&self.nodes)?;
        // Only the client's default timeout leaves further time for compiling a module.
        let client = match self.settings.timeout {
            Some(timeout) => client.with_timeout(timeout),
            None => client,
        };
        self.with_certificate(&self.with_ca(&client)?)
    }

    /// Asks for the user's password if it is not given.
    pub(crate) fn client(&self) -> anyhow::Result<Client> {
        let client = self.anonymous()?;
        Ok(match (&self.settings.token, self.settings.user()) {
            (Some(token), _) => client.with_token(token),
            (None, Some((name, Some(password)))) => client.with_password(name, password),
            (None, Some((name, None))) => client.with_password(name, password::present(name)?),
            (None, None) => client,
        })
    }

    /// Waits until the certificate and key files exist. A script may ask for invitations before the first node has
    /// written these files.
    pub(crate) async fn await_files(&self) {
        let settings = &self.settings;
        let files = [&settings.cacert, &settings.cert, &settings.key];
        let is_missing = |path: &PathBuf| fs::metadata(path).map_or(true, |file| file.len() == 0);
        let began = Instant::now();
        while files.into_iter().flatten().any(is_missing) && began.elapsed() < self.timeout() {
            tokio::time::sleep(FILE_PAUSE).await;
        }
    }
}
