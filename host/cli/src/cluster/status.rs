//! `rkv status`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::bail;
use futures::future::join_all;
use rkv_client::{Client, Error};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Outcome;
use crate::cluster::{Member, list, table};
use crate::common::output::Output;
use crate::common::stats::{Cluster, Outage, Usage, warning_line};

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
        if let Ok(Cluster {
            no_majority: Some(outage),
            ..
        }) = &mut first.stats
            && is_majority_running(&first.members, &answering).await
        {
            outage.drop_recovery();
        }
        Ok(first)
    }

    fn is_led(&self) -> bool {
        self.members.iter().any(|member| member.node.leader)
            && !self
                .stats
                .as_ref()
                .is_ok_and(|stats| stats.no_majority.is_some())
    }

    /// Tells clusters apart.
    fn addresses(&self) -> Vec<&str> {
        self.members.iter().map(|it| &*it.node.addr).collect()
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
    let auth: Value = client.get_json("/auth").await.unwrap_or_default();
    let is_remote = (members.iter().map(|member| &member.node.http_addr))
        .any(|addr| !addr.is_empty() && !is_loopback(addr));
    let open = is_remote && auth["enabled"] == false;
    let mut warnings = match &stats {
        Ok(stats) => stats.warnings(),
        Err(error) => [format!("the troubles of the nodes are unknown: {error}")].into(),
    };
    let stats = stats.unwrap_or_default();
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
            .any(|member| member.node.id == id && member.node.reachable)
    };
    let nodes = stats
        .nodes
        .iter()
        .filter(move |node| node.stats.is_none() && is_reachable(node.id));
    nodes.map(|it| format!("node {} does not report its status: it has just stopped, or its disk or its network hangs", it.id))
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
        matches!(
            tokio::time::timeout(KNOCK_DEADLINE, answer).await,
            Ok(Ok(_))
        )
    });
    let running = join_all(knocks).await.into_iter().filter(|it| *it).count();
    2 * (known.len() + running) > voters().count()
}

/// Whether a node is reachable only from its own host.
fn is_loopback(addr: &str) -> bool {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.map_or(host.ends_with("localhost"), |address| address.is_loopback())
}
