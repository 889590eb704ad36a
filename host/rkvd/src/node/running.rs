//! A running node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::assemble::{Parts, StartError, assemble, serve_raft};
use super::join::{Credentials, JoinError, Standing, join, standing};
use super::secure::Founder;
use super::{descriptors, found, secure, upkeep};
use rkv_machine::Machines;
use rkv_net::tasks::Tasks;
use rkv_net::tls::Certificate;
use rkv_raft::{Consensus, watch_for_removal};
use rkv_server::{Audit, Server, Settings};
use rkv_storage::{DataDir, LogStore, Origin};
use rkv_types::config::{Config, TlsClients};

/// Timeouts of the steps of a shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node waits for an active module before it reports that it is ready.
const MODULE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a running node cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum Failed {
    /// The cluster refuses it. Only possible for a member that restarted with other addresses or before it became a
    /// voter, because it has to join again.
    #[error(transparent)]
    Refused(JoinError),
    /// An error of its disk, or of consensus. A new process starts from what is on the disk.
    #[error("this node cannot go on, and may after a restart: {0}")]
    Stopped(String),
}

/// A node that takes part in its cluster and serves clients.
#[derive(Debug)]
pub struct Node {
    consensus: Arc<Consensus>,
    tasks: Tasks,
    stop_http: CancellationToken,
    http: tokio::task::JoinHandle<()>,
    log: LogStore,
    machines: Machines,
    data_dir: DataDir,
    refused: oneshot::Receiver<JoinError>,
}

impl Node {
    /// Starts a node: creates a cluster, joins one, or continues as a member. Returns when the node
    /// is a member and serves requests.
    ///
    /// # Errors
    /// If the node cannot start, or the cluster refuses it.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let http_connections = descriptors::http_connections();
        let names = config.certificate_names();
        let certificate = config.tls.clone().map(|tls| Certificate::open(tls, names));
        let certificate = certificate.transpose()?.map(Arc::new);
        let audit = config.audit_log.clone().map(|path| {
            let failed = |source| StartError::Audit {
                path: path.clone(),
                source,
            };
            Audit::open(path.clone()).map(Arc::new).map_err(failed)
        });
        let audit = audit.transpose()?;
        let Parts {
            consensus,
            tasks,
            log,
            machines,
            raft_listener,
            http_listener,
            data_dir,
        } = assemble(&config).await?;
        if let Some(authorities) = consensus.node.local.stored_authorities()? {
            consensus.node.local.renew_certificate(&authorities)?;
            if let Some(certificate) = &certificate {
                certificate.use_authority(authorities.clients);
            }
        }
        let relayed = serve_raft(raft_listener, &consensus, &tasks);
        if let Some(certificate) = &certificate {
            tasks.spawn("certificate", Arc::clone(certificate).follow());
        }
        let follow = secure::follow(Arc::clone(&consensus), certificate.clone(), config.secure);
        tasks.spawn("certificates", follow);
        let settings = Settings {
            limits: config.limits.clone(),
            hosts: config.browser_hosts(),
            max_connections: http_connections,
            certificate,
            audit,
        };
        let server = Server::new(Arc::clone(&consensus), settings);
        let stop_http = server.stop();
        let (stop_streams, stopping) = (server.stop_streams(), Arc::clone(&consensus));
        tasks.spawn("event-streams", async move {
            // Raft has stopped, so there will be no more events.
            stopping.node.wait_stopped().await;
            stop_streams.cancel();
        });
        #[allow(
            clippy::disallowed_methods,
            reason = "the shutdown awaits it before it stops the tasks"
        )]
        let http = tokio::spawn(server.serve(http_listener, relayed, DRAIN_TIMEOUT));
        let snapshots = upkeep::take_snapshots(Arc::clone(&consensus), config.snapshots.clone());
        tasks.spawn("snapshots", snapshots);
        let follow_machines = Arc::clone(&consensus).follow_machines(config.checkpoint_interval);
        tasks.spawn("machines", follow_machines);
        let timeouts = config.timing.election_timeout_min..config.timing.election_timeout_max;
        let elections = consensus.elections.clone().run(timeouts);
        tasks.spawn("elections", elections);
        tasks.spawn("removal", watch_for_removal(Arc::clone(&consensus.node)));
        tasks.spawn("cluster", upkeep::follow_cluster(Arc::clone(&consensus)));
        tasks.spawn("reset-root", secure::reset_root(Arc::clone(&consensus)));
        let (refusal, refused) = oneshot::channel();

        if consensus.node.local.origin == Origin::Bootstrap {
            let module = found::first_module(&config, &consensus).await?;
            found::initialize(&consensus).await?;
            let founder = Arc::clone(&consensus);
            let security = Founder::of(&config, &consensus);
            tasks.spawn("first-module", async move {
                found::activate_first(&founder, module, security).await;
            });
        }
        consensus.elections.elect_if_alone().await;
        let credentials = Credentials {
            token_file: config.join_token_file.clone(),
            ca: config.tls_ca.clone(),
            invitation: config.invitation.clone(),
        };
        match standing(&consensus) {
            Standing::Voter => {}
            Standing::NotMember if consensus.node.local.origin == Origin::Bootstrap => {}
            Standing::NotMember => join(&consensus, &config.join, &credentials).await?,
            Standing::Pending(members) => {
                let mut targets = config.join.clone();
                // The others use TLS if this one has to.
                let scheme = match &config.tls {
                    Some(tls) if tls.clients != TlsClients::Optional => "https://",
                    _ => "",
                };
                let members = members.into_iter().map(|member| member.http_addr);
                // This node itself can be the leader, or the only member.
                let own = consensus.node.local.http_addr.clone();
                let members = members.chain([own]);
                targets.extend(members.map(|addr| format!("{scheme}{addr}")));
                let asking = Arc::clone(&consensus);
                tasks.spawn("rejoin", async move {
                    match join(&asking, &targets, &credentials).await {
                        Ok(()) => {}
                        // It is a member, and works at its old address or as a learner.
                        Err(error @ JoinError::NoToken) => {
                            tracing::error!(%error, "the others do not know the new address of this node");
                        }
                        // Fails if the node is shutting down.
                        Err(error) => drop(refusal.send(error)),
                    }
                });
            }
        }
        // A new node should be able to answer requests when it reports that it is ready. After a
        // restart that can depend on other nodes, so the wait is limited.
        let active = tokio::time::timeout(
            MODULE_TIMEOUT,
            consensus.main.fsm.wait_for(|view| view.active.is_some()),
        )
        .await;
        if active.is_err() {
            tracing::warn!("no module is active yet: waiting for the cluster");
        }
        if let Some(warning) = rkv_server::open_warning(&consensus) {
            tracing::warn!("{warning}");
        }
        let local = &consensus.node.local;
        tracing::info!(
            id = local.id, raft_addr = %local.raft_addr, server_addr = %local.http_addr, "ready"
        );
        Ok(Self {
            consensus,
            tasks,
            stop_http,
            http,
            log,
            machines,
            data_dir,
            refused,
        })
    }

    /// The Raft node and its state machine.
    pub fn consensus(&self) -> &Arc<Consensus> {
        &self.consensus
    }

    /// Waits until this node cannot go on.
    pub async fn failed(&mut self) -> Failed {
        let refused = async {
            match (&mut self.refused).await {
                Ok(error) => error,
                Err(_) => std::future::pending().await,
            }
        };
        let node = &self.consensus.node;
        tokio::select! {
            error = refused => Failed::Refused(error),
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
    pub async fn shutdown(self) {
        tracing::info!("shutting down");
        self.consensus
            .leadership
            .transfer_now(TRANSFER_TIMEOUT)
            .await;
        self.stop_http.cancel();
        if let Err(panic) = self.http.await {
            tracing::error!(%panic, "the HTTP server ended early");
        }
        // Followers may still wait for commands that they forwarded.
        let node = &self.consensus.node;
        node.finish_proposals(TRANSFER_TIMEOUT).await;
        if let Err(error) = node.raft.shutdown().await {
            tracing::error!(%error, "raft did not stop cleanly");
        }
        let running = self.tasks.stop(STOP_TIMEOUT).await;
        if running > 0 {
            tracing::warn!(running, "some tasks did not stop in time");
        }
        let log = self.log;
        let closed = tokio::task::spawn_blocking(move || log.close()).await;
        if let Ok(Err(error)) = closed {
            tracing::error!(%error, "the log was not closed cleanly");
        }
        drop(self.consensus);
        if tokio::time::timeout(STOP_TIMEOUT, self.machines.close())
            .await
            .is_err()
        {
            tracing::warn!("a state machine did not stop in time");
        }
        drop(self.data_dir);
        tracing::info!("stopped");
    }
}
