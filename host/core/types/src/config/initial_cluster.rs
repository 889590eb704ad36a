//! The list of nodes that all nodes of a cluster share.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{ConfigError, TlsFiles, is_host, is_host_port, is_wildcard};

/// The maximum number of listed nodes. The names of all nodes must fit into one message.
const MAX_NODES: usize = 64;

/// The maximum length of a name in bytes, as for a host name.
const MAX_NAME_BYTES: usize = 253;

/// The name of this node, and where the nodes of its cluster are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialCluster {
    /// The name of this node. It is a key of `nodes`.
    pub name: String,
    /// The Raft address of each node, by name.
    pub nodes: BTreeMap<String, String>,
    /// Whether the operator has stated that the cluster exists, so that it must not be founded.
    pub exists: bool,
}

/// How nodes authenticate each other before they have certificates of the cluster.
#[derive(Debug, Clone)]
pub enum JoinProof {
    /// A file with a secret that all nodes share.
    Secret(PathBuf),
    /// A certificate for the node's Raft address.
    Certificate {
        /// The certificate and its key.
        files: TlsFiles,
        /// A file with the CAs of all nodes' certificates.
        ca: PathBuf,
        /// The names that the certificates of other nodes need.
        allowed: AllowedNames,
    },
    /// No proof: connections are encrypted, but any node is accepted.
    SelfSigned,
}

/// The names of which a certificate needs one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedNames {
    /// Any certificate of the CAs is accepted.
    Any,
    /// Common names.
    Common(Vec<String>),
    /// Host names or IP addresses for which the certificate must be valid.
    Hosts(Vec<String>),
}

/// Whether a text can be the name of a node. A name is also the default name of a folder.
pub fn is_node_name(name: &str) -> bool {
    is_host(name) && name.len() <= MAX_NAME_BYTES && !name.starts_with('.')
}

/// The `host:port` in a peer address, which can also be a URL. `None` if other nodes could not connect to it.
pub fn peer_address(text: &str) -> Option<&str> {
    let mut schemes = ["http://", "https://"].iter();
    let addr = schemes.find_map(|scheme| text.strip_prefix(scheme));
    let addr = addr.unwrap_or(text).trim_end_matches('/');
    let is_short = addr.len() <= MAX_NAME_BYTES + ":65535".len();
    (is_short && is_host_port(addr) && !is_wildcard(addr) && !addr.ends_with(":0")).then_some(addr)
}

impl InitialCluster {
    /// Reads entries of the form `NAME=ADDRESS`.
    ///
    /// # Errors
    /// If an entry is invalid, a name or an address appears twice, or `name` is not listed.
    pub fn parse(name: String, entries: &[String], exists: bool) -> Result<Self, ConfigError> {
        let refuse = |reason: String| Err(ConfigError::InitialCluster(reason));
        let mut nodes = BTreeMap::new();
        let entries = entries.iter().map(|entry| entry.trim());
        // `etcdctl member add` prints members that have not started without a name.
        let is_skipped = |entry: &str| entry.is_empty() || exists && entry.starts_with('=');
        for entry in entries.filter(|entry| !is_skipped(entry)) {
            let parts = entry.split_once('=');
            let parts = parts.and_then(|(name, addr)| Some((name, peer_address(addr)?)));
            let Some((name, addr)) = parts.filter(|(name, _)| is_node_name(name)) else {
                return refuse(format!(
                    "has {entry:?}: write NAME=HOST:PORT, with a name of letters, digits, `-`, `_` and `.`, and the \
                     address at which other nodes reach that node"
                ));
            };
            if nodes.values().any(|known| known == addr) {
                return refuse(format!("has the address {addr} twice"));
            }
            if nodes.insert(name.to_owned(), addr.to_owned()).is_some() {
                return refuse(format!(
                    "has the name {name} twice: keep only its present address"
                ));
            }
            if nodes.len() > MAX_NODES {
                return refuse(format!("has more than {MAX_NODES} nodes"));
            }
        }
        if !nodes.contains_key(&name) {
            return refuse(format!("has no entry for --name {name:?}: list every node"));
        }
        Ok(Self {
            name,
            nodes,
            exists,
        })
    }

    /// The listed address of this node.
    pub fn own_addr(&self) -> &str {
        &self.nodes[&self.name]
    }

    /// Where clients reach this node if it listens for them on all addresses: at its listed host.
    pub fn client_addr(&self, server_addr: &str) -> Option<String> {
        let (host, _) = self.own_addr().rsplit_once(':')?;
        let (_, port) = server_addr.rsplit_once(':')?;
        is_wildcard(server_addr).then(|| format!("{host}:{port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(list: &str) -> Result<InitialCluster, String> {
        let entries: Vec<String> = list.split(',').map(str::to_owned).collect();
        InitialCluster::parse("a".to_owned(), &entries, false).map_err(|error| error.to_string())
    }

    #[test]
    fn addresses_may_be_urls() {
        let cluster = parse("c=https://[::1]:3/, a=http://one:1,b=two:2,\n").unwrap();
        assert_eq!(cluster.own_addr(), "one:1");
        let addresses: Vec<_> = cluster.nodes.values().collect();
        assert_eq!(addresses, ["one:1", "two:2", "[::1]:3"]);
    }

    #[test]
    fn an_unnamed_initial_cluster_member_is_skipped_if_the_cluster_exists_and_else_refused() {
        let entries = ["a=one:1", "=http://two:2"].map(str::to_owned);
        let parse = |exists| InitialCluster::parse("a".to_owned(), &entries, exists);
        assert_eq!(parse(true).unwrap().nodes.len(), 1);
        assert!(parse(false).is_err());
    }

    #[test]
    fn a_wrong_list_is_refused_with_its_cause() {
        for (list, cause) in [
            ("b=two:2", "no entry for --name"),
            ("a=one:1,a=two:2", "name a twice"),
            ("a=one:1,b=http://one:1", "address one:1 twice"),
            ("one:1", "NAME=HOST:PORT"),
            ("a=one", "NAME=HOST:PORT"),
            ("a=0.0.0.0:1", "NAME=HOST:PORT"),
            ("a=one:0", "NAME=HOST:PORT"),
            ("a=unix://one:1", "NAME=HOST:PORT"),
            ("a=one:1,..=two:2", "NAME=HOST:PORT"),
        ] {
            let error = parse(list).unwrap_err();
            assert!(error.contains(cause), "{list}: {error}");
        }
    }
}
