//! `rkv status`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::bail;
use futures::future::join_all;
use rkv_api::access::AuthStatus;
use rkv_api::cluster::{Outage, OutageStep};
use rkv_client::{Client, Error};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Outcome;
use crate::cluster::{Member, list, table};
use crate::common::output::Output;
use crate::common::stats::{Cluster, Usage, warning_line};

/// How long a further endpoint may take for each part of its view. It waits for its silent peers itself.
const VIEW_TIMEOUT: Duration = Duration::from_secs(3);

const KNOCK_DEADLINE: Duration = Duration::from_secs(1);

const OPEN: &str = "whoever reaches a node can read and change everything. To close it: `rkv user add root --role root`, \
                    then `rkv auth on`";

const UNFINISHED: &str = "upgrade: not finished, so nodes can still return to the older version. `rkv upgrade finish` \
                          closes that way, and turns on what is new";

/// The cluster, as one node sees it.
struct View {
    client: Client,
    members: Vec<Member>,
    fsm: Result<Value, Error>,
    stats: Result<Cluster, Error>,
}

impl View {
    async fn ask(client: Client) -> anyhow::Result<Self> {
        let members = list(&client).await?;
        // Send both concurrently, because each request waits for unreachable nodes.
        let (fsm, stats) = tokio::join!(client.get_json("/fsm"), Cluster::ask(&client));
        Ok(Self {
            client,
            members,
            fsm,
            stats,
        })
    }

    /// Prefers an endpoint that has a leader, because the first endpoint may be the troubled node.
    async fn best(client: &Client) -> anyhow::Result<Self> {
        let (mut first, endpoints) = (Self::ask(client.clone()).await?, client.each_node());
        let mut others = Vec::new();
        if !first.is_led() && endpoints.len() > 1 {
            let asked =
                (endpoints.iter()).map(|endpoint| Self::ask(endpoint.with_timeout(VIEW_TIMEOUT)));
            others.extend(join_all(asked).await.into_iter().flatten());
            others.retain(|other| other.addresses() == first.addresses());
        }
        if let Some(led) = others.iter().position(Self::is_led) {
            return Ok(others.swap_remove(led));
        }
        let stats = others.iter().chain([&first]).flat_map(|other| &other.stats);
        let answering = stats.flat_map(Cluster::answering).map(|(id, _)| id);
        let answering: BTreeSet<u64> = answering.collect();
        if let Ok(stats) = &mut first.stats
            && let Some(outage) = &mut stats.no_majority
            && is_majority_running(&first.members, &answering).await
        {
            drop_recovery(outage);
        }
        Ok(first)
    }

    fn is_led(&self) -> bool {
        let has_outage = (self.stats.iter()).any(|stats| stats.no_majority.is_some());
        !has_outage && self.members.iter().any(|member| member.node.leader)
    }

    /// Tells clusters apart.
    fn addresses(&self) -> Vec<&str> {
        Vec::from_iter(self.members.iter().map(|member| &*member.node.addr))
    }
}

pub(crate) async fn run(client: &Client, output: Output) -> anyhow::Result<Outcome> {
    let View {
        client,
        mut members,
        fsm,
        stats,
    } = View::best(client).await?;
    // The status must also work on a node that cannot answer this.
    let auth = client.get_json::<AuthStatus>("/auth").await;
    let is_remote = (members.iter().map(|member| &member.node.http_addr))
        .any(|addr| !addr.is_empty() && !is_loopback(addr));
    let open = is_remote && auth.is_ok_and(|auth| !auth.enabled);
    let mut warnings = match &stats {
        Ok(stats) => stats.warnings(),
        Err(error) => [format!("the troubles of the nodes are unknown: {error}")].into(),
    };
    let stats = stats.unwrap_or_default();
    let outage = stats.no_majority.as_ref().map(outage_lines);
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
        lines.extend(usage.iter().map(Usage::line));
        lines.extend(stats.awaits_finish().then(|| UNFINISHED.to_owned()));
        lines.extend(warnings.iter().map(|warning| warning_line(warning)));
        lines.join("\n")
    })?;
    Ok(Outcome::Done)
}

/// Replaces the advice to give up the silent nodes, because they are known to run.
fn drop_recovery(outage: &mut Outage) {
    for OutageStep { text, command } in &mut outage.steps {
        if (command.take_if(|line| line.starts_with("rkvd recover"))).is_some() {
            *text = "A majority of the nodes answers this program: repair the network between them. If nodes have lost their data, their logs name the way out".to_owned();
        }
    }
}

/// The finding, then each step with its command on a line of its own.
fn outage_lines(outage: &Outage) -> Vec<String> {
    // `shown` would double the backslashes of a quoted word.
    let safe = |text: &str| text.replace(char::is_control, " ");
    let summary = safe(&outage.summary);
    let mut lines = vec![format!("no majority: {summary}. Writes are refused")];
    for OutageStep { text, command } in &outage.steps {
        let end = if command.is_some() { ':' } else { '.' };
        lines.push(format!("  {}{end}", safe(text)));
        lines.extend(command.iter().map(|line| format!("    {}", safe(line))));
    }
    lines
}

/// A warning for each node that answers heartbeats, and so looks well in the table, but does not send its status.
fn without_status(members: &[Member], stats: &Cluster) -> impl Iterator<Item = String> {
    let silent = stats.nodes.iter().filter(|node| node.stats.is_none());
    let mut ids: Vec<u64> = silent.map(|node| node.id).collect();
    ids.retain(|id| (members.iter()).any(|Member { node, .. }| node.id == *id && node.reachable));
    ids.into_iter().map(|id| format!("node {id} does not report its status: it has just stopped, or its disk or its network hangs"))
}

/// Whether a majority of the voters answers this program, which may reach nodes that cannot reach each other. Any answer
/// counts, also a refusal, so the request needs neither TLS nor credentials. `answering` are known to run.
async fn is_majority_running(members: &[Member], answering: &BTreeSet<u64>) -> bool {
    let voters = || members.iter().filter(|member| member.node.role == "voter");
    let (known, silent): (Vec<_>, Vec<_>) =
        voters().partition(|voter| answering.contains(&voter.node.id));
    // Nodes on different hosts can have the same address.
    let mut addrs: BTreeSet<&str> = silent
        .iter()
        .map(|member| &*member.node.http_addr)
        .collect();
    addrs.retain(|addr| known.iter().all(|member| member.node.http_addr != *addr));
    let knocks = addrs.into_iter().map(async |addr| {
        let answer = async {
            let mut stream = TcpStream::connect(addr).await?;
            stream.write_all(b"GET /livez HTTP/1.0\r\n\r\n").await?;
            stream.read_u8().await
        };
        let answered = tokio::time::timeout(KNOCK_DEADLINE, answer).await;
        matches!(answered, Ok(Ok(_)))
    });
    let answers = join_all(knocks).await;
    let running = answers.into_iter().filter(|answered| *answered).count();
    2 * (known.len() + running) > voters().count()
}

/// Whether a node is reachable only from its own host.
fn is_loopback(addr: &str) -> bool {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.map_or(host.ends_with("localhost"), |address| address.is_loopback())
}
