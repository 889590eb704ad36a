//! Certificates of the cluster's own: makes them, and lets this node use them.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rkv_auth::{Authorities, Founding, Kind, ROOT};
use rkv_net::authority::{self, Purpose, issue};
use rkv_net::tls::{Certificate, RENEWAL};
use rkv_raft::{ClientCommand, Consensus, ProposeError};
use rkv_types::config::Config;
use tokio::time::timeout;

/// How often a leader looks whether the cluster can go a step further.
const INTERVAL: Duration = Duration::from_secs(2);

/// Where the data directory has the files for clients.
const CLIENT_FOLDER: &str = "client";

/// Why the cluster has no certificates yet.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecureError {
    #[error("cannot make certificates: {0}")]
    Issue(#[from] rcgen::Error),
    #[error("cannot write {}: {source}", .path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// Gives a new cluster its certificates and the user root.
pub(super) struct Founder {
    folder: PathBuf,
    endpoint: String,
    /// Made once: after an attempt with an unknown outcome, the files must still fit.
    founding: Option<Founding>,
}

impl Founder {
    /// `None` unless the cluster is to be secure.
    pub(super) fn of(config: &Config, consensus: &Consensus) -> Option<Self> {
        config.secure.then(|| Self {
            folder: config.data_dir.join(CLIENT_FOLDER),
            endpoint: format!("https://{}", consensus.node.local.http_addr),
            founding: None,
        })
    }

    /// Founds the security of a cluster that has no module yet, unless that was done.
    pub(super) async fn found(&mut self, consensus: &Consensus) -> Result<(), SecureError> {
        if consensus.auth().authorities.is_some() {
            return Ok(());
        }
        let founding = match &self.founding {
            Some(founding) => founding.clone(),
            None => self.prepare(consensus).await?,
        };
        self.founding = Some(founding.clone());
        let found = Kind::Found(founding);
        consensus.node.change_authorities(found).await?;
        tracing::info!(files = %self.folder.display(), "made the certificates of the cluster, and the user root");
        Ok(())
    }

    async fn prepare(&self, consensus: &Consensus) -> Result<Founding, SecureError> {
        let authorities = new_authorities(consensus)?;
        let (password, hash) = rkv_server::new_password().await?;
        let root = issue(&authorities.clients, Purpose::User, ROOT, &[])?;
        let authority = &authorities.clients.certificate;
        let environment = self.environment();
        for (name, text) in [
            ("ca.crt", authority),
            ("root.crt", &root.certificate()),
            ("root.key", &root.key()),
            ("root.password", &password),
            ("env", &environment),
        ] {
            write_secret(&self.folder, name, text)?;
        }
        Ok(Founding {
            authorities,
            root_password: Some(hash),
        })
    }

    /// A script that makes `rkv` use the other files.
    fn environment(&self) -> String {
        let folder = absolute(&self.folder).unwrap_or_else(|_| self.folder.clone());
        let quoted = |name: &str| {
            let path = folder.join(name).display().to_string();
            format!("'{}'", path.replace('\'', r"'\''"))
        };
        format!(
            "export RKV_ENDPOINTS={}\nexport RKV_CACERT={}\nexport RKV_CERT={}\nexport RKV_KEY={}\n",
            self.endpoint,
            quoted("ca.crt"),
            quoted("root.crt"),
            quoted("root.key"),
        )
    }

    /// Prints how to use the cluster and how to add a node. To standard output, not to the log, as logs are kept and the
    /// invitation is a secret.
    pub(super) async fn explain(&self, consensus: &Consensus) {
        let invitation = rkv_server::invite(consensus).await;
        let invitation = invitation.unwrap_or_else(|| "\"$(rkv node invite)\"".to_owned());
        println!(
            "The cluster uses TLS, and has the user root. To use it on this machine:\n\n  \
             . {}\n  rkv status\n\n\
             To add a node within 30 minutes (later, `rkv node invite` prints a new invitation):\n\n  \
             rkvd --id 2 --join {invitation}\n",
            self.folder.join("env").display()
        );
    }
}

fn new_authorities(consensus: &Consensus) -> Result<Authorities, SecureError> {
    let cluster = consensus.node.local.cluster();
    let cluster = cluster.map_or_else(String::new, |cluster| cluster.to_string());
    Ok(Authorities {
        nodes: authority::found(&format!("rkv nodes {cluster}"))?,
        clients: authority::found(&format!("rkv {cluster}"))?,
        are_required: false,
    })
}

/// Writes a file that only this user can read.
fn write_secret(folder: &Path, name: &str, text: &str) -> Result<(), SecureError> {
    let path = folder.join(name);
    let write = || {
        let mut folders = DirBuilder::new();
        folders.recursive(true).mode(0o700).create(folder)?;
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        File::open(folder)?.sync_all()
    };
    write().map_err(|source| SecureError::Write {
        path: path.clone(),
        source,
    })
}

/// Sets the password that `rkvd reset-root` has left, as soon as the cluster can.
pub(super) async fn reset_root(consensus: Arc<Consensus>) {
    let local = &consensus.node.local;
    let user = match local.new_password() {
        Ok(Some(user)) => user,
        Ok(None) => return,
        Err(error) => {
            tracing::error!(%error, "cannot read the new password of root");
            return;
        }
    };
    loop {
        let change = Kind::SetPassword(user.clone()).into();
        let _ = consensus.catch_up().await;
        let set = consensus.main.commands.propose(ClientCommand {
            change: Some(change),
            auth_revision: consensus.auth().checked_revision(),
            is_small: true,
            ..ClientCommand::default()
        });
        match set.await {
            Ok(_) => tracing::info!("root has the password that `rkvd reset-root` has printed"),
            Err(ProposeError::Refused(failure)) => {
                tracing::error!(reason = failure.message, "root has no new password");
            }
            Err(error) => {
                tracing::warn!(%error, "root has no new password yet");
                tokio::time::sleep(INTERVAL).await;
                continue;
            }
        }
        if let Err(error) = local.forget_new_password() {
            tracing::error!(%error, "the password of root is set again at the next start");
        }
        return;
    }
}

/// Lets this node use the authorities of its cluster whenever they change, renews its certificates, and takes the cluster
/// further while this node leads. `is_wanted` says whether a cluster without certificates is to get some.
pub(super) async fn follow(
    consensus: Arc<Consensus>,
    certificate: Option<Arc<Certificate>>,
    is_wanted: bool,
) {
    let mut clusters = consensus.node.machines.clusters();
    let local = &consensus.node.local;
    let mut seen = None;
    let mut used = None;
    let mut renewed = Instant::now();
    let mut last_reason = String::new();
    loop {
        let has_changed = clusters.wait_for(|cluster| {
            let is_seen = |seen: &Arc<_>| Arc::ptr_eq(seen, &cluster.auth);
            !seen.as_ref().is_some_and(is_seen)
        });
        // Unless something has changed, it is time for a look at the other members.
        let _ = timeout(INTERVAL, has_changed).await;
        let auth = consensus.auth();
        if let Some(authorities) = &auth.authorities
            && (used.as_ref() != Some(authorities) || renewed.elapsed() > RENEWAL)
        {
            renewed = Instant::now();
            match local.use_authorities(authorities.clone()).await {
                Ok(()) => used = Some(authorities.clone()),
                Err(error) => tracing::error!(%error, "cannot use the certificates of the cluster"),
            }
            if let Some(certificate) = &certificate {
                certificate.use_authority(authorities.clients.clone());
            }
        }
        if consensus.node.view().is_leader()
            && let Err(error) = advance(&consensus, auth.authorities.as_ref(), is_wanted).await
        {
            let reason = error.to_string();
            if reason != last_reason {
                tracing::warn!(reason, "the nodes do not use certificates yet");
                last_reason = reason;
            }
        }
        seen = Some(auth);
    }
}

/// Takes a running cluster one step towards certificates.
async fn advance(
    consensus: &Consensus,
    authorities: Option<&Authorities>,
    is_wanted: bool,
) -> Result<(), SecureError> {
    match authorities {
        // A new cluster gets them from its founder, with the user root.
        None if is_wanted && consensus.main.fsm.active().is_some() => {
            let founding = Founding {
                authorities: new_authorities(consensus)?,
                root_password: None,
            };
            let found = Kind::Found(founding);
            consensus.node.change_authorities(found).await?;
        }
        Some(authorities)
            if !authorities.are_required && consensus.node.members_have_certificates().await =>
        {
            let require = Kind::RequireCertificates(true);
            consensus.node.change_authorities(require).await?;
            tracing::info!("all nodes have certificates, and accept each other only by them now");
        }
        _ => {}
    }
    Ok(())
}
