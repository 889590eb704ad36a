//! Begins to serve peers and clients, and starts the background tasks of a node.

use std::sync::Arc;
use std::time::Duration;

use rkv_switch::Switches;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::error::{Failed, StartError};
use super::identity::Addresses;
use super::secure::{self, Keeper};
use super::{Secrets, descriptors, stay_out, store_flags, upkeep};
use rkv_net::tls::{Certificate, TlsError};
use rkv_raft::{watch_for_removal, watch_for_rivals};
use rkv_server::{Audit, Server, Settings};
use rkv_storage::Markers;
use rkv_types::clock;
use rkv_types::config::Config;

/// The most relayed connections from other nodes that may wait for the HTTP server.
const MAX_RELAYED: usize = 16;

/// How long requests in progress may delay a shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens the files that the server for clients needs.
pub(super) fn settings(config: &Config) -> Result<Settings, StartError> {
    let max_connections = descriptors::http_connections();
    let certificate = config.has_certificate().then(|| certificate(config));
    let certificate = certificate.transpose()?;
    let audit = config
        .audit_log
        .clone()
        .map(|path| Audit::open(path.clone()).map_err(|source| StartError::Audit { path, source }));
    Ok(Settings {
        console: config.has_console.then_some(rkv_console::FILES),
        has_etcd_health: config.has_etcd_health,
        is_member_list_public: config.is_member_list_public,
        refuses_other_hosts: !config.insecure && config.exposed_server_addr().is_some(),
        limits: config.limits.clone(),
        hosts: config.browser_hosts(),
        max_connections,
        certificate,
        audit: audit.transpose()?.map(Arc::new),
    })
}

pub(super) fn certificate(config: &Config) -> Result<Arc<Certificate>, TlsError> {
    Certificate::open(config.tls.clone(), config.certificate_names()).map(Arc::new)
}

/// Serves peers, and then clients unless a data directory was set back. Returns the token that stops the server for clients,
/// and its task. Sending to `fail` fails only during a shutdown.
pub(super) async fn serve(
    config: &Config,
    secrets: &Secrets,
    switches: &Switches,
    addresses: Addresses,
    settings: Settings,
    markers: Markers,
    fail: &UnboundedSender<Failed>,
) -> Result<(CancellationToken, JoinHandle<()>), StartError> {
    let consensus = &switches.consensus;
    let (node, tasks) = (&consensus.node, &consensus.node.tasks);
    let shared = || Arc::clone(consensus);
    let mut keeper = Keeper::new(
        config,
        consensus,
        settings.certificate.clone(),
        secrets.root_password.clone(),
    );
    keeper.adopt().await?;
    super::expiries::spawn(config, consensus, settings.certificate.clone());
    let (relay, relayed) = mpsc::channel(MAX_RELAYED);
    let peers = rkv_raft::serve(addresses.raft_listener, shared(), relay, tasks.clone());
    tasks.spawn("raft-server", peers);
    tasks.spawn("directory", Arc::clone(node).watch_directory());
    if !node.may_take_part().await {
        return Err(StartError::SetBack(
            stay_out::set_back(node, &markers).await,
        ));
    }
    tasks.spawn("rivals", watch_for_rivals(Arc::clone(node)).await);
    if let Some(certificate) = &settings.certificate {
        tasks.spawn("certificate", Arc::clone(certificate).follow());
    }
    tasks.spawn("certificates", keeper.run());

    let server = Server::new(switches, settings);
    let stop_http = server.stop();
    let (stop_streams, stopping) = (server.stop_streams(), Arc::clone(node));
    tasks.spawn("event-streams", async move {
        // Raft has stopped, so there will be no more events.
        stopping.wait_stopped().await;
        stop_streams.cancel();
    });
    #[allow(
        clippy::disallowed_methods,
        reason = "the shutdown awaits it before it stops the tasks"
    )]
    let http = tokio::spawn(server.serve(addresses.sockets, relayed, DRAIN_TIMEOUT));

    let snapshots = upkeep::take_snapshots(shared(), config.snapshots.clone());
    tasks.spawn("snapshots", snapshots);
    tasks.spawn("maps", upkeep::delete_unused_maps(shared()));
    store_flags::check_request_size(&config.limits);
    tasks.spawn(
        "store-flags",
        store_flags::apply(switches.clone(), clock::now_ms()),
    );
    let machines = shared().follow_machines(config.checkpoint_interval);
    tasks.spawn("machines", machines);
    let timeouts = config.timing.election_timeout_min..config.timing.election_timeout_max;
    tasks.spawn("elections", consensus.elections.clone().run(timeouts));
    tasks.spawn("removal", watch_for_removal(Arc::clone(node)));
    tasks.spawn("cluster", upkeep::follow_cluster(shared()));
    tasks.spawn("reset-root", secure::reset_root(shared()));

    let watcher = || (Arc::clone(node), markers.clone(), fail.clone());
    let ((node, markers, fail), stop) = (watcher(), stop_http.clone());
    tasks.spawn("second-cluster", async move {
        let reason = stay_out::second_cluster(&node, &markers, || stop.cancel()).await;
        let _ = fail.send(Failed::SecondCluster(reason));
    });
    let (node, markers, fail) = watcher();
    tasks.spawn("set-back", async move {
        let _ = fail.send(Failed::SetBack(stay_out::set_back(&node, &markers).await));
    });
    Ok((stop_http, http))
}
