//! The validated configuration of a node.

mod error;
mod initial_cluster;
mod invitation;
mod network;
mod store_flags;
mod tls;
mod tls_protocols;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::NodeId;
pub use error::ConfigError;
pub use initial_cluster::{AllowedNames, InitialCluster, JoinProof, is_node_name, peer_address};
pub use invitation::Invitation;
pub use network::Network;
pub use store_flags::{Retention, StoreFlags, milliseconds};
pub use tls::{ClientTls, TlsClients, TlsFiles};
pub use tls_protocols::{TlsProtocols, TlsVersion, cipher_suite};

/// Where a node listens for other nodes, if nothing else is set.
pub const RAFT_ADDR: &str = "127.0.0.1:10001";

/// Where a node listens for clients, if nothing else is set.
pub const SERVER_ADDR: &str = "127.0.0.1:10002";

/// The maximum number of keys in one `POST /keys`.
pub const MAX_BATCH_KEYS: usize = 100;

/// The maximum number of HTTP connections, if the limit on open files allows it.
pub const MAX_HTTP_CONNECTIONS: usize = 16_384;

/// The maximum request body, in bytes. It must fit into a message between nodes.
pub const MAX_BODY_BYTES: usize = 32 << 20;

/// The default limit on the size of a request body.
pub const DEFAULT_BODY_BYTES: usize = 8 << 20;

/// The room for keys and framing that etcd adds to its limit of requests, in bytes.
const REQUEST_OVERHEAD_BYTES: usize = 512 << 10;

/// The default limit on the size of a key.
pub const MAX_KEY_BYTES: usize = 4 << 10;

/// The default limit on the size of a value: that of etcd, whose clients expect it.
pub const MAX_VALUE_BYTES: usize = 3 << 19;

/// The maximum size of a module, in bytes. The same on all nodes, because a node that refused a
/// module would have another state. `--max-module-bytes` only limits uploads.
pub const MAX_MODULE_BYTES: u64 = 128 << 20;

/// Timeouts between nodes.
#[derive(Debug, Clone)]
pub struct RaftTiming {
    /// The interval of the leader's heartbeats. At most a fifth of the election timeout.
    pub heartbeat: Duration,
    /// The minimum time without a leader before an election. Should be ten times a slow fsync: a
    /// vote must be on disk before it is sent, and candidates wait for this long, minus one
    /// heartbeat.
    pub election_timeout_min: Duration,
    /// The maximum time without a leader before an election. Each node chooses a random time
    /// between the two.
    pub election_timeout_max: Duration,
    /// How long to wait for the receiver of a snapshot.
    pub snapshot_timeout: Duration,
}

/// When to take snapshots, and which log entries to keep.
///
/// A snapshot is due when the log since the last one is as large as that snapshot. So a node writes
/// at most one byte of snapshots per byte of log, whatever the size of the state.
#[derive(Debug, Clone)]
pub struct SnapshotPolicy {
    /// The maximum number of entries since the last snapshot. Limits the replay after a start.
    pub entries: u64,
    /// The minimum size of the log since the last snapshot, in bytes.
    pub bytes: u64,
    /// The number of entries to keep before a snapshot, so that a follower that was briefly away
    /// needs no snapshot.
    pub keep_entries: u64,
}

/// Limits for requests.
#[derive(Debug, Clone)]
pub struct RequestLimits {
    /// The maximum size of a key in bytes. Otherwise 413.
    pub max_key_bytes: usize,
    /// The maximum size of a value in bytes. Otherwise 413.
    pub max_value_bytes: usize,
    /// The maximum size of a body in bytes. Otherwise 413.
    pub max_body_bytes: usize,
    /// `--max-request-bytes` as it was given, which may be above [`MAX_BODY_BYTES`].
    pub max_request_bytes: usize,
    /// The maximum size of an uploaded module in bytes. Otherwise 413.
    pub max_module_bytes: usize,
    /// The maximum number of concurrent proposals on this node. Otherwise 429.
    pub max_in_flight: usize,
    /// The maximum number of clients that receive events. Otherwise 429.
    pub max_event_listeners: usize,
    /// The requests per second of one end user, or of the visitors at one address. Otherwise 429.
    pub max_caller_rate: usize,
    /// The proxies whose `X-Forwarded-For` tells the address of a visitor.
    pub trusted_proxies: Vec<Network>,
    /// The maximum total size of the etcd API's answers in flight, in bytes. Depends on the memory
    /// of this node.
    pub max_answer_bytes: usize,
    /// How often a watch without changes reports its revision to clients of etcd's API that ask for it.
    pub watch_progress_interval: Duration,
    /// How long a request waits for a majority. Then the answer is that the outcome is unknown.
    pub request_timeout: Duration,
    /// The timeout for the headers of a request, and for an idle connection. Then the connection is
    /// closed.
    pub head_timeout: Duration,
    /// The timeout for a body. Then 408. Also the timeout for a client to read a response, after
    /// which the connection is closed.
    pub body_timeout: Duration,
}

impl RequestLimits {
    /// The maximum size of a request of etcd's API, in bytes.
    pub fn max_grpc_bytes(&self) -> usize {
        let carried = self.max_request_bytes;
        carried.clamp(MAX_VALUE_BYTES, MAX_BODY_BYTES) + REQUEST_OVERHEAD_BYTES
    }

    /// The same for a request in JSON, whose values are in base64.
    pub fn max_json_bytes(&self) -> usize {
        match self.max_request_bytes.min(MAX_BODY_BYTES) {
            ..=MAX_VALUE_BYTES => self.max_grpc_bytes(),
            bytes => bytes.div_ceil(3) * 4 + REQUEST_OVERHEAD_BYTES,
        }
    }
}

/// The configuration of a node.
#[derive(Debug, Clone)]
pub struct Config {
    /// The id of this node. `None` for a node with a name, which gets its id from the cluster.
    pub id: Option<NodeId>,
    /// The name of this node and the addresses of all nodes, if it has a name.
    pub initial_cluster: Option<InitialCluster>,
    /// How nodes with names authenticate each other before they are members.
    pub join_proof: Option<JoinProof>,
    /// A file with the first password of root. `None` for a random password.
    pub root_password_file: Option<PathBuf>,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The address to listen on for other nodes, `host:port`.
    pub raft_addr: String,
    /// The address to listen on for HTTP, `host:port`.
    pub server_addr: String,
    /// Further addresses that serve the same as `server_addr`.
    pub extra_server_addrs: Vec<String>,
    /// Further addresses for clients, which never use TLS.
    pub plain_server_addrs: Vec<String>,
    /// Addresses that serve only metrics and probes, without TLS and authentication.
    pub metrics_addrs: Vec<String>,
    /// The address that other nodes connect to, `host:port`. `None` for `raft_addr`.
    pub raft_advertise_addr: Option<String>,
    /// The address that clients connect to, `host:port`. `None` for `server_addr`.
    pub server_advertise_addr: Option<String>,
    /// Additional host names that browsers may use, without a port.
    pub allowed_hosts: Vec<String>,
    /// Whether the node serves the web console.
    pub has_console: bool,
    /// Whether health checks have the meaning and the format of etcd's.
    pub has_etcd_health: bool,
    /// Whether etcd's `MemberList` needs no user.
    pub is_member_list_public: bool,
    /// HTTP addresses of members to join, with `https://` in front if they use TLS. Empty to bootstrap a new cluster.
    pub join: Vec<String>,
    /// The invitation with which this node joins a secure cluster.
    pub invitation: Option<Invitation>,
    /// A file with an invitation, or with the token for joining a cluster that has users.
    pub join_token_file: Option<PathBuf>,
    /// The TLS settings for clients. They apply if the node has a certificate, either from its
    /// flags or from its cluster's CA.
    pub tls: ClientTls,
    /// Whether the cluster should have its own certificate authorities. A new cluster then also
    /// gets the user root.
    pub secure: bool,
    /// Whether the node may serve other hosts without authentication, and run `secure` without it.
    pub insecure: bool,
    /// The file to which changes are logged, with their users.
    pub audit_log: Option<PathBuf>,
    /// The module of a new cluster. `None` for the bundled key-value store.
    pub fsm: Option<PathBuf>,
    /// Timeouts between nodes.
    pub timing: RaftTiming,
    /// How often nodes compare their results, if there are new ones.
    pub checkpoint_interval: Duration,
    /// When to take snapshots.
    pub snapshots: SnapshotPolicy,
    /// Limits for requests.
    pub limits: RequestLimits,
    /// The quota and the retention of the store.
    pub store_flags: StoreFlags,
}

/// Whether a text is `host:port`. The host can be a name or an address.
pub fn is_host_port(addr: &str) -> bool {
    let Some((host, port)) = addr.rsplit_once(':') else {
        return false;
    };
    let is_part = |c: char| c.is_ascii_alphanumeric() || "-_.:[]".contains(c);
    !host.is_empty() && host.chars().all(is_part) && port.parse::<u16>().is_ok()
}

/// Whether only programs on the same machine can reach an address, `host:port`.
pub fn is_loopback(addr: &str) -> bool {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let host = host.trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        Ok(address) => address.is_loopback(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}

/// Whether a text is a host name without a port.
fn is_host(name: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    !name.is_empty() && name.chars().all(is_part)
}

/// Whether an address stands for all addresses of the machine.
fn is_wildcard(addr: &str) -> bool {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

impl Config {
    /// The host names that browsers may use.
    pub fn browser_hosts(&self) -> Vec<String> {
        let addresses = self.server_advertise_addr.iter().chain([&self.server_addr]);
        let addresses = addresses.chain(&self.extra_server_addrs);
        let addresses = addresses.chain(&self.plain_server_addrs);
        let known = addresses.filter_map(|addr| Some(addr.rsplit_once(':')?.0.to_owned()));
        known.chain(self.allowed_hosts.iter().cloned()).collect()
    }

    /// The first address for clients that other hosts can reach.
    pub fn exposed_server_addr(&self) -> Option<&String> {
        let others = self
            .extra_server_addrs
            .iter()
            .chain(&self.plain_server_addrs);
        [&self.server_addr]
            .into_iter()
            .chain(others)
            .find(|addr| !is_loopback(addr))
    }

    /// Whether a new node joins a cluster instead of founding one.
    pub fn joins(&self) -> bool {
        !self.join.is_empty() || self.invitation.is_some() || self.join_token_file.is_some()
    }

    /// Whether the settings alone give this node a certificate for clients.
    pub fn has_certificate(&self) -> bool {
        self.secure || self.tls.files.is_some() || self.tls.is_self_signed
    }

    /// The host names and addresses that this node's certificate for clients must list.
    pub fn certificate_names(&self) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        let own = self.browser_hosts();
        let own = own.iter().map(|host| host.trim_matches(['[', ']']));
        for name in own.chain(["localhost", "127.0.0.1", "::1"]) {
            let is_all = ["0.0.0.0", "::"].contains(&name);
            if !is_all && !names.iter().any(|known| known == name) {
                names.push(name.to_owned());
            }
        }
        names
    }

    /// Checks the configuration.
    pub fn validate(self) -> Result<Self, ConfigError> {
        if self.id == Some(0) {
            return Err(ConfigError::NodeId);
        }
        let timing = &self.timing;
        if timing.heartbeat.is_zero() {
            return Err(ConfigError::Zero("--heartbeat-ms"));
        }
        if timing.heartbeat * 5 > timing.election_timeout_min {
            return Err(ConfigError::Heartbeat {
                heartbeat: timing.heartbeat.as_millis(),
                election_timeout_min: timing.election_timeout_min.as_millis(),
            });
        }
        if timing.election_timeout_max <= timing.election_timeout_min {
            return Err(ConfigError::ElectionTimeout {
                min: timing.election_timeout_min.as_millis(),
                max: timing.election_timeout_max.as_millis(),
            });
        }
        let limits = &self.limits;
        if limits.max_value_bytes > limits.max_body_bytes {
            return Err(ConfigError::ValueOverBody {
                value: limits.max_value_bytes,
                body: limits.max_body_bytes,
            });
        }
        if limits.max_body_bytes > MAX_BODY_BYTES {
            return Err(ConfigError::Body(limits.max_body_bytes));
        }
        if limits.max_module_bytes as u64 > MAX_MODULE_BYTES {
            return Err(ConfigError::Module(limits.max_module_bytes));
        }
        for (flag, zero) in [
            ("--max-in-flight", limits.max_in_flight == 0),
            ("--max-event-listeners", limits.max_event_listeners == 0),
            ("--max-caller-rate", limits.max_caller_rate == 0),
            ("--max-key-bytes", limits.max_key_bytes == 0),
            ("--request-timeout-ms", limits.request_timeout.is_zero()),
            ("--head-timeout-ms", limits.head_timeout.is_zero()),
            ("--body-timeout-ms", limits.body_timeout.is_zero()),
            ("--snapshot-timeout-ms", timing.snapshot_timeout.is_zero()),
            (
                "--checkpoint-interval-ms",
                self.checkpoint_interval.is_zero(),
            ),
            ("--snapshot-entries", self.snapshots.entries == 0),
            ("--snapshot-bytes", self.snapshots.bytes == 0),
        ] {
            if zero {
                return Err(ConfigError::Zero(flag));
            }
        }
        self.validate_tls()?;
        self.validate_membership()?;
        self.validate_addresses()?;
        Ok(self)
    }

    fn validate_membership(&self) -> Result<(), ConfigError> {
        use ConfigError::{Excludes, Needs};

        let (has_id, has_name) = (self.id.is_some(), self.initial_cluster.is_some());
        let has_proof = self.join_proof.is_some();
        let rules = [
            (!has_id && !has_name, Needs("a node", "--id or --name")),
            (has_id && has_name, Excludes("--name", "--id")),
            (
                has_name && self.joins(),
                Excludes("--name", "--join or --join-token-file"),
            ),
            (
                has_proof && !has_name,
                Needs(
                    "--cluster-secret-file, --join-cert or --join-self-signed",
                    "--name",
                ),
            ),
            (
                has_name && self.secure && !has_proof,
                Needs("--secure with --name", "--cluster-secret-file"),
            ),
            (
                self.root_password_file.is_some() && !self.secure,
                Needs("--root-password-file", "--secure or --cluster-secret-file"),
            ),
        ];
        let broken = rules.into_iter().find(|(is_broken, _)| *is_broken);
        broken.map_or(Ok(()), |(_, error)| Err(error))
    }

    fn validate_addresses(&self) -> Result<(), ConfigError> {
        let refuse = |flag, addr: &String| ConfigError::Address {
            flag,
            addr: addr.clone(),
        };
        if let Some(host) = self.allowed_hosts.iter().find(|host| !is_host(host)) {
            return Err(ConfigError::Host(host.clone()));
        }
        for addr in &self.join {
            if !is_host_port(addr.strip_prefix("https://").unwrap_or(addr)) {
                return Err(refuse("--join", addr));
            }
        }
        for (flag, addrs) in [
            ("--extra-server-addr", &self.extra_server_addrs),
            ("--plain-server-addr", &self.plain_server_addrs),
            ("--metrics-addr", &self.metrics_addrs),
        ] {
            if let Some(addr) = addrs.iter().find(|addr| !is_host_port(addr)) {
                return Err(refuse(flag, addr));
            }
        }
        let addresses = [
            (
                ("--raft-addr", &self.raft_addr),
                ("--raft-advertise-addr", &self.raft_advertise_addr),
            ),
            (
                ("--server-addr", &self.server_addr),
                ("--server-advertise-addr", &self.server_advertise_addr),
            ),
        ];
        for ((flag, addr), (advertise, advertised)) in addresses {
            if !is_host_port(addr) {
                return Err(refuse(flag, addr));
            }
            let (told, told_addr) = match advertised {
                Some(advertised) if !is_host_port(advertised) => {
                    return Err(refuse(advertise, advertised));
                }
                Some(advertised) => (advertise, advertised),
                None => (flag, addr),
            };
            // A port chosen by the system is known once the socket is bound, but cannot be
            // advertised in advance.
            let any_port = advertised.is_some() && told_addr.ends_with(":0");
            if is_wildcard(told_addr) || any_port {
                return Err(ConfigError::Unreachable {
                    flag: told,
                    addr: told_addr.clone(),
                    advertise,
                });
            }
        }
        Ok(())
    }
}
