//! Why a configuration is refused.

use super::{MAX_BODY_BYTES, MAX_MODULE_BYTES};

/// An error in the configuration.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The node id is 0.
    #[error("--id 0 is not a node id: use 1, 2, 3 ...")]
    NodeId,
    /// A flag has no effect without another one.
    #[error("{0} needs {1}")]
    Needs(&'static str, &'static str),
    /// A flag contradicts another one.
    #[error("{0} cannot be combined with {1}: remove one of them")]
    Excludes(&'static str, &'static str),
    /// The list of nodes is invalid.
    #[error("--initial-cluster {0}")]
    InitialCluster(String),
    /// The heartbeat interval is too close to the election timeout.
    #[error(
        "--heartbeat-ms {heartbeat} is more than a fifth of --election-timeout-min-ms \
         {election_timeout_min}: one lost heartbeat would start an election"
    )]
    Heartbeat {
        /// Milliseconds.
        heartbeat: u128,
        /// Milliseconds.
        election_timeout_min: u128,
    },
    /// The range of election timeouts is empty.
    #[error(
        "--election-timeout-max-ms {max} is not above --election-timeout-min-ms {min}: nodes would \
         always time out together"
    )]
    ElectionTimeout {
        /// Milliseconds.
        min: u128,
        /// Milliseconds.
        max: u128,
    },
    /// The maximum value does not fit into a body.
    #[error(
        "--max-value-bytes {value} is above --max-body-bytes {body}: the largest value would not fit into a request body"
    )]
    ValueOverBody {
        /// Bytes.
        value: usize,
        /// Bytes.
        body: usize,
    },
    /// The maximum body does not fit into a log entry.
    #[error("--max-body-bytes {0} is above {MAX_BODY_BYTES}, the maximum for a log entry")]
    Body(usize),
    /// The maximum module is too large.
    #[error("--max-module-bytes {0} is above the maximum of {MAX_MODULE_BYTES}")]
    Module(usize),
    /// A number is 0.
    #[error("{0} must be at least 1")]
    Zero(&'static str),
    /// An address is not `host:port`.
    #[error("{flag} {addr} is not HOST:PORT")]
    Address {
        /// The flag.
        flag: &'static str,
        /// The flag's value.
        addr: String,
    },
    /// A certificate without its key, or the other way round.
    #[error("--tls-cert and --tls-key must be used together: set both, or neither")]
    HalfCertificate,
    /// Client certificates are required, but there is no CA to verify them.
    #[error(
        "--tls-clients certified needs --tls-ca, with the CA that signs the certificates of clients"
    )]
    NoClientCa,
    /// `--join` is neither an address nor an invitation.
    #[error(
        "--join takes HOST:PORT, https://HOST:PORT, or the whole text that `rkv node invite` prints"
    )]
    Invitation,
    /// A host name is invalid.
    #[error(
        "--allowed-host {0} is not a host name: use one without a scheme and a port, such as \
         rkv.example.com"
    )]
    Host(String),
    /// An address cannot be advertised.
    #[error(
        "{flag} {addr} means all addresses of this machine, or any port, so others cannot \
         connect to it: set the address of this node with {advertise}"
    )]
    Unreachable {
        /// The flag with the address.
        flag: &'static str,
        /// The flag's value.
        addr: String,
        /// The flag to use instead.
        advertise: &'static str,
    },
}
