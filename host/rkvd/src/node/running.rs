//! A running node.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use rkv_switch::Switches;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::decision::{Joining, decide};
use super::error::{Failed, StartError};
use super::identity::Addresses;
use super::inspect::Facts;
use super::join::{Credentials, join};
use super::open::open;
use super::serve::{self, serve};
use super::{Secrets, agreement, found, inspect, old_data, secure};
use rkv_raft::Consensus;
use rkv_server::Settings;
use rkv_status::Status;
use rkv_storage::{DataDir, StorageError};
use rkv_types::config::Config;

/// Timeouts of the steps of a shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node waits for an active module before it reports that it is ready.
const MODULE_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A node that takes part in its cluster and serves clients.
#[derive(Debug)]
pub(crate) struct Node {
    pub(super) consensus: Arc<Consensus>,
    status: Arc<Status>,
    /// Stops the server for clients, and waits for it. `None` until the node serves clients.
    http: Option<(CancellationToken, JoinHandle<()>)>,
    data_dir: DataDir,
    failures: mpsc::UnboundedReceiver<Failed>,
}

impl Node {
    /// Starts a node: creates a cluster, joins one, or continues as a member. Returns when the node
    /// is a member and serves requests, or with `None` if `interruption` completes first.
    ///
    /// # Errors
    /// If the node cannot start, or the cluster refuses it.
    pub(crate) async fn start(
        config: Config,
        interruption: impl Future<Output = ()>,
    ) -> Result<Option<Self>, StartError> {
        let settings = serve::settings(&config)?;
        let secrets = Secrets::read(&config)?;
        old_data::refuse(&config.data_dir)?;
        let data_dir = DataDir::open(&config.data_dir)?;
        let facts = inspect::directory(&config, &data_dir)?;
        decide(&facts)?;
        if facts.log.is_none() {
            // Before the node founds a cluster or calls its peers.
            let is_invited = Credentials::of(&config).is_invited();
            agreement::expect_protection(&config, is_invited, agreement::Protection::default())?;
        }
        let mut interruption = pin!(interruption);
        let (consensus, addresses) = tokio::select! {
            opened = open(&config, &secrets, &data_dir) => opened?,
            () = &mut interruption => return Ok(None),
        };
        data_dir.room_wait().set_enabled(true);
        let (fail, failures) = mpsc::unbounded_channel();
        let mut node = Self {
            status: Status::of(&consensus.node),
            consensus,
            http: None,
            data_dir,
            failures,
        };
        let taking_part = node.take_part(&config, facts, secrets, addresses, settings, fail);
        let result = tokio::select! {
            result = taking_part => match result {
                Ok(()) => return Ok(Some(node)),
                Err(error) => Err(error),
            },
            () = interruption => Ok(None),
        };
        // Tasks must outlive neither the lock of the data directory nor the runtime's timer.
        let _ = node.shutdown().await;
        result
    }

    /// Serves peers and clients, and makes the node a member.
    async fn take_part(
        &mut self,
        config: &Config,
        mut facts: Facts,
        secrets: Secrets,
        addresses: Addresses,
        mut settings: Settings,
        fail: mpsc::UnboundedSender<Failed>,
    ) -> Result<(), StartError> {
        let consensus = &self.consensus;
        facts.member = Some(inspect::member(&consensus.node));
        let plan = decide(&facts)?;
        if let Some(found) = plan.stays_out {
            consensus.node.declare_set_back(found);
        }

        let mut credentials = Credentials::of(config);
        let is_new = matches!(plan.joining, Some(Joining::NewByName | Joining::NewById));
        let expects_tls = (is_new && credentials.settle()?) || secrets.join.is_some();
        let root_password = secrets.root_password.as_deref();
        agreement::expect_agreement(config, consensus, &credentials, root_password).await?;
        let has_authorities = secure::newest_authorities(consensus)?.is_some();
        if settings.certificate.is_none() && (expects_tls || has_authorities) {
            tracing::info!(
                "the cluster has certificates, so this node uses TLS also without --secure"
            );
            settings.certificate = Some(serve::certificate(config)?);
        }
        let lacks_proof = config.initial_cluster.is_some() && config.join_proof.is_none();
        if lacks_proof && has_authorities {
            tracing::warn!(
                "TLS between nodes cannot be turned off, and an empty node can join only if all nodes have a secret or peer \
                 certificates: give them again"
            );
        }
        let (has_tls, markers) = (settings.certificate.is_some(), self.data_dir.markers());
        let status = Arc::clone(&self.status);
        let switches = Switches::start(
            Arc::clone(consensus),
            status,
            rkv_bundled::KV,
            &rkv_bundled::RULES,
        );
        // Before the node joins, because the leader calls it before it answers.
        let serving = serve(
            config, &secrets, &switches, addresses, settings, markers, &fail,
        );
        self.http = Some(serving.await?);

        if plan.founds {
            found::found(config, &switches, secrets.root_password).await?;
        }
        consensus.elections.elect_if_alone().await;
        if let Some(joining) = plan.joining {
            join(config, consensus, joining, credentials, has_tls, fail).await?;
        }
        report_ready(config, consensus, has_tls).await;
        Ok(())
    }

    /// The status and health of the node.
    pub(crate) fn status(&self) -> &Arc<Status> {
        &self.status
    }

    /// Waits until this node cannot go on.
    pub(crate) async fn failed(&mut self) -> Failed {
        let node = &self.consensus.node;
        tokio::select! {
            Some(failure) = self.failures.recv() => failure,
            () = node.wait_stopped() => {
                let reason = node.stopped();
                Failed::Stopped(reason.unwrap_or_else(|| "raft has ended".to_owned()))
            }
        }
    }

    /// Shuts the node down:
    ///
    /// 1. transfers leadership, while everything still works;
    /// 2. stops accepting HTTP connections, and completes requests in progress;
    /// 3. stops Raft, so that nothing is proposed, appended or applied;
    /// 4. stops the server for peers and the background tasks;
    /// 5. writes the rest of the log to disk;
    /// 6. closes the state machines;
    /// 7. unlocks the data directory.
    ///
    /// # Errors
    /// If the rest of the log could not be written.
    pub(crate) async fn shutdown(self) -> Result<(), StorageError> {
        tracing::info!("shutting down");
        // A write that waits for disk space would block the following steps.
        self.data_dir.room_wait().set_enabled(false);
        self.consensus
            .leadership
            .transfer_now(TRANSFER_TIMEOUT)
            .await;
        if let Some((stop, server)) = self.http {
            stop.cancel();
            if let Err(panic) = server.await {
                tracing::error!(%panic, "the HTTP server ended early");
            }
        }
        // Followers may still wait for commands that they forwarded.
        let node = &self.consensus.node;
        node.finish_proposals(TRANSFER_TIMEOUT).await;
        if let Err(error) = node.raft.shutdown().await {
            tracing::error!(%error, "raft did not stop cleanly");
        }
        let running = node.tasks.stop(STOP_TIMEOUT).await;
        if running > 0 {
            tracing::warn!(running, "some tasks did not stop in time");
        }
        let (log, machines) = (node.log.clone(), node.machines.clone());
        let closed = tokio::task::spawn_blocking(move || log.close()).await;
        if let Ok(Err(error)) = &closed {
            tracing::error!(%error, "the log was not closed cleanly");
        }
        drop((self.consensus, self.status));
        if tokio::time::timeout(STOP_TIMEOUT, machines.close())
            .await
            .is_err()
        {
            tracing::warn!("a state machine did not stop in time");
        }
        drop(self.data_dir);
        tracing::info!("stopped");
        closed.unwrap_or(Err(StorageError::Closed))
    }
}

async fn report_ready(config: &Config, consensus: &Consensus, has_tls: bool) {
    // A new node should be able to answer requests when it reports that it is ready. After a
    // restart that can depend on other nodes, so the wait is limited.
    let node = &consensus.node;
    let recorded = async {
        while node.has_outdated_entry(&node.view()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // The check `voter` keeps failing after the timeout.
    let _ = tokio::time::timeout(MODULE_TIMEOUT, recorded).await;
    let active = consensus.main.handle.wait_for(|view| view.active.is_some());
    if tokio::time::timeout(MODULE_TIMEOUT, active).await.is_err() {
        tracing::warn!("no module is active yet: waiting for the cluster");
    }
    if let Some(warning) = rkv_server::open_warning(consensus).filter(|_| config.insecure) {
        tracing::warn!("{warning}");
    }
    let local = &consensus.node.local;
    if config.has_console {
        let scheme = if has_tls { "https" } else { "http" };
        tracing::info!("the console is at {scheme}://{}/console/", local.http_addr);
    }
    tracing::info!(
        id = local.id, raft_addr = %local.raft_addr, server_addr = %local.http_addr, "ready"
    );
}
