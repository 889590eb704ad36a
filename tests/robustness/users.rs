//! The users of a run. Their certificates stay valid in a cluster that is restored from a backup.

use rkv_tests::{Client, Cluster, Connector, Credentials};

/// The name of the user, and of its role, whose rights are granted and revoked.
pub(crate) const VISITOR: &str = "visitor";

/// A client for each user. [`Client::at`] chooses the node.
#[derive(Debug)]
pub(crate) struct Users {
    /// Injects faults and observes.
    pub(crate) root: Client,
    /// Generates the load. May use all keys and call all machines. It is not root, because root's
    /// rights are not checked.
    pub(crate) app: Client,
    /// The same user for gRPC.
    pub(crate) app_connector: Connector,
    /// The same user for the client library.
    pub(crate) app_credentials: Credentials,
    /// Has no rights, except while a fault grants it one.
    pub(crate) visitor: Client,
}

impl Users {
    /// Adds the users to a secure cluster.
    pub(crate) async fn add(cluster: &mut Cluster) -> Self {
        let rights = ["keys?prefix=&access=readwrite", "rights/call"];
        let app = cluster.add_user("app", &rights).await;
        let visitor = cluster.add_user(VISITOR, &[]).await;
        let root = cluster.client(cluster.ids()[0]);
        Self {
            app: root.with_credentials(&app),
            app_connector: app.connector("h2"),
            app_credentials: app,
            visitor: root.with_credentials(&visitor),
            root,
        }
    }
}
