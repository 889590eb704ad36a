//! Members, health, backups and upgrades.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use rkv_api::cluster::{Invitation, Upgrade};
use serde::{Deserialize, Serialize};

use crate::answer::{Answer, Limit};
use crate::call::Repeat;
use crate::keys::encoded;
use crate::log::Position;
use crate::transport::Call;
use crate::{Client, Error};

/// A backup may take this multiple of the client's timeout: an hour by default, enough for 100 GB.
const BACKUP_TIMEOUTS: u32 = 240;

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub id: u64,
    /// The address for other nodes.
    pub addr: String,
    /// The address for clients.
    pub http_addr: String,
    /// `voter` or `learner`.
    pub role: String,
    /// Whether the node is the leader.
    pub leader: bool,
    /// Whether the node is reachable from the node that answered.
    pub reachable: bool,
}

/// The kind of a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealthCheck {
    /// Whether it can serve requests (`/readyz`).
    Ready,
    /// Whether it works, or needs a restart (`/livez`).
    Live,
}

/// A backup that is being read.
#[derive(Debug)]
pub struct Backup {
    answer: Answer,
    timeout: Duration,
}

impl Backup {
    /// The last entry that the backup covers, and its size in bytes.
    ///
    /// # Errors
    /// If the response lacks one of them.
    pub fn extent(&self) -> Result<(Position, u64), Error> {
        let length = self.answer.headers.get(http::header::CONTENT_LENGTH);
        let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
        let length =
            length.ok_or_else(|| self.answer.broken("the backup", "it has no Content-Length"))?;
        Ok((Position::of(&self.answer)?, length))
    }

    /// The next piece. `None` at the end.
    ///
    /// # Errors
    /// If the backup is incomplete, or the piece does not arrive within the client's timeout.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let piece = self.answer.piece(self.timeout).await;
        piece.map_err(|reason| self.answer.broken("the backup", &reason))
    }
}

impl Client {
    /// The nodes of the cluster.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        self.get_json("/servers").await
    }

    /// Adds the node `id` to the cluster, or updates its address, and waits until it votes.
    ///
    /// # Errors
    /// [`Error::Refused`] if the cluster does not accept the node.
    pub async fn add_node(&self, id: u64, raft_addr: &str) -> Result<(), Error> {
        let target = format!("/nodes/{id}?addr={}", encoded(raft_addr));
        let call = Call::new(Method::POST, target);
        self.call(call, Repeat::Safe).await.map(drop)
    }

    /// Invites a node into a cluster with certificates of its own. Returns the text for `rkvd --join`, which is valid for
    /// 30 minutes, once.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn invite_node(&self) -> Result<String, Error> {
        let call = Call::new(Method::POST, "/invitations");
        let invitation: Invitation = self.call(call, Repeat::Safe).await?.json()?;
        Ok(invitation.join)
    }

    /// The CA certificate that clients need to verify nodes, in PEM format. It can be fetched without TLS, so verify
    /// its fingerprint.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn authority(&self) -> Result<Bytes, Error> {
        Ok(self.call(Call::get("/ca.crt"), Repeat::Read).await?.body)
    }

    /// Redeems an invitation, and binds it to this node id and data directory, so that the same node can retry.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn claim_invitation(
        &self,
        secret: String,
        id: u64,
        instance: u128,
    ) -> Result<Bytes, Error> {
        let mut call = Call::post("/join", secret);
        let node = format!("{id}/{instance:032x}").try_into();
        call.headers
            .insert("rkv-node", node.expect("digits and a slash"));
        Ok(self.call(call, Repeat::Unsafe).await?.body)
    }

    /// Removes a node from the cluster. Its id cannot be used again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_node(&self, id: u64, raft_addr: &str) -> Result<(), Error> {
        let target = format!("/nodes/{id}?addr={}", encoded(raft_addr));
        let call = Call::new(Method::DELETE, target);
        self.call(call, Repeat::Safe).await.map(drop)
    }

    /// Transfers the leadership to another node.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn transfer_leadership(&self, id: u64) -> Result<(), Error> {
        let call = Call::new(Method::POST, format!("/leader?id={id}"));
        self.call(call, Repeat::Safe).await.map(drop)
    }

    /// Enables all features of the nodes' version, and returns the new log version. Nodes cannot be downgraded
    /// afterwards. Safe to repeat.
    ///
    /// # Errors
    /// [`Error::Refused`] with the status 409 if a member is older or does not answer.
    pub async fn finish_upgrade(&self) -> Result<u32, Error> {
        let call = Call::new(Method::POST, "/upgrade");
        let finished: Upgrade = self.call(call, Repeat::Safe).await?.json()?;
        Ok(finished.log_version)
    }

    /// Downloads a backup of the whole cluster, for `rkvd restore`. The node first writes the backup to its disk, which
    /// may take 240 times the client's timeout.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn backup(&self) -> Result<Backup, Error> {
        let call = Call {
            hold: self.timeout.saturating_mul(BACKUP_TIMEOUTS),
            ..Call::stream("/backup")
        };
        let answer = self.call(call, Repeat::Read).await?;
        let timeout = self.timeout;
        Ok(Backup { answer, timeout })
    }

    /// Asks each given node whether it is healthy, without a second attempt.
    ///
    /// # Errors
    /// [`Error::Unhealthy`] with the checks that failed, or why a node did not answer.
    pub async fn check_health(&self, check: HealthCheck) -> Result<(), Error> {
        let path = match check {
            HealthCheck::Ready => "/readyz",
            HealthCheck::Live => "/livez",
        };
        let call = Call::get(path);
        for node in self.shared.nodes.given() {
            let asked = self
                .shared
                .transport
                .send(&node, &call, Limit::of(self.timeout));
            let answer = asked.await.map_err(|silence| Error::Unavailable {
                node: node.to_string(),
                reason: silence.reason,
            })?;
            if answer.status != StatusCode::OK {
                return Err(Error::Unhealthy {
                    node: node.to_string(),
                    reason: failed_checks(&String::from_utf8_lossy(&answer.body)),
                });
            }
        }
        Ok(())
    }
}

/// The failed checks in the answer to a health check, on one line. Each has a line that begins with
/// `[-]`.
fn failed_checks(text: &str) -> String {
    let failed: Vec<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("[-]"))
        .collect();
    match (failed.as_slice(), text.lines().next()) {
        ([], Some(line)) => line.to_owned(),
        ([], None) => "it gives no reason".to_owned(),
        (failed, _) => failed.join("; "),
    }
}

#[cfg(test)]
mod tests {
    use super::failed_checks;

    #[test]
    fn a_health_check_names_what_failed() {
        let text = "[+]running ok\n[-]leader failed: none\n[-]quorum failed: silence\nfailed\n";
        assert_eq!(
            failed_checks(text),
            "leader failed: none; quorum failed: silence"
        );
        assert_eq!(failed_checks("something else\nmore"), "something else");
        assert!(!failed_checks("").is_empty());
    }
}
