//! The flags with which all nodes of a cluster have the same configuration.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use rkv_types::config::{AllowedNames, ConfigError, InitialCluster, JoinProof, TlsFiles};

use super::arg::ArgExt;

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Args)]
pub(super) struct NameFlags {
    /// Name of this node, instead of --id and --join. The node gets its id from the cluster
    #[arg(long)]
    name: Option<String>,

    /// Names and Raft addresses of all nodes, separated by commas. An empty node joins the cluster of any of them. A new
    /// cluster is founded only when all of them are empty
    #[arg(long, value_name = "NAME=HOST:PORT", value_delimiter = ',')]
    initial_cluster: Vec<String>,

    /// Whether the nodes of --initial-cluster may found a cluster
    #[arg(long, value_name = "STATE", value_enum, default_value = "new")]
    initial_cluster_state: State,

    /// File with a random secret of at least 32 bytes, the same on all nodes with --name. Authenticates joins, and implies
    /// --secure
    #[arg(long, value_name = "FILE")]
    cluster_secret_file: Option<PathBuf>,

    /// File with a certificate for this node's Raft address, which authenticates joins instead of a secret. Nodes then use
    /// TLS between them and for clients, but a new cluster gets no users
    #[arg(long, value_name = "FILE")]
    join_cert: Option<PathBuf>,

    /// File with the private key of --join-cert
    #[arg(long, value_name = "FILE")]
    join_key: Option<PathBuf>,

    /// File with the CA certificates for verifying the --join-cert of other nodes
    #[arg(long, value_name = "FILE")]
    join_ca: Option<PathBuf>,

    /// Common names of which the --join-cert of another node needs one, separated by commas
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    join_allowed_cn: Vec<String>,

    /// Host names or IP addresses, separated by commas. The --join-cert of another node must be valid for one of them
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    join_allowed_hostname: Vec<String>,

    /// Without a secret or --join-cert, use TLS between nodes and for clients, but do not authenticate joins
    #[arg(long, switch())]
    join_self_signed: bool,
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
        let has_proof =
            self.cluster_secret_file.is_some() || self.join_cert.is_some() || self.join_self_signed;
        let wants_tls = entries.iter().any(|entry| entry.contains("=https://"));
        match (&self.name, entries.is_empty()) {
            (None, true) if !exists => Ok(None),
            (None, _) => Err(ConfigError::Needs("--initial-cluster", "--name")),
            (Some(_), true) => Err(ConfigError::Needs("--name", "--initial-cluster")),
            (Some(_), false) if wants_tls && !has_proof => Err(ConfigError::Needs(
                "https:// in --initial-cluster",
                "--cluster-secret-file, --join-cert or --join-self-signed",
            )),
            (Some(name), false) => InitialCluster::parse(name.clone(), entries, exists).map(Some),
        }
    }

    pub(super) fn join_proof(self) -> Result<Option<JoinProof>, ConfigError> {
        let (common, hosts) = (self.join_allowed_cn, self.join_allowed_hostname);
        let allowed = match (common.is_empty(), hosts.is_empty()) {
            (true, true) => AllowedNames::Any,
            (false, true) => AllowedNames::Common(common),
            (true, false) => AllowedNames::Hosts(hosts),
            (false, false) => {
                return Err(ConfigError::Excludes(
                    "--join-allowed-cn",
                    "--join-allowed-hostname",
                ));
            }
        };
        if allowed != AllowedNames::Any && self.join_cert.is_none() {
            let flags = "--join-allowed-cn or --join-allowed-hostname";
            return Err(ConfigError::Needs(flags, "--join-cert"));
        }
        match (
            self.cluster_secret_file,
            self.join_cert,
            self.join_key,
            self.join_ca,
        ) {
            (None, None, None, None) if self.join_self_signed => Ok(Some(JoinProof::SelfSigned)),
            (secret, None, None, None) => Ok(secret.map(JoinProof::Secret)),
            (Some(_), ..) => Err(ConfigError::Excludes(
                "--cluster-secret-file",
                "--join-cert",
            )),
            (None, Some(certificate), Some(key), Some(ca)) => {
                let files = TlsFiles { certificate, key };
                Ok(Some(JoinProof::Certificate { files, ca, allowed }))
            }
            _ => Err(ConfigError::Needs(
                "each of --join-cert, --join-key and --join-ca",
                "the other two",
            )),
        }
    }
}
