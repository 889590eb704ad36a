//! The flags with which all nodes of a cluster have the same configuration.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use rkv_types::config::{ConfigError, InitialCluster, JoinProof, TlsFiles};

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Args)]
pub(super) struct NameFlags {
    /// Name of this node, instead of --id and --join. The node gets its id from the cluster
    #[arg(long, env = "RKV_NAME")]
    name: Option<String>,

    /// Names and Raft addresses of all nodes, separated by commas. An empty node joins the cluster of any of them. A new
    /// cluster is founded only when all of them are empty
    #[arg(
        long,
        env = "RKV_INITIAL_CLUSTER",
        value_name = "NAME=HOST:PORT",
        value_delimiter = ','
    )]
    initial_cluster: Vec<String>,

    /// Whether the nodes of --initial-cluster may found a cluster
    #[arg(
        long,
        env = "RKV_INITIAL_CLUSTER_STATE",
        value_name = "STATE",
        value_enum,
        default_value = "new"
    )]
    initial_cluster_state: State,

    /// File with a random secret of at least 32 bytes, the same on all nodes with --name. Authenticates joins, and implies
    /// --secure
    #[arg(long, env = "RKV_CLUSTER_SECRET_FILE", value_name = "FILE")]
    cluster_secret_file: Option<PathBuf>,

    /// File with a certificate for this node's Raft address, which authenticates joins instead of a secret. Nodes then use
    /// TLS between them and for clients, but a new cluster gets no users
    #[arg(long, env = "RKV_JOIN_CERT", value_name = "FILE")]
    join_cert: Option<PathBuf>,

    /// File with the private key of --join-cert
    #[arg(long, env = "RKV_JOIN_KEY", value_name = "FILE")]
    join_key: Option<PathBuf>,

    /// File with the CA certificates for verifying the --join-cert of other nodes
    #[arg(long, env = "RKV_JOIN_CA", value_name = "FILE")]
    join_ca: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum State {
    /// Found a cluster if all listed nodes are empty
    New,
    /// Only join a cluster
    Existing,
}

impl NameFlags {
    pub(super) fn initial_cluster(&self) -> Result<Option<InitialCluster>, ConfigError> {
        let (entries, exists) = (
            &self.initial_cluster,
            self.initial_cluster_state == State::Existing,
        );
        let has_proof = self.cluster_secret_file.is_some() || self.join_cert.is_some();
        let wants_tls = entries.iter().any(|entry| entry.contains("=https://"));
        match (&self.name, entries.is_empty()) {
            (None, true) if !exists => Ok(None),
            (None, _) => Err(ConfigError::Needs("--initial-cluster", "--name")),
            (Some(_), true) => Err(ConfigError::Needs("--name", "--initial-cluster")),
            (Some(_), false) if wants_tls && !has_proof => Err(ConfigError::Needs(
                "https:// in --initial-cluster",
                "--cluster-secret-file or --join-cert",
            )),
            (Some(name), false) => InitialCluster::parse(name.clone(), entries, exists).map(Some),
        }
    }

    pub(super) fn join_proof(self) -> Result<Option<JoinProof>, ConfigError> {
        match (
            self.cluster_secret_file,
            self.join_cert,
            self.join_key,
            self.join_ca,
        ) {
            (secret, None, None, None) => Ok(secret.map(JoinProof::Secret)),
            (Some(_), ..) => Err(ConfigError::Excludes(
                "--cluster-secret-file",
                "--join-cert",
            )),
            (None, Some(certificate), Some(key), Some(ca)) => {
                let files = TlsFiles { certificate, key };
                Ok(Some(JoinProof::Certificate { files, ca }))
            }
            _ => Err(ConfigError::Needs(
                "each of --join-cert, --join-key and --join-ca",
                "the other two",
            )),
        }
    }
}
