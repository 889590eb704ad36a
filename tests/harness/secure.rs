//! Clusters with certificates and users.

use reqwest::Method;
use serde::Deserialize;

use crate::answer::Answer;
use crate::cluster::Cluster;
use crate::credentials::Credentials;
use crate::wait::{self, TIMEOUT, check};

impl Cluster {
    /// Starts the first node with `--secure`. From then on, [`Self::client`] is root and uses TLS, and
    /// [`Self::grow_to`] invites the other nodes.
    pub async fn found_secure(&mut self) {
        self.flags.push("--secure".to_owned());
        let id = self.start_new_node();
        let root = wait::until("root has a certificate", TIMEOUT, async || {
            Credentials::of_root(&self.data_dir(id)).map_err(|error| error.to_string())
        })
        .await;
        self.client = self.client.with_credentials(&root);
        self.root = Some(root);
        self.ready().await;
    }

    /// Adds a user to a cluster from [`Self::found_secure`], with a role of the same name. `rights` are paths below that
    /// role, such as `rights/call`.
    ///
    /// # Panics
    ///
    /// If the cluster is not secure, or refuses.
    pub async fn add_user(&mut self, name: &str, rights: &[&str]) -> Credentials {
        #[derive(Deserialize)]
        struct Certified {
            certificate: String,
            key: String,
        }
        for kind in ["users", "roles"] {
            // 409: an earlier attempt succeeded, but its answer was lost.
            let path = format!("/{kind}/{name}");
            self.insist(Method::POST, &path, &[200, 409]).await;
        }
        let rights = rights.iter().map(|right| format!("/roles/{name}/{right}"));
        for path in rights.chain([format!("/users/{name}/roles/{name}")]) {
            self.insist(Method::PUT, &path, &[200]).await;
        }
        let path = format!("/users/{name}/certificate");
        let certified: Certified = self.insist(Method::POST, &path, &[200]).await.json();
        Credentials {
            ca: self.root.as_ref().expect("a secure cluster").ca.clone(),
            certificate: certified.certificate,
            key: certified.key,
        }
    }

    /// Restarts the nodes one by one with TLS between them. Clients continue without TLS.
    pub async fn secure(&mut self) {
        let flags = ["--secure", "--insecure", "--tls-clients", "optional"].map(str::to_owned);
        self.flags.extend(flags.clone());
        for id in self.ids() {
            self.node_mut(id).stop().await;
            self.node_mut(id).spec_mut().flags.extend(flags.clone());
            self.restart(id).await;
        }
    }

    /// Gives an invitation to a node that is not started yet. Does nothing unless the cluster uses
    /// `--secure`.
    ///
    /// # Panics
    ///
    /// If no other node answers.
    pub async fn invite(&mut self, id: u64) {
        #[derive(Deserialize)]
        struct Invited {
            join: String,
        }
        if !self.flags.iter().any(|flag| flag == "--secure") {
            return;
        }
        let invited: Invited = self
            .insist(Method::POST, "/invitations", &[200])
            .await
            .json();
        let spec = self.node_mut(id).spec_mut();
        spec.join.clear();
        spec.flags.extend(["--join".to_owned(), invited.join]);
    }

    /// Sends a request to the running nodes in turn, until one answers with one of `statuses`.
    ///
    /// # Panics
    ///
    /// If none does within [`TIMEOUT`].
    pub async fn insist(&mut self, method: Method, path: &str, statuses: &[u16]) -> Answer {
        let running = self.running();
        let mut tries = 0;
        wait::until(&format!("{method} {path} succeeds"), TIMEOUT, async || {
            let through = self.client(running[tries % running.len()]);
            tries += 1;
            let answer = through.try_follow(method.clone(), path, "").await;
            let answer = answer.map_err(|error| error.to_string())?;
            check(statuses.contains(&answer.status), || answer.to_string())?;
            Ok(answer)
        })
        .await
    }
}
