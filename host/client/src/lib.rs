//! Client for rkv.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/keys.rs")]
#![doc = "```"]
//!
//! A [`Client`] discovers the leader and the other members, and fails over when a node fails. Each write has an
//! idempotency key, so retries cannot apply it twice. If the outcome cannot be determined in time, the error is
//! [`Error::Unknown`]. If the write took effect and only its response is lost, [`Error::is_applied`] returns `true`. A
//! client refuses to work if its nodes belong to different clusters.
//!
//! - [`keys`]: read, write, compare and set, lists, transactions
//! - [`batch`]: many calls in one request
//! - [`browse`]: folders, searches, counts, and the history of a key
//! - [`watch`]: changes of keys, and events of a state machine, without a gap
//! - [`lease`]: leases that renew themselves, locks and elections
//! - [`rules`]: rules on keys
//! - [`machine`]: modules and dry runs
//! - [`switch`]: activations and rollbacks
//! - [`kept`]: the states that switches have replaced
//! - [`machines`]: several state machines in one cluster
//! - [`end_users`]: issuers, allowed origins, and calls on behalf of an end user
//! - [`worker`]: processing events, and resuming after a restart
//! - [`cluster`]: members, health, backups, upgrades
//! - [`remedy`]: what a node advises when it refuses a request
//! - [`status`]: the health checks and stats of all nodes, and the caller's rights

mod answer;
pub mod batch;
pub mod browse;
mod call;
pub mod cluster;
mod commands;
mod compiling;
pub mod debugging;
pub mod end_users;
mod error;
mod failure;
mod findings;
mod identity;
mod json;
pub mod kept;
pub mod keys;
pub mod lease;
pub mod live;
mod lock;
pub mod log;
pub mod machines;
mod modules;
mod nodes;
mod one_cluster;
pub mod operator;
mod options;
pub mod remedy;
mod renewal;
mod resolver;
pub mod rules;
mod sse;
pub mod status;
pub mod stored;
mod stream;
pub mod switch;
pub mod tables;
mod transport;
mod trust;
pub mod watch;
pub mod worker;

/// The types of modules, dry runs and activations.
pub mod machine {
    pub use crate::findings::{ExistingKeys, Objection, PartReport, StoreReport, WayBack};
    pub use crate::modules::{
        Description, Difference, DryRun, Example, FunctionReport, Message, Module, Replay, Start,
        Switched, Trial,
    };
}

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub use call::Api;
pub use cluster::HealthCheck;
pub use error::{Error, Failure, Problem};
use identity::Identity;
pub use json::KeyValue;
use nodes::Nodes;
use transport::{Node, Transport};
use trust::{Own, Roots, Trust};

/// The default timeout of a request. It allows for several elections, which take about a second each.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A client for the nodes of one cluster. Clones share their connections, and their concurrent calls share
/// [requests](batch).
#[derive(Debug, Clone)]
pub struct Client {
    shared: Arc<Shared>,
    identity: Arc<Identity>,
    timeout: Duration,
    /// Whether compiling a module may exceed the timeout. False if the caller has chosen the timeout.
    waits_for_compiler: bool,
    is_single_round: bool,
    /// Whether a request may spend time on refreshing the list of members.
    finds_members: bool,
    /// Whether concurrent calls may share a request.
    gathers: bool,
    /// The state machine for commands, queries and events. `None` for the main one.
    machine: Option<Arc<str>>,
    /// The end user for whom the client acts.
    subject: Option<Arc<str>>,
    /// The settings that the client adds to each switch.
    extras: Arc<switch::Extras>,
    callbacks: remedy::Callbacks,
}

#[derive(Debug)]
struct Shared {
    transport: Transport,
    nodes: Nodes,
    cluster: one_cluster::Known,
    gathering: batch::Gathering,
}

impl Shared {
    fn new(nodes: Vec<Node>, trust: Trust) -> Arc<Self> {
        Arc::new(Self {
            transport: Transport::new(trust),
            nodes: Nodes::new(nodes),
            cluster: one_cluster::Known::default(),
            gathering: batch::Gathering::default(),
        })
    }
}

impl Client {
    /// A client for the nodes at these HTTP addresses: `host:port`, or `https://host:port` for TLS, several with
    /// commas. A request has 15 s. An upload, a dry run or an activation has two more minutes for compiling the module.
    ///
    /// # Errors
    /// [`Error::Address`], or [`Error::NoNodes`] if there is none.
    pub fn connect(addresses: &str) -> Result<Self, Error> {
        let addresses = addresses.split(',').map(str::trim);
        let client = Self::new(addresses.filter(|addr| !addr.is_empty()), TIMEOUT)?;
        match client.shared.nodes.is_empty() {
            true => Err(Error::NoNodes),
            false => Ok(Self {
                waits_for_compiler: true,
                ..client
            }),
        }
    }

    /// A client for the nodes at these HTTP addresses, as for [`Client::connect`]. `timeout` limits each request, with
    /// all its repetitions.
    ///
    /// # Errors
    /// [`Error::Address`].
    pub fn new(
        addresses: impl IntoIterator<Item = impl AsRef<str>>,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let nodes = addresses.into_iter().map(|addr| Node::new(addr.as_ref()));
        let nodes: Vec<Node> = nodes.collect::<Result<_, _>>()?;
        let trust = match nodes.iter().any(Node::has_tls) {
            true => Roots::System,
            false => Roots::Nobody,
        };
        Ok(Self {
            shared: Shared::new(nodes, Trust::new(trust)),
            identity: Arc::default(),
            timeout,
            waits_for_compiler: false,
            is_single_round: false,
            finds_members: true,
            gathers: true,
            machine: None,
            subject: None,
            extras: Arc::default(),
            callbacks: remedy::Callbacks::default(),
        })
    }

    /// Returns a client with another timeout for each request, and without the further minutes for compiling a module.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            waits_for_compiler: false,
            ..self.clone()
        }
    }

    /// The same client, which trusts these CA certificates in PEM format instead of those of the system.
    ///
    /// # Errors
    /// [`Error::Ca`].
    pub fn with_ca(&self, certificates: &[u8]) -> Result<Self, Error> {
        Ok(self.with_trust(Trust {
            roots: Roots::pem(certificates)?,
            roots_file: None,
            ..self.shared.transport.trust()
        }))
    }

    /// Like [`Self::with_ca`], but reads a file. The client reads the file again when it rejects a node's certificate,
    /// so it keeps working after a CA rotation.
    ///
    /// # Errors
    /// [`Error::Ca`].
    pub fn with_ca_file(&self, path: &Path) -> Result<Self, Error> {
        Ok(self.with_trust(self.shared.transport.trust().with_roots_file(path)?))
    }

    /// Returns a client with a certificate and its key, both in PEM format. The certificate's common name is the user,
    /// unless the client has a token or a password.
    ///
    /// # Errors
    /// [`Error::Certificate`].
    pub fn with_certificate(&self, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let trust = Trust {
            own: Some(Arc::new(Own::pem(certificate, key)?)),
            own_files: None,
            ..self.shared.transport.trust()
        };
        trust.config()?;
        Ok(self.with_trust(trust))
    }

    /// Like [`Self::with_certificate`], but reads files. The client reads the files again when a node rejects the
    /// certificate, so it picks up a renewed one.
    ///
    /// # Errors
    /// [`Error::Certificate`].
    pub fn with_certificate_files(&self, certificate: &Path, key: &Path) -> Result<Self, Error> {
        let trust = self.shared.transport.trust();
        Ok(self.with_trust(trust.with_own_files([certificate, key])?))
    }

    fn with_trust(&self, trust: Trust) -> Self {
        Self {
            shared: Shared::new(self.shared.nodes.given(), trust),
            ..self.clone()
        }
    }

    /// The same client as a user with a password. It logs in when a node asks for credentials.
    #[must_use]
    pub fn with_password(&self, user: impl Into<String>, password: impl Into<String>) -> Self {
        let identity = Identity::with_password(user.into(), password.into());
        Self {
            identity: Arc::new(identity),
            ..self.clone()
        }
    }

    /// The same client with a token. White space around it is dropped.
    #[must_use]
    pub fn with_token(&self, token: impl Into<String>) -> Self {
        Self {
            identity: Arc::new(Identity::with_token(&token.into())),
            ..self.clone()
        }
    }

    /// The same client without retries: a request goes to each node at most once, and then fails.
    #[must_use]
    pub fn single_round(&self) -> Self {
        Self {
            is_single_round: true,
            ..self.clone()
        }
    }

    /// One client without retries for each given address, for comparing the views of nodes. These clients do not look
    /// for other members.
    pub fn each_node(&self) -> Vec<Self> {
        let only = |node| Self {
            shared: Shared::new(vec![node], self.shared.transport.trust()),
            finds_members: false,
            ..self.single_round()
        };
        self.shared.nodes.given().into_iter().map(only).collect()
    }
}

#[cfg(test)]
mod tests;
