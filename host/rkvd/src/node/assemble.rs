//! Creates the parts of a node from its configuration.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::identity::{self, Addresses};
use super::{Secrets, lost_files};
use crate::memory;
use rkv_machine::{Machines, Mismatch, Pace, Registry, StateMachine, Stores};
use rkv_map::{Flushing, Maps, OsFolder};
use rkv_net::node_tls::NodeTls;
use rkv_net::stream::NetStream;
use rkv_net::tasks::Tasks;
use rkv_net::tls::TlsError;
use rkv_raft::{self, Consensus, Local, Network, NodeParts};
use rkv_server::Sockets;
use rkv_storage::{
    DataDir, Database, LogFile, LogLimits, LogStore, MachineFolders, ModuleStore, Origin,
    SnapshotStore, StorageError,
};
use rkv_types::config::{Config, MAX_MODULE_BYTES};
use rkv_wasm::Engine;

/// The most relayed connections from other nodes that may wait for the HTTP server.
const MAX_RELAYED: usize = 16;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An address is in use, or does not belong to this machine.
    #[error("cannot listen on {flag} {addr}: {source}: free that address, or choose another")]
    Bind {
        /// The flag with the address.
        flag: &'static str,
        /// The address.
        addr: String,
        /// The cause.
        source: io::Error,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The data directory belongs to another node.
    #[error("cannot use the data directory {dir}: {source}")]
    Identity {
        /// The directory.
        dir: String,
        /// The cause.
        source: StorageError,
    },
    /// The WebAssembly engine cannot be set up.
    #[error("cannot set up the WebAssembly engine: {0}")]
    Engine(String),
    /// The file given with `--fsm` cannot be read or is not a valid module.
    #[error("cannot use --fsm {path}: {reason}")]
    Module {
        /// The file.
        path: String,
        /// The cause.
        reason: String,
    },
    /// The files of the data directory do not belong together.
    #[error("cannot use the data directory {dir}: {source}: {remedy}", remedy = .source.remedy())]
    Files {
        /// The directory.
        dir: String,
        /// The cause.
        source: Mismatch,
    },
    /// Raft cannot start with the data on disk.
    #[error("cannot start raft: {0}")]
    Raft(String),
    /// The audit log cannot be written.
    #[error("cannot write --audit-log {}: {source}", .path.display())]
    Audit {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The certificate for clients cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// This data directory has founded a second cluster, although its node belongs to another.
    #[error("{0}")]
    SecondCluster(String),
    /// The data directory has the data of etcd, and none of rkv.
    #[error(
        "{0} has the data of etcd, which this node would not serve. On one node, import it with `rkvd restore SNAPSHOT \
         --data-dir {0}`. On the other nodes, list all nodes in --initial-cluster, and then move the folder `member` out \
         of that directory"
    )]
    DataOfEtcd(String),
    /// etcd has used the data directory after this node.
    #[error(
        "a file of etcd in {0}/member is newer than the log of rkv, so the data of this node may be outdated. If no \
         client has written to etcd since the move, move the folder `member` out of that directory. Otherwise, move all other \
         files out of the data directory of every node, and import a new snapshot"
    )]
    OlderThanEtcd(String),
    /// The data directory has data of etcd whose age is unknown.
    #[error(
        "cannot tell whether the data of etcd is newer than that of this node: {}: {source}; give the user of rkvd access to that \
         path, or mount its volume if it is a link. If you no longer need etcd, move the folder `member` away",
        path.display()
    )]
    UnreadableEtcd {
        /// The file or folder of etcd.
        path: std::path::PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// A running member has this node's name.
    #[error(transparent)]
    NameInUse(rkv_raft::ChangeError),
    /// The data directory belongs to a node with another name.
    #[error(
        "the data directory belongs to the member {0}: start the node with that --name, or with its own or an empty --data-dir"
    )]
    OtherName(String),
    /// The data directory was set back to an earlier copy.
    #[error("{0}")]
    SetBack(String),
    /// The cluster refused this node.
    #[error(transparent)]
    Join(#[from] super::join::JoinError),
}

/// The running parts of a node, and the listeners, which do not accept connections yet.
pub(super) struct Parts {
    pub(super) consensus: Arc<Consensus>,
    pub(super) tasks: Tasks,
    pub(super) log: LogStore,
    pub(super) machines: Machines,
    pub(super) raft_listener: TcpListener,
    pub(super) sockets: Sockets,
    /// Holds the lock on the directory, so it must be dropped last.
    pub(super) data_dir: DataDir,
}

/// Opens the data directory, listens on the addresses, and starts the state machine and Raft.
pub(super) async fn assemble(config: &Config, secrets: &Secrets) -> Result<Parts, StartError> {
    let data_dir = DataDir::open(&config.data_dir)?;
    let may_found = config.initial_cluster.is_some() || !config.joins();
    identity::expect_no_etcd_data(&data_dir, may_found)?;
    // Older versions left the permissions of these files to the umask. The folders next to them
    // have always been private.
    for file in [data_dir.database(), data_dir.log()] {
        if let Err(error) = fs::set_permissions(&file, Permissions::from_mode(0o600))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(file = %file.display(), %error, "cannot keep other users from reading a file");
        }
    }
    let addresses = listen(config).await?;

    let tls = NodeTls::new(secrets.join.clone());
    let search = |listed| identity::search(listed, &addresses, &tls);
    // A node that waits creates no database, so `rkvd restore` can still use its directory.
    let entrance = match &config.initial_cluster {
        Some(listed) if !data_dir.database().exists() => Some(search(listed).await?),
        _ => None,
    };
    let database = Database::open(data_dir.database())?;
    let log_file = LogFile::open(&data_dir, &database)?;
    let identity = match (&config.initial_cluster, entrance) {
        (None, _) => identity::by_id(config, config.id.unwrap_or_default(), &database)?,
        (_, Some(entrance)) => identity::by_name(entrance, &database)?,
        (Some(listed), None) => match database.identity()? {
            Some(identity) => identity,
            None => identity::by_name(search(listed).await?, &database)?,
        },
    };
    let Addresses {
        raft_listener,
        sockets,
        raft_addr,
        http_addr,
    } = addresses;
    let local = Local::new(database.clone(), &identity, raft_addr, http_addr);
    let local = Arc::new(local.named(config.initial_cluster.clone(), tls));
    if identity.origin == Origin::Bootstrap && local.cluster().is_none() {
        local.found_cluster().await?;
    }

    let engine = Engine::new(Some(data_dir.cache()))
        .map_err(|error| StartError::Engine(error.to_string()))?;
    let modules = ModuleStore::open(&data_dir)?;
    let registry = Registry::new(engine, modules, MAX_MODULE_BYTES, memory::for_modules());
    let snapshots = SnapshotStore::open(&data_dir)?;
    let log = LogStore::open(log_file, LogLimits::DEFAULT)?;
    log.set_purge_floor(snapshots.purge_floor())?;
    let last = log.last().map(|id| id.index);
    let history = rkv_raft::History::open(database.clone())?;
    let stores = Stores {
        registry,
        snapshots: snapshots.clone(),
        maps: Maps::new(Arc::new(OsFolder(data_dir.maps())), Flushing::Threads),
        log: log.clone(),
        database,
        folders: MachineFolders::new(&data_dir, last),
    };
    check_files(config, stores.clone()).await?;
    let machines = Machines::open(stores, Pace::Tasks)?;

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
        machines: machines.clone(),
        log: log.clone(),
        snapshots,
        limits: config.limits.clone(),
        quorum_deadline: config.timing.election_timeout_max,
        tasks: tasks.clone(),
    };
    let consensus = Arc::new(Consensus::new(parts, config.timing.snapshot_timeout));
    let open_files = [data_dir.log(), data_dir.database()];
    tasks.spawn(
        "files",
        lost_files::watch(Arc::clone(&consensus), open_files),
    );
    Ok(Parts {
        consensus,
        tasks,
        log,
        machines,
        raft_listener,
        sockets,
        data_dir,
    })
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
    let listener = TcpListener::bind(addr).await.map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    Ok((listener, format!("{host}:{port}")))
}

/// Accepts connections from other nodes. Returns the connections on which those nodes relay client
/// requests.
pub(super) fn serve_raft(
    listener: TcpListener,
    consensus: &Arc<Consensus>,
    tasks: &Tasks,
) -> mpsc::Receiver<NetStream> {
    let (http, relayed) = mpsc::channel(MAX_RELAYED);
    let serve = rkv_raft::serve(listener, Arc::clone(consensus), http, tasks.clone());
    tasks.spawn("raft-server", serve);
    relayed
}
