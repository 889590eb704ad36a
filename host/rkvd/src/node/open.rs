//! Opens the files of a node, listens on its addresses, and starts the state machines and Raft.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use tokio::net::TcpListener;

use super::error::StartError;
use super::identity::{self, Addresses};
use super::{Secrets, lost_files, names};
use crate::memory;
use rkv_machine::{Machines, Pace, StateMachine, Stores};
use rkv_map::Flushing;
use rkv_net::node_tls::NodeTls;
use rkv_net::tasks::Tasks;
use rkv_raft::{Consensus, Local, Network, NodeParts};
use rkv_server::Sockets;
use rkv_storage::{DataDir, Database, LogFile, LogLimits, LogStore, Origin, StorageError};
use rkv_types::config::Config;
use rkv_wasm::Engine;

/// Returns the running node and its listeners, which do not accept connections yet.
pub(super) async fn open(
    config: &Config,
    secrets: &Secrets,
    data_dir: &DataDir,
) -> Result<(Arc<Consensus>, Addresses), StartError> {
    // These files contain keys, and a copy of a data directory may have wider permissions.
    for file in [data_dir.database(), data_dir.log()] {
        if let Err(error) = fs::set_permissions(&file, Permissions::from_mode(0o600))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(file = %file.display(), %error, "cannot keep other users from reading a file");
        }
    }
    let existing = data_dir.database().exists();
    let existing = existing
        .then(|| Database::open_for_node(data_dir))
        .transpose()?;
    existing.iter().try_for_each(names::load)?;
    let addresses = listen(config).await?;

    let tls = NodeTls::new(secrets.join.clone(), config.tls.protocols.clone());
    let search = |listed| identity::search(listed, &addresses, &tls);
    // A node that waits creates no database, so `rkvd restore` can still use its directory.
    let entrance = match &config.initial_cluster {
        Some(listed) if existing.is_none() => Some(search(listed).await?),
        _ => None,
    };
    let database = existing.map_or_else(|| Database::open_for_node(data_dir), Ok)?;
    database.mark_current()?;
    let log_file = LogFile::open(data_dir, &database)?;
    let identity = match (&config.initial_cluster, entrance) {
        (None, _) => identity::by_id(config, config.id.unwrap_or_default(), &database)?,
        (_, Some(entrance)) => identity::by_name(entrance, &database)?,
        (Some(listed), None) => match database.identity()? {
            Some(identity) => identity,
            None => identity::by_name(search(listed).await?, &database)?,
        },
    };
    let (raft_addr, http_addr) = (addresses.raft_addr.clone(), addresses.http_addr.clone());
    let local = Local::new(database.clone(), &identity, raft_addr, http_addr);
    let local = Arc::new(local.named(config.initial_cluster.clone(), tls));
    if identity.origin == Origin::Bootstrap && local.cluster().is_none() {
        local.found_cluster().await?;
    }

    let engine = Engine::new(Some(data_dir.cache()))
        .map_err(|error| StartError::Engine(error.to_string()))?;
    let log = LogStore::open(log_file, LogLimits::DEFAULT)?;
    let stores = stores(data_dir, engine, &database, &log, Flushing::Threads)?;
    let snapshots = stores.snapshots.clone();
    log.set_purge_floor(snapshots.purge_floor())?;
    let history = rkv_raft::History::open(database.clone())?;
    check_files(config, stores.clone()).await?;
    let machines = Machines::open(stores, Pace::Threads)?;

    let tasks = Tasks::default();
    let network = Network::new(Arc::clone(&local), machines.clone(), history);
    let state_machine = StateMachine(machines.clone());
    let raft = rkv_raft::start(
        local.id,
        config,
        network.clone(),
        log.clone(),
        state_machine,
    )
    .await;
    let raft = raft.map_err(|error| StartError::Raft(error.to_string()))?;
    // openraft has passed on the snapshot and the committed log. Only `main` is awaited: the other
    // machines load while the node serves.
    machines.mark_loading();
    tokio::select! {
        () = machines.main().wait_loaded() => {}
        reason = machines.failed() => return Err(StartError::Raft(reason)),
    }
    let parts = NodeParts {
        raft,
        local,
        network,
        machines,
        log,
        snapshots,
        kept: rkv_storage::KeptBackups::of(data_dir),
        limits: config.limits.clone(),
        store_flags: config.store_flags,
        quorum_deadline: config.timing.election_timeout_max,
        tasks: tasks.clone(),
    };
    let consensus = Arc::new(Consensus::new(parts, config.timing.snapshot_timeout));
    let open_files = [data_dir.log(), data_dir.database()];
    tasks.spawn(
        "files",
        lost_files::watch(Arc::clone(&consensus), open_files),
    );
    tasks.spawn("names", async {
        if let Err(error) = names::keep(database).await {
            tracing::error!(%error, "cannot store the addresses of host names");
        }
    });
    Ok((consensus, addresses))
}

/// Opens all that the state machines keep in a data directory.
pub(crate) fn stores(
    dir: &DataDir,
    engine: Engine,
    database: &Database,
    log: &LogStore,
    flushing: Flushing,
) -> Result<Stores, StorageError> {
    Stores::open(
        dir,
        (engine, memory::for_modules()),
        database,
        log,
        flushing,
    )
}

async fn check_files(config: &Config, stores: Stores) -> Result<(), StartError> {
    let checked = tokio::task::spawn_blocking(move || stores.check_files()).await;
    let checked = checked.map_err(|panic| StartError::Raft(panic.to_string()))?;
    checked.map_err(|source| StartError::Files {
        dir: config.data_dir.display().to_string(),
        source,
    })
}

async fn listen(config: &Config) -> Result<Addresses, StartError> {
    let (raft_listener, raft_addr) = bind("--raft-addr", &config.raft_addr).await?;
    let (http_listener, http_addr) = bind("--server-addr", &config.server_addr).await?;
    let mut sockets = Sockets::default();
    sockets.clients.push(http_listener);
    for addr in &config.extra_server_addrs {
        sockets
            .clients
            .push(bind("--extra-server-addr", addr).await?.0);
    }
    for addr in &config.plain_server_addrs {
        sockets
            .plain
            .push(bind("--plain-server-addr", addr).await?.0);
    }
    sockets.advertises_plain = config.advertises_plain_addr();
    for addr in &config.metrics_addrs {
        sockets.metrics.push(bind("--metrics-addr", addr).await?.0);
    }
    Ok(Addresses {
        raft_listener,
        sockets,
        raft_addr: config.raft_advertise_addr.clone().unwrap_or(raft_addr),
        http_addr: config.server_advertise_addr.clone().unwrap_or(http_addr),
    })
}

/// Listens on `addr`. Also returns the address, with the port that the system chose if it was 0.
async fn bind(flag: &'static str, addr: &str) -> Result<(TcpListener, String), StartError> {
    let failed = |source| StartError::Bind {
        flag,
        addr: addr.to_owned(),
        source,
    };
    let listener = names::listen(addr).await.map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    Ok((listener, format!("{host}:{port}")))
}
