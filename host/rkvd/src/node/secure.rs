//! The certificates of a secure cluster: creates them, and puts them into use on this node.

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rkv_auth::{Authorities, AuthorityPair, Founding, Kind};
use rkv_net::authority::found_pair;
use rkv_net::tls::Certificate;
use rkv_raft::{ClientCommand, Consensus, ProposeError, Security};
use rkv_storage::StorageError;
use rkv_types::config::Config;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::client_files::ClientFiles;
use super::warnings;

/// How often a node checks its certificates, and a leader checks whether it can take the next step
/// towards requiring them.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long forwarded commands get to leave the connections that required certificates will close.
const GRACE: Duration = Duration::from_secs(1);

/// The warning of a node that should use TLS with other nodes, until the cluster requires certificates.
const NOT_REQUIRED: &str = "tls: connections between nodes may still lack TLS. That ends when all members run, with the \
    same settings for TLS. The leader's log names the missing members";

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
    files: ClientFiles,
    /// From `--root-password-file`.
    password: Option<String>,
    /// Created only once: after an attempt with an unknown outcome, the files already written must
    /// still match.
    founding: Option<Founding>,
}

impl Founder {
    /// `None` unless the cluster is to be secure.
    pub(super) fn of(
        config: &Config,
        consensus: &Consensus,
        password: Option<String>,
    ) -> Option<Self> {
        config.secure.then(|| Self {
            files: ClientFiles::of(&config.data_dir, &consensus.node.local.http_addr),
            password,
            founding: None,
        })
    }

    /// Creates the certificate authorities and the user root of a cluster that has no module yet,
    /// unless they exist.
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
        tracing::info!("made the certificates of the cluster, and the user root");
        Ok(())
    }

    async fn prepare(&self, consensus: &Consensus) -> Result<Founding, SecureError> {
        let authorities = new_authorities(consensus)?;
        let (random, hash) = match &self.password {
            Some(given) => (None, rkv_server::hash_password(given.clone()).await?),
            None => rkv_server::new_password()
                .await
                .map(|(new, hash)| (Some(new), hash))?,
        };
        block_in_place(|| self.files.create(&authorities, 0, random.as_deref()))?;
        Ok(Founding {
            authorities,
            root_password: Some(hash),
        })
    }

    /// Prints how to use the cluster and how to add a node. An invitation is a secret, so it is
    /// printed only to a terminal: any other output may end up in a log.
    pub(super) async fn explain(&self, consensus: &Consensus) {
        if consensus.node.local.listed.is_some() {
            let file = self.files.environment();
            tracing::info!(file = %file.display(), "the cluster has the user root: source this file to use it");
            return;
        }
        let invitation = if io::stdout().is_terminal() {
            rkv_server::invite(consensus).await
        } else {
            None
        };
        let (when, invitation) = match &invitation {
            Some(invitation) => (
                " within 30 minutes (later, `rkv node invite` prints a new invitation)",
                &invitation[..],
            ),
            None => ("", "\"$(rkv node invite)\""),
        };
        let text = format!(
            "The cluster uses TLS, and has the user root. To use it on this machine:\n\n  \
             . {}\n  rkv status\n\n\
             To add a node{when}:\n\n  \
             rkvd --id 2 --join {invitation}\n",
            self.files.environment().display()
        );
        // The terminal may be gone.
        let _ = block_in_place(|| writeln!(io::stdout(), "{text}"));
    }
}

fn new_authorities(consensus: &Consensus) -> Result<Authorities, SecureError> {
    let cluster = consensus
        .node
        .local
        .cluster()
        .ok_or(ProposeError::NoLeader)?;
    let AuthorityPair { nodes, clients } = found_pair(cluster, None)?;
    Ok(Authorities {
        nodes,
        clients,
        ..Authorities::default()
    })
}

/// Sets the password that `rkvd reset-root` has stored, retrying until the cluster has applied or
/// refused the change.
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
            change: Some(Box::new(change)),
            auth_revision: consensus.auth().checked_revision(),
            is_small: true,
            ..ClientCommand::default()
        });
        match set.await {
            Ok(_) => tracing::info!("root has the password that `rkvd reset-root` has printed"),
            Err(ProposeError::Refused(failure, _)) => {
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

/// The newest authorities that this node knows. A node that has just joined stores them before it
/// applies the log entry that contains them.
pub(super) fn newest_authorities(
    consensus: &Consensus,
) -> Result<Option<Authorities>, StorageError> {
    let applied = consensus.auth().authorities.clone();
    Ok(
        match (consensus.node.local.stored_authorities()?, applied) {
            (Some(stored), Some(applied)) if stored.is_newer_than(&applied) => Some(stored),
            (stored, applied) => applied.or(stored),
        },
    )
}

/// Keeps the certificates of a node up to date.
pub(super) struct Keeper {
    consensus: Arc<Consensus>,
    certificate: Option<Arc<Certificate>>,
    files: ClientFiles,
    /// Whether a cluster without certificates should get them.
    is_wanted: bool,
    /// From `--root-password-file`.
    root_password: Option<String>,
    /// The authorities that this node has stored, and uses for connections to other nodes.
    used: Option<Authorities>,
    /// The warnings of the last round, which are not logged again.
    logged: Vec<(String, String)>,
}

impl Keeper {
    pub(super) fn new(
        config: &Config,
        consensus: &Arc<Consensus>,
        certificate: Option<Arc<Certificate>>,
        root_password: Option<String>,
    ) -> Self {
        warnings::log_settings(config);
        Self {
            consensus: Arc::clone(consensus),
            certificate,
            files: ClientFiles::of(&config.data_dir, &consensus.node.local.http_addr),
            is_wanted: config.secure || config.join_proof.is_some(),
            root_password,
            used: None,
            logged: Vec::new(),
        }
    }

    /// Uses the newest authorities.
    pub(super) async fn adopt(&mut self) -> Result<(), StorageError> {
        let newest = block_in_place(|| newest_authorities(&self.consensus))?;
        let Some(newest) = newest.filter(|newest| self.used.as_ref() != Some(newest)) else {
            return Ok(());
        };
        if let Some(certificate) = &self.certificate {
            block_in_place(|| certificate.use_authorities(newest.clone()));
        }
        self.consensus
            .node
            .local
            .use_authorities(newest.clone())
            .await?;
        if newest.are_required && !self.requires_certificates() {
            tracing::info!(
                "all connections of this node with other nodes need the cluster's certificates now"
            );
        }
        self.used = Some(newest);
        Ok(())
    }

    fn requires_certificates(&self) -> bool {
        self.used.as_ref().is_some_and(|used| used.are_required)
    }

    /// Follows the cluster's authorities and keeps root's files valid. While this node leads, also
    /// calls `advance`.
    pub(super) async fn run(mut self) {
        let mut clusters = self.consensus.node.machines.clusters();
        loop {
            let auth = self.consensus.auth();
            let mut failures = Vec::new();
            let mut fail = |what: &str, error: &dyn std::error::Error| {
                failures.push((what.to_owned(), error.to_string()))
            };
            if let Err(error) = self.adopt().await {
                fail(
                    "certificate: the node cannot use the authorities of its cluster",
                    &error,
                );
            }
            if let Err(error) = block_in_place(|| self.files.refresh(&auth)) {
                fail("certificate: the files of root cannot be renewed", &error);
            }
            let mut missing = Vec::new();
            if self.consensus.node.view().is_leader() {
                let root_password = self.root_password.clone().filter(|_| !auth.enabled);
                if root_password.is_some()
                    && auth.authorities.is_none()
                    && let Err(error) = self.files.request()
                {
                    fail("certificate: the files of root cannot be written", &error);
                }
                match advance(
                    &self.consensus,
                    auth.authorities.as_ref(),
                    self.is_wanted,
                    root_password,
                )
                .await
                {
                    Ok(members) => missing = members,
                    Err(error) => fail("certificate: the nodes do not use them yet", &error),
                }
            }
            let expects_tls = self.is_wanted || self.used.is_some();
            if expects_tls && !self.requires_certificates() && self.consensus.node.has_peers() {
                failures.push((NOT_REQUIRED.to_owned(), missing.join("; ")));
            }
            let id = self.consensus.node.local.id;
            failures.extend(warnings::of(id, &auth, self.certificate.as_deref()));
            self.report(failures);
            let has_changed = clusters.wait_for(|cluster| {
                cluster.auth.authorities != auth.authorities
                    || cluster.auth.revision() != auth.revision()
            });
            let _ = timeout(INTERVAL, has_changed).await;
        }
    }

    /// Publishes the warnings, and logs the new ones with their details.
    fn report(&mut self, warnings: Vec<(String, String)>) {
        for (warning, details) in warnings
            .iter()
            .filter(|warning| !self.logged.contains(warning))
        {
            tracing::warn!(
                details = Some(details).filter(|details| !details.is_empty()),
                "{warning}"
            );
        }
        let is_served = |used: &&Authorities| {
            self.certificate
                .as_ref()
                .is_none_or(|certificate| certificate.uses(used))
        };
        *self.consensus.node.local.security.lock() = Security {
            steps: self.used.as_ref().filter(is_served).map(|used| used.steps),
            warnings: warnings
                .iter()
                .map(|(warning, _)| warning.clone())
                .collect(),
        };
        self.logged = warnings;
    }
}

/// Takes the next step in securing a running cluster: first creates the authorities, then requires
/// certificates between nodes. Returns the members that prevent the step, with the reasons. With
/// `root_password`, the first step also turns authentication on.
async fn advance(
    consensus: &Consensus,
    authorities: Option<&Authorities>,
    is_wanted: bool,
    root_password: Option<String>,
) -> Result<Vec<String>, SecureError> {
    let node = &consensus.node;
    let step = match authorities {
        // Only a cluster that already has a module: a new cluster gets its authorities from its
        // founder, with the user root.
        None if is_wanted && consensus.main.handle.active().is_some() => {
            // The keys of the authorities are replicated, and a node with a proof for joins sends them only with TLS.
            let missing = node.members_without_join_proof().await;
            if !missing.is_empty() {
                return Ok(missing);
            }
            let root_password = match root_password {
                Some(password) => Some(rkv_server::hash_password(password).await?),
                None => None,
            };
            Kind::Found(Founding {
                authorities: new_authorities(consensus)?,
                root_password,
            })
        }
        Some(authorities) if !authorities.are_required => {
            let mut missing = node.members_without_certificates().await;
            if missing.is_empty() && node.has_peers() {
                tokio::time::sleep(GRACE).await;
                missing = node.members_without_certificates().await;
            }
            if !missing.is_empty() {
                return Ok(missing);
            }
            Kind::RequireCertificates(true)
        }
        _ => return Ok(Vec::new()),
    };
    node.change_authorities(step).await?;
    Ok(Vec::new())
}
