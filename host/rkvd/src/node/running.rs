//! A running node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::assemble::{Parts, StartError, assemble, serve_raft};
use super::join::{Credentials, JoinError, Standing, announce_alone, join, other_name, standing};
use super::secure::{Founder, Keeper};
use super::{Secrets, descriptors, found, second_cluster, secure, set_back, upkeep};
use rkv_machine::Machines;
use rkv_net::tasks::Tasks;
use rkv_net::tls::Certificate;
use rkv_raft::{Consensus, watch_for_removal, watch_for_rivals};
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
    /// The cluster refuses the node. Only possible for a member that restarted with other addresses
    /// or before it became a voter, because such a member has to join again.
    #[error(transparent)]
    Refused(JoinError),
    /// The node has lost its data, and has founded a second cluster although it belongs to another.
    #[error("{0}")]
    SecondCluster(String),
    /// The node's data directory, or those of a majority, were set back to an earlier copy.
    #[error("{0}")]
    SetBack(String),
    /// A disk or consensus error. A new process starts from the data on disk.
    #[error("this node cannot go on, and may after a restart: {0}{advice}", advice = full_disk_advice(.0))]
    Stopped(String),
}

/// openraft passes on only the text of a storage error.
fn full_disk_advice(reason: &str) -> &'static str {
    match reason.contains("No space left on device") {
        true => {
            ". Its disk is full: enlarge the disk, or replace the node. Do not delete files in its data directory"
        }
        false => "",
    }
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
    failures: mpsc::UnboundedReceiver<Failed>,
}

impl Node {
    /// Starts a node: creates a cluster, joins one, or continues as a member. Returns when the node
    /// is a member and serves requests.
    ///
    /// # Errors
    /// If the node cannot start, or the cluster refuses it.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let http_connections = descriptors::http_connections();
        if let Some(reason) = second_cluster::found_in(&config.data_dir) {
            return Err(StartError::SecondCluster(reason));
        }
        let open_certificate =
            || Certificate::open(config.tls.clone(), config.certificate_names()).map(Arc::new);
        let mut certificate = config
            .has_certificate()
            .then(open_certificate)
            .transpose()?;
        let audit = config.audit_log.clone().map(|path| {
            let failed = |source| StartError::Audit {
                path: path.clone(),
                source,
            };
            Audit::open(path.clone()).map(Arc::new).map_err(failed)
        });
        let audit = audit.transpose()?;
        let secrets = Secrets::read(&config)?;
        let Parts {
            consensus,
            tasks,
            log,
            machines,
            raft_listener,
            sockets,
            data_dir,
        } = assemble(&config, &secrets).await?;
        if let Some(name) = other_name(&consensus) {
            return Err(StartError::OtherName(name));
        }
        let mut credentials = Credentials::of(&config);
        let is_new = consensus.node.local.origin == Origin::Join
            && matches!(standing(&consensus), Standing::NotMember);
        let is_invited = is_new && credentials.settle()?;
        if certificate.is_none()
            && (is_invited
                || secrets.join.is_some()
                || secure::newest_authorities(&consensus)?.is_some())
        {
            tracing::info!(
                "the cluster has certificates, so this node uses TLS also without --secure"
            );
            certificate = Some(open_certificate()?);
        }
        // Assume that the other members use TLS if this node requires it.
        let scheme = match certificate.is_some() && config.tls.clients != TlsClients::Optional {
            true => "https://",
            false => "",
        };
        let mut keeper = Keeper::new(&config, &consensus, certificate.clone());
        keeper.adopt().await?;
        let node = &consensus.node;
        let mark_for = |cluster| set_back::found_in(&config.data_dir, cluster);
        if let Some(found) = node.local.cluster().and_then(mark_for) {
            node.declare_set_back(found);
        }
        let relayed = serve_raft(raft_listener, &consensus, &tasks);
        tasks.spawn("directory", Arc::clone(node).watch_directory());
        if !node.may_take_part().await {
            let reason = set_back::watch(node, &config.data_dir).await;
            return Err(StartError::SetBack(reason));
        }
        tasks.spawn("rivals", watch_for_rivals(Arc::clone(node)).await);
        if let Some(certificate) = &certificate {
            tasks.spawn("certificate", Arc::clone(certificate).follow());
        }
        tasks.spawn("certificates", keeper.run());
        let console_scheme = certificate.as_ref().map_or("http", |_| "https");
        let settings = Settings {
            console: config.has_console.then_some(rkv_console::FILES),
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
        let http = tokio::spawn(server.serve(sockets, relayed, DRAIN_TIMEOUT));
        let snapshots = upkeep::take_snapshots(Arc::clone(&consensus), config.snapshots.clone());
        tasks.spawn("snapshots", snapshots);
        tasks.spawn("maps", upkeep::delete_unused_maps(Arc::clone(&consensus)));
        let follow_machines = Arc::clone(&consensus).follow_machines(config.checkpoint_interval);
        tasks.spawn("machines", follow_machines);
        let timeouts = config.timing.election_timeout_min..config.timing.election_timeout_max;
        let elections = consensus.elections.clone().run(timeouts);
        tasks.spawn("elections", elections);
        tasks.spawn("removal", watch_for_removal(Arc::clone(&consensus.node)));
        tasks.spawn("cluster", upkeep::follow_cluster(Arc::clone(&consensus)));
        tasks.spawn("reset-root", secure::reset_root(Arc::clone(&consensus)));
        // Sending fails if the node is shutting down.
        let (fail, failures) = mpsc::unbounded_channel();
        let (claimed, dir, stop, failed) = (
            Arc::clone(&consensus),
            config.data_dir.clone(),
            stop_http.clone(),
            fail.clone(),
        );
        tasks.spawn("second-cluster", async move {
            let reason = second_cluster::watch(&claimed, &dir, || stop.cancel()).await;
            let _ = failed.send(Failed::SecondCluster(reason));
        });
        let (watched, dir, failed) = (Arc::clone(node), config.data_dir.clone(), fail.clone());
        tasks.spawn("set-back", async move {
            let _ = failed.send(Failed::SetBack(set_back::watch(&watched, &dir).await));
        });

        if consensus.node.local.origin == Origin::Bootstrap {
            let module = found::first_module(&config, &consensus).await?;
            found::initialize(&consensus).await?;
            let founder = Arc::clone(&consensus);
            let security = Founder::of(&config, &consensus, secrets.root_password);
            tasks.spawn("first-module", async move {
                found::activate_first(&founder, module, security).await;
            });
        }
        consensus.elections.elect_if_alone().await;
        let has_name = config.initial_cluster.is_some();
        match standing(&consensus) {
            Standing::Voter => {}
            Standing::NotMember if consensus.node.local.origin == Origin::Bootstrap => {}
            Standing::NotMember if has_name => tokio::select! {
                announced = consensus.members.announce() => announced.map_err(JoinError::Removed)?,
                _ = node.wait_set_back() => {}
            },
            Standing::Pending(_) if has_name => {
                let members = consensus.members.clone();
                tasks.spawn("announce", async move {
                    if let Err(reason) = members.announce().await {
                        let _ = fail.send(Failed::Refused(JoinError::Removed(reason)));
                    }
                });
            }
            Standing::NotMember => tokio::select! {
                joined = join(&consensus, &config.join, &credentials) => joined?,
                // The task above reports it.
                _ = node.wait_set_back() => {}
            },
            Standing::Pending(members) => {
                let (mut targets, is_alone) = (config.join.clone(), members.is_empty());
                let members = members.into_iter().map(|member| member.http_addr);
                // This node itself can be the leader, or the only member.
                let own = consensus.node.local.http_addr.clone();
                let members = members.chain([own]);
                targets.extend(members.map(|addr| format!("{scheme}{addr}")));
                let asking = Arc::clone(&consensus);
                tasks.spawn("rejoin", async move {
                    match join(&asking, &targets, &credentials).await {
                        Ok(()) => {}
                        Err(JoinError::NoToken) if is_alone && announce_alone(&asking).await => {}
                        // The node is still a member, and keeps working at its old address or as a
                        // learner.
                        Err(error @ JoinError::NoToken) => {
                            tracing::error!(%error, "the others do not know the new address of this node");
                        }
                        Err(error) => drop(fail.send(Failed::Refused(error))),
                    }
                });
            }
        }
        // A new node should be able to answer requests when it reports that it is ready. After a
        // restart that can depend on other nodes, so the wait is limited.
        let active = tokio::time::timeout(
            MODULE_TIMEOUT,
            consensus.main.handle.wait_for(|view| view.active.is_some()),
        )
        .await;
        if active.is_err() {
            tracing::warn!("no module is active yet: waiting for the cluster");
        }
        if let Some(warning) = rkv_server::open_warning(&consensus) {
            tracing::warn!("{warning}");
        }
        let local = &consensus.node.local;
        if config.has_console {
            tracing::info!(
                "the console is at {console_scheme}://{}/console/",
                local.http_addr
            );
        }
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
            failures,
        })
    }

    /// The Raft node and its state machine.
    pub fn consensus(&self) -> &Arc<Consensus> {
        &self.consensus
    }

    /// Waits until this node cannot go on.
    pub async fn failed(&mut self) -> Failed {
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
