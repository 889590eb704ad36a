//! Asks the members of the cluster to add this node.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use tokio::sync::mpsc::UnboundedSender;

use super::decision::Joining;
use super::error::{Failed, JoinError};
use rkv_auth::{JoinAnswer, MEMBER, ROOT};
use rkv_client::{Client, Error};
use rkv_net::authority::{Purpose, issue, with_fingerprint};
use rkv_net::tls::without_marks;
use rkv_raft::{Consensus, Local};
use rkv_types::ClusterId;
use rkv_types::config::{Config, Invitation, TlsClients, TlsFiles};

/// The first and the longest pause between two attempts.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Must exceed the time for which the leader waits for this node to catch up before answering.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// The credentials with which a joining node and the cluster authenticate each other.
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

    /// Whether the node has an invitation, or may still get one in its token file.
    pub(super) fn is_invited(&self) -> bool {
        !matches!(self.invitation(), Ok(None))
    }

    /// A client for the members at these addresses.
    pub(super) fn client(&self, local: &Local, members: &[String]) -> Result<Client, JoinError> {
        // No retries inside the client, so that `persist` logs each reason.
        let mut client = Client::new(members, ANSWER_TIMEOUT)?.single_round();
        let mut authorities = self.given_authorities()?;
        if let Some(own) = local.stored_authorities()? {
            authorities.push_str(&own.client_roots());
            // A member may do everything: it has the keys of the authorities.
            let root = issue(&own.clients, Purpose::User(MEMBER), ROOT, &[])?;
            client =
                client.with_certificate(root.certificate().as_bytes(), root.key().as_bytes())?;
        } else if let (Some(own), None) = (&self.certificate, &self.invitation) {
            let certificate = read("--tls-cert", &own.certificate)?;
            let key = read("--tls-key", &own.key)?;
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

    /// The content of `--tls-ca`. Empty without that flag.
    fn given_authorities(&self) -> Result<String, JoinError> {
        let read = self.ca.as_ref().map(|path| read("--tls-ca", path));
        Ok(read.transpose()?.unwrap_or_default())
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
    let text = rkv_map::blocking(|| fs::read(path)).map(|bytes| without_marks(&bytes));
    text.map_err(|source| JoinError::File {
        flag,
        path: path.to_owned(),
        source,
    })
}

/// Asks to become a voter at this node's addresses. A refusal in the background is sent to `fail`.
pub(super) async fn join(
    config: &Config,
    consensus: &Arc<Consensus>,
    joining: Joining,
    credentials: Credentials,
    has_tls: bool,
    fail: UnboundedSender<Failed>,
) -> Result<(), JoinError> {
    let (node, asking) = (&consensus.node, Arc::clone(consensus));
    match joining {
        // The task `set-back` reports such a finding.
        Joining::NewByName => tokio::select! {
            announced = consensus.members.announce() => announced.map_err(JoinError::Removed)?,
            _ = node.wait_set_back() => {}
        },
        Joining::NewById => tokio::select! {
            joined = ask(consensus, &config.join, &credentials) => joined?,
            _ = node.wait_set_back() => {}
        },
        Joining::AgainByName => node.tasks.spawn("announce", async move {
            if let Err(reason) = asking.members.announce().await {
                let _ = fail.send(Failed::Refused(JoinError::Removed(reason)));
            }
        }),
        Joining::AgainById(others) => {
            // Assume that the other members use TLS if this node requires it.
            let requires_tls = has_tls && config.tls.clients != TlsClients::Optional;
            let scheme = if requires_tls { "https://" } else { "" };
            let (mut targets, is_alone) = (config.join.clone(), others.is_empty());
            // This node itself can be the leader, or the only member.
            let members = others.iter().chain([&node.local.http_addr]);
            targets.extend(members.map(|addr| format!("{scheme}{addr}")));
            let is_outdated = node.has_outdated_entry(&node.view());
            let joins = !config.join.is_empty();
            node.tasks.spawn("rejoin", async move {
                // The node is not ready before this, so it must not depend on reaching any address.
                if is_outdated && announce_alone(&asking).await && !joins {
                    return;
                }
                match ask(&asking, &targets, &credentials).await {
                    Ok(()) => {}
                    Err(JoinError::NoToken) if is_alone && announce_alone(&asking).await => {}
                    // The node is still a member, and keeps working at its old address or as a learner.
                    Err(error @ JoinError::NoToken) => {
                        tracing::error!(%error, "the others do not know the new address of this node");
                    }
                    Err(error) => drop(fail.send(Failed::Refused(error))),
                }
            });
        }
    }
    Ok(())
}

/// Asks the members at these HTTP addresses until one adds this node.
async fn ask(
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
async fn announce_alone(consensus: &Consensus) -> bool {
    let local = &consensus.node.local;
    let add = || consensus.members.add(local.id, local.raft_addr.clone());
    let announce = async {
        // The node may not have elected itself yet.
        while add().await.is_err() {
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
    let known = credentials.given_authorities()?;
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
