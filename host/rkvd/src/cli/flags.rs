//! The flags of a node.

#[cfg(test)]
pub(super) mod tests;
mod validated;

use std::path::PathBuf;

use clap::{Parser, ValueEnum};

use super::arg::{ArgExt, with_variable};
use super::name_flags::NameFlags;
use super::store_flags::StoreArgs;
use super::tls_flags::TlsFlags;
use crate::telemetry::{self, LogFormat};
use rkv_types::NodeId;
use rkv_types::config::{self, MAX_KEY_BYTES, MAX_VALUE_BYTES, Network};

/// A Raft-replicated store whose state machine is a WebAssembly component.
///
/// `rkvd --id 1` is a cluster of one, with a key-value store over REST.
///
/// Every flag can also be set by an environment variable (--server-addr by RKV_SERVER_ADDR) and in the TOML file given
/// with --config (server-addr = "127.0.0.1:10002"). Flags override variables, and variables override the file. `rkvd
/// config` prints the effective settings and their sources.
#[derive(Debug, Clone, Parser)]
#[command(name = "rkvd", version, mut_args = with_variable)]
pub(crate) struct Flags {
    /// Id of this node, 1 or higher. Never reuse the id of a removed node
    #[arg(long, required_unless_present = "name")]
    id: Option<NodeId>,

    #[command(flatten)]
    names: NameFlags,

    /// Directory for the log, snapshots and modules [default: rkv-data/{id or name}]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Address to listen on for other nodes [default: 127.0.0.1:10001, or the address in --initial-cluster]
    #[arg(long, value_name = "HOST:PORT")]
    raft_addr: Option<String>,

    /// Address to listen on for clients (HTTP)
    #[arg(long, value_name = "HOST:PORT", default_value = config::SERVER_ADDR)]
    server_addr: String,

    /// Further address to listen on for clients. Can be repeated
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    extra_server_addr: Vec<String>,

    /// Address that serves only metrics and probes, without TLS and authentication. Can be repeated
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    metrics_addr: Vec<String>,

    /// Address at which other nodes reach this node. Needed behind NAT, or if --raft-addr is 0.0.0.0
    #[arg(long, value_name = "HOST:PORT")]
    raft_advertise_addr: Option<String>,

    /// Address at which clients reach this node, if it differs from --server-addr
    #[arg(long, value_name = "HOST:PORT")]
    server_advertise_addr: Option<String>,

    /// Additional host name that browsers may use for this node, such as that of a load balancer.
    /// Can be repeated
    #[arg(long = "allowed-host", value_name = "HOST", value_delimiter = ',')]
    allowed_hosts: Vec<String>,

    /// Do not serve the web console at /console/
    #[arg(long, switch())]
    no_console: bool,

    /// Answer health checks as etcd does: /health then fails without a leader, during an alarm, and on a node that should
    /// vote and does not yet. `rkvd etcd` sets this
    #[arg(long, switch())]
    etcd_health: bool,

    /// Let anyone list the members through etcd's API while authentication is on. Patroni up to 4.1.0 needs this
    #[arg(long, switch())]
    public_member_list: bool,

    /// Use TLS between nodes and for clients, with certificates that the cluster issues itself. A new cluster also gets
    /// the user root, whose certificate files are written to `client` in the data directory
    #[arg(long, switch())]
    secure: bool,

    /// Allow non-loopback addresses without authentication of clients or peers. Any host that reaches such an address
    /// can read and change all data
    #[arg(long, switch())]
    insecure: bool,
    /// File with the first password of root, for a cluster that becomes secure [default: a random password]
    #[arg(long, value_name = "FILE")]
    root_password_file: Option<PathBuf>,

    /// Join a cluster, with an invitation from `rkv node invite` or with the HTTP address of a member (prefixed with
    /// https:// for TLS). A member of that cluster ignores it. Can be repeated
    #[arg(long, value_name = "INVITATION", value_delimiter = ',')]
    join: Vec<String>,

    /// File with an invitation as for --join, or with a token for joining a cluster that requires authentication. The
    /// token's user needs the right `members`
    #[arg(long, value_name = "FILE")]
    join_token_file: Option<PathBuf>,

    /// File with the certificate that this node shows to clients, in PEM format. Reloaded when it changes
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,

    /// File with the private key of --tls-cert
    #[arg(long, value_name = "FILE")]
    tls_key: Option<PathBuf>,

    /// Whether clients must use TLS if the node has a certificate. If TLS is required, plain HTTP still serves health
    /// checks
    #[arg(long, value_name = "MODE", value_enum, default_value = "required")]
    tls_clients: Clients,

    /// File with the CA certificates for verifying client certificates, which authenticate users, and for verifying the
    /// member that this node joins [default for members: the system's certificates]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,

    #[command(flatten)]
    tls: TlsFlags,

    /// File for the audit log: changes, logins and refused requests, each with its user, as lines of JSON
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,

    /// Module for the machine `main` of a new cluster, a WebAssembly component [default: the bundled key-value store]
    #[arg(long, value_name = "FILE")]
    fsm: Option<PathBuf>,

    /// Interval between heartbeats of the leader
    #[arg(long, value_name = "MS", default_value_t = 100)]
    heartbeat_ms: u64,

    /// Shortest time without a leader before an election. Use at least ten times the duration of a
    /// slow fsync
    #[arg(long, value_name = "MS", default_value_t = 700)]
    election_timeout_min_ms: u64,

    /// Longest time without a leader before an election
    #[arg(long, value_name = "MS", default_value_t = 1_000)]
    election_timeout_max_ms: u64,

    /// Timeout for sending a snapshot to a node that does not respond
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    snapshot_timeout_ms: u64,

    /// Interval at which nodes compare their states, if there were writes
    #[arg(long, value_name = "MS", default_value_t = 5_000)]
    checkpoint_interval_ms: u64,

    /// Take a snapshot after this many log entries at the latest. A node that starts replays the
    /// entries since the last snapshot: a million take some seconds
    #[arg(long, value_name = "N", default_value_t = 5_000_000)]
    snapshot_entries: u64,

    /// Take a snapshot when the log since the last one is larger than that snapshot and than this
    /// size, which is at most a sixteenth of the disk
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20)]
    snapshot_bytes: u64,

    /// Log entries to keep after a snapshot, so that followers that were offline briefly need no
    /// snapshot. They are purged if they take more than --snapshot-bytes
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    keep_entries: u64,

    #[command(flatten)]
    store: StoreArgs,

    /// Size limit of a key
    #[arg(long, value_name = "BYTES", default_value_t = MAX_KEY_BYTES)]
    max_key_bytes: usize,

    /// Size limit of a value
    #[arg(long, value_name = "BYTES", default_value_t = MAX_VALUE_BYTES)]
    max_value_bytes: usize,

    /// Size limit of a request body
    #[arg(long, value_name = "BYTES", default_value_t = config::DEFAULT_BODY_BYTES)]
    max_body_bytes: usize,

    /// Size limit of an uploaded module
    #[arg(long, value_name = "BYTES", default_value_t = 32 << 20)]
    max_module_bytes: usize,

    /// Limit on concurrent writes on this node. Further ones are answered with 429
    #[arg(long, value_name = "N", default_value_t = 4_096)]
    max_in_flight: usize,

    /// Limit on clients that listen to events of this node. Further ones are answered with 429
    #[arg(long, value_name = "N", default_value_t = 16_384)]
    max_event_listeners: usize,

    /// Limit on the requests per second of one end user, or of the visitors at one address. Their limits on calls in
    /// progress and on live queries grow with it
    #[arg(long, value_name = "N", default_value_t = 100)]
    max_caller_rate: usize,

    /// Address or network, such as 10.0.0.0/8, of proxies whose X-Forwarded-For tells the address of a visitor. Can be
    /// repeated
    #[arg(long = "trusted-proxy", value_name = "NETWORK", value_delimiter = ',')]
    trusted_proxies: Vec<Network>,

    /// Interval of progress notifications on idle etcd watches that ask for them
    #[arg(long, value_name = "MS", default_value_t = 600_000)]
    watch_progress_ms: u64,

    /// Timeout for a majority of the nodes to confirm a request
    #[arg(long, value_name = "MS", default_value_t = 5_000)]
    request_timeout_ms: u64,

    /// Timeout for the headers of a request, and for idle connections
    // Longer than the usual 60 s idle timeout of load balancers, so that the load balancer closes the connection first.
    #[arg(long, value_name = "MS", default_value_t = 75_000)]
    head_timeout_ms: u64,

    /// Timeout for the body of a request, and for a client that does not read its response
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    body_timeout_ms: u64,

    /// Log filter, such as `info` or `info,rkv=debug`
    #[arg(long, value_name = "FILTER", default_value = "info,openraft=error", value_parser = telemetry::filter)]
    pub(super) log: String,

    /// Log format. auto is human on a terminal and json elsewhere
    #[arg(long, value_name = "FORMAT", value_enum, default_value = "auto")]
    pub(super) log_format: LogFormat,
}

/// Whether clients use TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Clients {
    /// Clients must use TLS
    Required,
    /// Clients may use TLS or plain HTTP, for migrating a cluster to TLS
    Optional,
    /// Clients must use TLS and present a certificate
    Certified,
}
