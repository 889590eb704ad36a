//! `rkv status`, `node`, `leader`, `upgrade` and `api`.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use futures::future::join_all;
use rkv_client::Client;
use rkv_client::machines::MAIN;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Outcome;
use crate::args::{LimitFlags, Node};
use crate::machine::switch::{Target, older_node};
use crate::output::{Output, ask_on_terminal};
use crate::secret::{SecretFile, is_stdout};
use crate::stats::{Cluster, Outage, Usage, warning_line};

const KNOCK_DEADLINE: Duration = Duration::from_secs(1);

const OPEN: &str = "whoever reaches a node can read and change everything. To close it: `rkv user add root --role root`, \
                    then `rkv auth on`";

const UNFINISHED: &str = "upgrade: not finished, so nodes can still return to the older version. `rkv upgrade finish` \
                          closes that way, and turns on what is new";

/// The library's member with its name. A new field there would break programs that build or match that struct.
#[derive(Debug, Serialize, Deserialize)]
struct Member {
    #[serde(flatten)]
    node: rkv_client::cluster::Member,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    name: String,
}

async fn list(client: &Client) -> anyhow::Result<Vec<Member>> {
    Ok(client.get_json("/servers").await?)
}

pub(crate) async fn status(client: &Client, output: Output) -> anyhow::Result<Outcome> {
    let mut members = list(client).await?;
    // Send both concurrently, because each request waits for unreachable nodes.
    let (fsm, stats) = tokio::join!(client.get_json::<Value>("/fsm"), Cluster::ask(client));
    // Older nodes do not have this route.
    let auth: Value = client.get_json("/auth").await.unwrap_or_default();
    let is_remote = (members.iter().map(|member| &member.node.http_addr))
        .any(|addr| !addr.is_empty() && !is_loopback(addr));
    let open = is_remote && auth["enabled"] == false;
    let (mut stats, mut warnings) = match stats {
        Ok(stats) => {
            let warnings = stats.warnings();
            (stats, warnings)
        }
        Err(error) => {
            let warning = format!("the troubles of the nodes are unknown: {error}");
            (Cluster::default(), [warning].into())
        }
    };
    if let Some(outage) = &mut stats.no_majority
        && is_majority_running(&members).await
    {
        outage.drop_recovery();
    }
    let outage = stats.no_majority.as_ref().map(Outage::lines);
    let fsm = match fsm {
        Ok(fsm) => fsm,
        Err(error) if outage.is_none() && warnings.is_empty() => return Err(error.into()),
        Err(error) => {
            let mut lines = outage.unwrap_or_default();
            lines.extend(warnings.iter().map(|warning| warning_line(warning)));
            bail!("{}\n{error}", lines.join("\n"))
        }
    };
    if outage.is_some() {
        // `/servers` still counts a node that has just failed.
        for Member { node, .. } in &mut members {
            node.leader = false;
            node.reachable = stats.answering().any(|(id, _)| id == node.id);
        }
    }
    warnings.extend(without_status(&members, &stats));
    warnings.extend(open.then(|| OPEN.to_owned()));
    let usage = stats.usage();
    let status = json!({
        "nodes": members, "state_machine": fsm["active"], "open": open,
        "machines": usage, "warnings": warnings, "upgrade_unfinished": stats.awaits_finish(),
        "no_majority": stats.no_majority,
    });
    output.print(&status, |_| {
        let text = |value: &Value| value.as_str().unwrap_or("none").to_owned();
        let active = &fsm["active"];
        let mut lines = outage.clone().unwrap_or_default();
        lines.extend(table(&members));
        lines.push(format!(
            "state machine: {} {}",
            text(&active["name"]),
            text(&active["version"])
        ));
        // For a healthy cluster with one machine, scripts rely on the line above being the last.
        if usage.len() > 1 || !warnings.is_empty() {
            lines.extend(usage.iter().map(Usage::line));
        }
        lines.extend(stats.awaits_finish().then(|| UNFINISHED.to_owned()));
        lines.extend(warnings.iter().map(|warning| warning_line(warning)));
        lines.join("\n")
    })?;
    Ok(Outcome::Done)
}

/// A warning for each node that answers heartbeats, and so looks well in the table, but does not send its status.
fn without_status(members: &[Member], stats: &Cluster) -> impl Iterator<Item = String> {
    let is_reachable = |id: u64| {
        members
            .iter()
            .any(|it| it.node.id == id && it.node.reachable)
    };
    let nodes = stats
        .nodes
        .iter()
        .filter(move |it| it.stats.is_none() && is_reachable(it.id));
    nodes.map(|it| format!("node {} does not report its status: it has just stopped, or its disk or its network hangs", it.id))
}

/// Whether a majority of the voters answers this program, which may reach nodes that cannot reach each other. Any answer
/// counts, also a refusal, so the request needs neither TLS nor credentials.
async fn is_majority_running(members: &[Member]) -> bool {
    let voters = || members.iter().filter(|it| it.node.role == "voter");
    let addrs: BTreeSet<&str> = voters().map(|it| &*it.node.http_addr).collect();
    let knocks = addrs.into_iter().map(async |addr| {
        let answer = async {
            let mut stream = TcpStream::connect(addr).await?;
            stream.write_all(b"GET /livez HTTP/1.0\r\n\r\n").await?;
            stream.read_u8().await
        };
        matches!(
            tokio::time::timeout(KNOCK_DEADLINE, answer).await,
            Ok(Ok(_))
        )
    });
    2 * join_all(knocks).await.into_iter().filter(|it| *it).count() > voters().count()
}

pub(crate) async fn finish_upgrade(
    client: &Client,
    output: Output,
    yes: bool,
) -> anyhow::Result<Outcome> {
    let question = "Finish the upgrade? No node can return to the older version afterwards.";
    ask_on_terminal(question, yes)?;
    let version = client.finish_upgrade().await.map_err(older_node)?;
    output.print(&json!({ "log_version": version }), |_| {
        format!("the upgrade is finished: log version {version}")
    })?;
    Ok(Outcome::Done)
}

pub(crate) async fn upgrade_store(
    client: &Client,
    output: Output,
    limits: &LimitFlags,
    yes: bool,
) -> anyhow::Result<Outcome> {
    let main = Target::find(client, output, MAIN).await?;
    main.take_bundled(limits, yes).await?;
    Ok(Outcome::Done)
}

/// Whether a node is reachable only from its own host.
fn is_loopback(addr: &str) -> bool {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.map_or(host.ends_with("localhost"), |address| address.is_loopback())
}

/// One tab-separated line per node.
fn table(members: &[Member]) -> Vec<String> {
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
                bail!("node {id} is no member");
            };
            let question = format!(
                "Remove node {id} at {}? Its id cannot be used again.",
                member.http_addr
            );
            ask_on_terminal(&question, yes)?;
            client.remove_node(id, &member.addr).await?;
        }
        Node::Keep { names, yes } => keep(client, output, &names, yes).await?,
    }
    Ok(Outcome::Done)
}

async fn keep(client: &Client, output: Output, names: &[String], yes: bool) -> anyhow::Result<()> {
    let members = list(client).await?;
    let (kept, mut others): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|it| names.contains(&it.name));
    others.retain(|it| !it.name.is_empty());
    if others.is_empty() {
        return Ok(());
    }
    let unknown = names
        .iter()
        .find(|name| kept.iter().all(|it| it.name != **name));
    if let Some(name) = unknown {
        bail!(
            "no member has the name {name:?}, so nothing was removed: `rkv node ls` lists the names"
        );
    }
    if !kept.iter().any(|it| it.node.role == "voter") {
        bail!("none of these nodes votes, so nothing was removed: name a voter, too");
    }
    let leaving: Vec<&str> = others.iter().map(|it| &*it.name).collect();
    ask_on_terminal(&format!("Remove {}?", leaving.join(", ")), yes)?;
    // Silent nodes first, so that every step keeps a majority. `/servers` still counts a node that has just failed.
    let stats = Cluster::ask(client).await?;
    let answers = |id: u64| stats.answering().any(|(other, _)| other == id);
    others.sort_by_key(|it| (answers(it.node.id), it.node.leader));
    for Member { node, name } in &others {
        client.remove_node(node.id, &node.addr).await?;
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
    match members.into_iter().find(|member| member.leader) {
        Some(leader) => {
            output.print(&leader, |leader| {
                format!("{}\t{}", leader.id, leader.http_addr)
            })?;
        }
        None => bail!("there is no leader"),
    }
    Ok(Outcome::Done)
}

pub(crate) async fn api(
    client: &Client,
    method: &str,
    path: &str,
    body: Option<String>,
) -> anyhow::Result<Outcome> {
    let body = match body.as_deref() {
        Some("-") => crate::input::read(Path::new("-"), crate::input::REQUEST)?,
        body => body.unwrap_or_default().as_bytes().to_vec(),
    };
    let answer = client.api(&method.to_ascii_uppercase(), path, body).await?;
    io::stdout().write_all(&answer.body)?;
    Ok(Outcome::Done)
}
