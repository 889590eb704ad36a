//! `rkv node`, `leader`, `upgrade` and `api`.

mod activity;
pub(crate) mod backup;
pub(crate) mod ca;
pub(crate) mod checks;
pub(crate) mod status;
pub(crate) mod top;

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::join_all;
use rkv_api::cluster::Upgrade;
use rkv_client::machines::MAIN;
use rkv_client::{Client, Error};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Outcome;
use crate::args::{Consent, LimitFlags, Node};
use crate::common::output::{Output, ask_on_terminal};
use crate::common::secret::{SecretFile, is_stdout};
use crate::common::stats::Cluster;
use crate::machine::switch::Target;

/// How long one member may take when all are asked.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);

/// The library's member with its name. A new field there would break programs that build or match that struct.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    #[serde(flatten)]
    pub(crate) node: rkv_client::cluster::Member,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    name: String,
}

pub(crate) async fn list(client: &Client) -> anyhow::Result<Vec<Member>> {
    Ok(client.get_json("/servers").await?)
}

/// Asks each member at once. Returns the answers, and the members without one. Fails if no member answers.
pub(crate) async fn ask_each<T>(
    client: &Client,
    ask: impl AsyncFn(&Client, u64) -> Result<T, Error>,
) -> anyhow::Result<(Vec<T>, Vec<u64>)> {
    let (members, once) = (
        list(client).await?,
        client.with_timeout(MEMBER_TIMEOUT).single_round(),
    );
    let answers = join_all(members.iter().map(|member| ask(&once, member.node.id))).await;
    let (mut answered, mut silent, mut failure) = (Vec::new(), Vec::new(), None);
    for (member, answer) in members.iter().zip(answers) {
        match answer {
            Ok(answer) => answered.push(answer),
            Err(error) => {
                silent.push(member.node.id);
                failure.get_or_insert(error);
            }
        }
    }
    match failure.filter(|_| answered.is_empty()) {
        Some(error) => Err(error.into()),
        None => Ok((answered, silent)),
    }
}

pub(crate) async fn finish_upgrade(
    client: &Client,
    output: Output,
    yes: bool,
) -> anyhow::Result<Outcome> {
    let question = "Finish the upgrade? No node can return to the older version afterwards.";
    ask_on_terminal(question, yes)?;
    let log_version = client.finish_upgrade().await?;
    output.print(&Upgrade { log_version }, |_| {
        format!("the upgrade is finished: log version {log_version}")
    })?;
    Ok(Outcome::Done)
}

pub(crate) async fn upgrade_store(
    client: &Client,
    output: Output,
    limits: &LimitFlags,
    consent: &Consent,
) -> anyhow::Result<Outcome> {
    let main = Target::find(client, output, MAIN).await?;
    main.take_bundled(limits, consent).await?;
    Ok(Outcome::Done)
}

/// One tab-separated line per node.
pub(crate) fn table(members: &[Member]) -> Vec<String> {
    let has_leader = members.iter().any(|member| member.node.leader);
    let line = |Member { node, name }: &Member| {
        let state = match (node.leader, node.reachable) {
            (true, _) => "leader",
            (false, true) if has_leader => "follows",
            (false, true) => "waits",
            (false, false) => "silent",
        };
        let tab = if name.is_empty() { "" } else { "\t" };
        format!(
            "{}\t{}\t{}\t{state}{tab}{name}",
            node.id, node.http_addr, node.role
        )
    };
    members.iter().map(line).collect()
}

pub(crate) async fn node(client: &Client, output: Output, node: Node) -> anyhow::Result<Outcome> {
    match node {
        Node::Ls => {
            let members = list(client).await?;
            output.print(&members, |members| table(members).join("\n"))?;
        }
        Node::Add { id, addr } => client.add_node(id, &addr).await?,
        Node::Invite { files } if !files.is_empty() => {
            for path in files {
                if is_stdout(&path) {
                    writeln!(io::stdout(), "{}", client.invite_node().await?)?;
                } else if !path.exists() {
                    SecretFile::with(&path, client.invite_node().await?)?.publish()?;
                }
            }
        }
        Node::Invite { .. } => {
            let invitation = client.invite_node().await?;
            output.print(&json!({ "join": invitation }), |_| invitation.clone())?;
        }
        Node::Rm { id, yes } => {
            let members = client.members().await?;
            let Some(member) = members.iter().find(|member| member.id == id) else {
                bail!("node {id} is not a member of this cluster: `rkv node ls` lists the members");
            };
            let question = format!(
                "Remove node {id} at {}? Its id cannot be used again.",
                member.http_addr
            );
            ask_on_terminal(&question, yes)?;
            remove(client, id, &member.addr).await?;
        }
        Node::Keep { names, yes } => keep(client, output, &names, yes).await?,
    }
    Ok(Outcome::Done)
}

async fn remove(client: &Client, id: u64, raft_addr: &str) -> Result<(), Error> {
    // The node would advise `force=true`, for which `rkv` has no flag. The reason names a safe way out.
    let client = client.with_advice(|remedy| Some(remedy.reason.clone()));
    client.remove_node(id, raft_addr).await
}

async fn keep(client: &Client, output: Output, names: &[String], yes: bool) -> anyhow::Result<()> {
    let members = list(client).await?;
    let (kept, mut others): (Vec<_>, Vec<_>) = members
        .into_iter()
        .partition(|member| names.contains(&member.name));
    others.retain(|other| !other.name.is_empty());
    if others.is_empty() {
        return Ok(());
    }
    let unknown = names
        .iter()
        .find(|name| kept.iter().all(|member| member.name != **name));
    if let Some(name) = unknown {
        bail!(
            "no member has the name {name:?}, so nothing was removed: `rkv node ls` lists the names"
        );
    }
    if !kept.iter().any(|member| member.node.role == "voter") {
        bail!(
            "none of the nodes to keep is a voter, so nothing was removed: name at least one voter"
        );
    }
    let leaving: Vec<&str> = others.iter().map(|other| &*other.name).collect();
    ask_on_terminal(&format!("Remove {}?", leaving.join(", ")), yes)?;
    // Silent nodes first, so that every step keeps a majority. `/servers` still counts a node that has just failed.
    let stats = Cluster::ask(client).await?;
    let answers = |id: u64| stats.answering().any(|(other, _)| other == id);
    others.sort_by_key(|other| (answers(other.node.id), other.node.leader));
    for Member { node, name } in &others {
        remove(client, node.id, &node.addr).await?;
        output.print(&json!({ "removed": name }), |_| format!("removed {name}"))?;
    }
    Ok(())
}

pub(crate) async fn leader(
    client: &Client,
    output: Output,
    id: Option<u64>,
) -> anyhow::Result<Outcome> {
    if let Some(id) = id {
        client.transfer_leadership(id).await?;
    }
    let members = client.members().await?;
    let leader = members.into_iter().find(|member| member.leader);
    let leader = leader.context("there is no leader")?;
    output.print(&leader, |_| format!("{}\t{}", leader.id, leader.http_addr))?;
    Ok(Outcome::Done)
}

pub(crate) async fn api(
    client: &Client,
    method: &str,
    path: &str,
    body: Option<String>,
) -> anyhow::Result<Outcome> {
    let body = match body.as_deref() {
        Some("-") => crate::common::input::read(Path::new("-"), crate::common::input::REQUEST)?,
        body => body.unwrap_or_default().as_bytes().to_vec(),
    };
    let answer = client.api(&method.to_ascii_uppercase(), path, body).await?;
    io::stdout().write_all(&answer.body)?;
    Ok(Outcome::Done)
}
