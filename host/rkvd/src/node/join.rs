//! Asks the members of the cluster to add this node.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use prost::Message;
use rkv_auth::{JoinAnswer, MEMBER, ROOT};
use rkv_client::{Client, Error};
use rkv_net::authority::{Purpose, issue, with_fingerprint};
use rkv_net::tls::without_marks;
use rkv_raft::{Consensus, Local};
use rkv_storage::StorageError;
use rkv_types::config::{Config, ConfigError, Invitation, TlsClients, TlsFiles};
use rkv_types::{ClusterId, NodeInfo};

/// The first and the longest pause between two attempts.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Must exceed the time for which the leader waits for this node to catch up before answering.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Why this node cannot join a cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The cluster does not accept this node.
    #[error("cannot join the cluster: {0}")]
    Refused(#[from] Error),
    /// The cluster has users, and this node has no valid token.
    #[error(
        "the cluster has users: give this node a token with --join-token-file. `rkv token add USER NAME` makes one, and \
         USER needs the right `members`"
    )]
    NoToken,
    /// The cluster has removed this node, which has a name.
    #[error("{0}")]
    Removed(String),
    /// The invitation file does not contain a valid invitation.
    #[error("--join-token-file: {0}")]
    Invitation(#[from] ConfigError),
    /// The node at the invitation's address belongs to another cluster.
    #[error(
        "{0} is not a member of the cluster that the invitation is for: its certificate has another fingerprint. A rotation of the CA also ends invitations"
    )]
    OtherCluster(String),
    /// The answer to the invitation cannot be read.
    #[error(
        "a member has answered the invitation in a way that this rkvd does not understand: {0}"
    )]
    Answer(String),
    /// The data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// This node cannot make a certificate for itself.
    #[error("cannot make a certificate: {0}")]
    Issue(#[from] rcgen::Error),
    /// A file with credentials or certificates cannot be read.
    #[error("cannot read {flag} {}: {source}", .path.display())]
    File {
        /// The flag with the file.
        flag: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// What a joining node and the cluster need to authenticate each other.
#[derive(Debug)]
pub(super) struct Credentials {
    /// A file with an invitation, or with a token if the cluster has users.
    token_file: Option<PathBuf>,
    /// A file with the CA certificates for verifying members. `None` for the system's certificates.
    ca: Option<PathBuf>,
    /// An invitation to a secure cluster.
    invitation: Option<Invitation>,
    /// The node's own certificate, if the node requires client certificates. The members probably
    /// require them too.
    certificate: Option<TlsFiles>,
}

impl Credentials {
    pub(super) fn of(config: &Config) -> Self {
        let tls = &config.tls;
        Self {
            token_file: config.join_token_file.clone(),
            ca: tls.client_ca.clone(),
            invitation: config.invitation.clone(),
            certificate: tls
                .files
                .clone()
                .filter(|_| tls.clients == TlsClients::Certified),
        }
    }

    /// Reads the invitation now, so that a later change of the file cannot make the node join
    /// differently from how it was set up. Returns whether there is an invitation.
    pub(super) fn settle(&mut self) -> Result<bool, JoinError> {
        self.invitation = self.invitation()?;
        Ok(self.invitation.is_some())
    }

    /// A client for the members at these addresses.
    fn client(&self, local: &Local, members: &[String]) -> Result<Client, JoinError> {
        // No retries inside the client, so that `persist` logs each reason.
        let mut client = Client::new(members, ANSWER_TIMEOUT)?.single_round();
        let mut authorities = match &self.ca {
            Some(path) => read("--tls-ca", path)?,
            None => String::new(),
        };
        if let Some(own) = local.stored_authorities()? {
            authorities.push_str(&own.client_roots());
            // A member may do everything: it has the keys of the authorities.
            let root = issue(&own.clients, Purpose::User(MEMBER), ROOT, &[])?;
            client =
                client.with_certificate(root.certificate().as_bytes(), root.key().as_bytes())?;
        } else if let (Some(own), None) = (&self.certificate, &self.invitation) {
            let (certificate, key) = (
                read("--tls-cert", &own.certificate)?,
                read("--tls-key", &own.key)?,
            );
            client = client.with_certificate(certificate.as_bytes(), key.as_bytes())?;
        }
        if !authorities.is_empty() {
            client = client.with_ca(authorities.as_bytes())?;
        }
        if let Some(token) = self.text()?.filter(|text| !Invitation::is_meant(text)) {
            client = client.with_token(token);
        }
        Ok(client)
    }

    /// The trimmed contents of the token file, if there is one.
    fn text(&self) -> Result<Option<String>, JoinError> {
        let text = self.token_file.as_ref();
        let text = text.map(|path| read("--join-token-file", path));
        Ok(text.transpose()?.map(|text| text.trim().to_owned()))
    }

    /// The invitation from `--join` or from the token file.
    fn invitation(&self) -> Result<Option<Invitation>, JoinError> {
        if self.invitation.is_some() {
            return Ok(self.invitation.clone());
        }
        let text = self.text()?.filter(|text| Invitation::is_meant(text));
        Ok(text.map(|text| Invitation::parse(&text)).transpose()?)
    }
}

fn read(flag: &'static str, path: &Path) -> Result<String, JoinError> {
    let text = fs::read(path).map(|bytes| without_marks(&bytes));
    text.map_err(|source| JoinError::File {
        flag,
        path: path.to_owned(),
        source,
    })
}

/// The membership of this node when it starts, according to its log.
pub(super) enum Standing {
    /// The node is not a member.
    NotMember,
    /// The node is a voter, and the membership has its current addresses.
    Voter,
    /// The node is a member that was not promoted to a voter yet, or whose addresses have changed.
    /// Contains the other members.
    Pending(Vec<NodeInfo>),
}

/// Whether this node is a voter and the cluster knows its current addresses.
pub(super) fn standing(consensus: &Consensus) -> Standing {
    let view = consensus.node.view();
    let membership = view.membership();
    let mut voters = membership.voter_ids();
    let local = &consensus.node.local;
    match membership.get_node(&local.id) {
        Some(node) if node.instance != local.instance => Standing::NotMember,
        Some(node) if node.describes(&local.info()) && voters.any(|id| id == local.id) => {
            Standing::Voter
        }
        Some(_) => {
            // Without the old address of this node, which another cluster may use now.
            let others = membership.nodes().filter(|(id, _)| **id != local.id);
            let others = others.filter(|(_, node)| !node.is_unstarted());
            Standing::Pending(others.map(|(_, node)| node.clone()).collect())
        }
        None => Standing::NotMember,
    }
}

/// The name that the membership has for this node, if the node was started with another one.
pub(super) fn other_name(consensus: &Consensus) -> Option<String> {
    let (local, view) = (&consensus.node.local, consensus.node.view());
    let known = &*view.membership().get_node(&local.id)?.name;
    (![known, local.name()].contains(&"") && known != local.name()).then(|| known.to_owned())
}

/// Asks the members at these HTTP addresses until one adds this node.
///
/// # Errors
/// If the cluster refuses the node.
pub(super) async fn join(
    consensus: &Consensus,
    members: &[String],
    credentials: &Credentials,
) -> Result<(), JoinError> {
    let local = &consensus.node.local;
    let mut members = members.to_vec();
    if let Some(invitation) = credentials.invitation()? {
        if local.stored_authorities()?.is_none() {
            accept(local, &invitation, credentials).await?;
        }
        members.push(format!("https://{}", invitation.addr));
    }
    // Use one client per member: a client with several addresses fails permanently if one of them
    // now belongs to another cluster. The leader checks which cluster this node belongs to anyway.
    let clients = members
        .chunks(1)
        .map(|member| credentials.client(local, member));
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    let ask_each = || async {
        let mut answer = Err(Error::NoNodes);
        for client in &clients {
            answer = client.add_node(local.id, &local.raft_addr).await;
            if !matches!(
                answer,
                Err(Error::Unavailable { .. } | Error::Unknown { .. })
            ) {
                break;
            }
        }
        answer
    };
    persist(ask_each).await?;
    tracing::info!("admitted to the cluster");
    Ok(())
}

/// Records the addresses of a cluster's only member, which needs no token to ask itself. After a restore, the membership
/// has the default addresses. Returns whether that has succeeded.
pub(super) async fn announce_alone(consensus: &Consensus) -> bool {
    let local = &consensus.node.local;
    let announce = async {
        // The node may not have elected itself yet.
        while (consensus
            .members
            .add(local.id, local.raft_addr.clone())
            .await)
            .is_err()
        {
            tokio::time::sleep(FIRST_PAUSE).await;
        }
    };
    tokio::time::timeout(ANSWER_TIMEOUT, announce).await.is_ok()
}

/// Gets the certificate authorities of the cluster for an invitation, and stores them.
async fn accept(
    local: &Local,
    invitation: &Invitation,
    credentials: &Credentials,
) -> Result<(), JoinError> {
    let plain = Client::new([&invitation.addr], ANSWER_TIMEOUT)?.single_round();
    let authority = persist(|| plain.authority()).await?;
    // The certificates came without TLS, so anybody could have added others. Keep only the one with
    // the invitation's fingerprint.
    let authority = with_fingerprint(&without_marks(&authority), &invitation.fingerprint);
    let authority = authority.ok_or_else(|| JoinError::OtherCluster(invitation.addr.clone()))?;
    let member = format!("https://{}", invitation.addr);
    let client = credentials.client(local, &[member])?;
    let known = match &credentials.ca {
        Some(path) => read("--tls-ca", path)?,
        None => String::new(),
    };
    let client = client.with_ca(format!("{known}\n{authority}").as_bytes())?;
    let instance = u128::from_be_bytes(local.instance.0);
    let accepted =
        persist(|| client.claim_invitation(invitation.secret.clone(), local.id, instance));
    let answer = JoinAnswer::decode(accepted.await?);
    let answer = answer.map_err(|error| JoinError::Answer(error.to_string()))?;
    let cluster = answer.cluster.try_into().map(ClusterId);
    let cluster = cluster.map_err(|_| JoinError::Answer("it names no cluster".to_owned()))?;
    local.adopt_cluster(cluster).await?;
    local.use_authorities(answer.authorities).await?;
    tracing::info!(%cluster, "has the certificates of the cluster");
    Ok(())
}

/// Repeats a request until the cluster has carried it out or refused it.
async fn persist<T, F>(mut attempt: impl FnMut() -> F) -> Result<T, JoinError>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut pause = FIRST_PAUSE;
    let mut last_reason = String::new();
    loop {
        match attempt().await {
            Ok(answer) => return Ok(answer),
            Err(Error::Unavailable { node, reason } | Error::Unknown { node, reason }) => {
                if reason != last_reason {
                    tracing::warn!(member = %node, %reason, "not admitted yet");
                    last_reason = reason;
                }
            }
            Err(error)
                if matches!(
                    error.code(),
                    Some("unauthenticated" | "invalid_credentials")
                ) =>
            {
                return Err(JoinError::NoToken);
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(MAX_PAUSE);
    }
}
