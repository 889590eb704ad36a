//! An etcd cluster with default durability. Dropping it ends the processes and deletes their data.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rkv_tests::{Loopback, Process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::tool;
use crate::client::Connection;
use crate::cluster::Launch;
use crate::store::key;
use crate::wait;

const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// Operations in a transaction. etcd permits 128.
const BATCH: u64 = 100;

/// A running cluster.
#[derive(Debug)]
pub(crate) struct Etcd {
    // Before the folder, so that the processes end before their files are deleted.
    nodes: Vec<Member>,
    dir: TempDir,
}

#[derive(Debug)]
struct Member {
    process: Process,
    client_addr: SocketAddr,
}

impl Etcd {
    /// Starts `size` members and waits until they have a leader.
    pub(crate) async fn start(launch: &Launch, size: u64) -> Result<Self> {
        let mut etcd = Self {
            nodes: Vec::new(),
            dir: launch.temp_dir()?,
        };
        let mut loopback = Loopback::random();
        let addresses = (0..size).map(|_| Ok([loopback.free()?, loopback.free()?]));
        let addresses: Vec<_> = addresses.collect::<Result<_>>()?;
        let members: Vec<_> = addresses
            .iter()
            .enumerate()
            .map(|(number, [peer, _])| format!("m{number}=http://{peer}"))
            .collect();
        for (number, &[peer, client]) in addresses.iter().enumerate() {
            let member = etcd.spawn(number, peer, client, &members.join(","))?;
            etcd.nodes.push(member);
        }
        etcd.leader().await?;
        Ok(etcd)
    }

    fn spawn(
        &self,
        number: usize,
        peer: SocketAddr,
        client: SocketAddr,
        members: &str,
    ) -> Result<Member> {
        let name = format!("m{number}");
        let log = self.dir.path().join(format!("{name}.log"));
        let [peer, url] = [peer, client].map(|address| format!("http://{address}"));
        let mut command = Command::new(tool("etcd")?);
        command
            .args(["--name", &name, "--data-dir"])
            .arg(self.dir.path().join(&name))
            .args(["--initial-cluster", members])
            .args(["--listen-peer-urls", &peer])
            .args(["--initial-advertise-peer-urls", &peer])
            .args(["--listen-client-urls", &url])
            .args(["--advertise-client-urls", &url])
            .args(["--log-level", "warn"]);
        let process = Process::spawn(command, &log)
            .context("cannot start etcd: run hack/setup.sh --bench")?;
        Ok(Member {
            process,
            client_addr: client,
        })
    }

    /// The client address and the process of each member.
    pub(crate) fn members(&self) -> Vec<(SocketAddr, u32)> {
        let members = self.nodes.iter();
        members
            .map(|it| (it.client_addr, it.process.id()))
            .collect()
    }

    /// The client address of the current leader.
    pub(crate) async fn leader(&self) -> Result<SocketAddr> {
        wait::until("etcd has a leader", STARTUP_TIMEOUT, async || {
            for node in &self.nodes {
                let status = post(node.client_addr, "/v3/maintenance/status", &json!({})).await?;
                if status["leader"] == status["header"]["member_id"] {
                    return Ok(Some(node.client_addr));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Writes `value` to the first `keys` keys.
    pub(crate) async fn fill(&self, keys: u64, value: &[u8]) -> Result<()> {
        let leader = self.leader().await?;
        let value = BASE64_STANDARD.encode(value);
        let mut connection = Connection::open(leader)?;
        for first in (0..keys).step_by(BATCH as usize) {
            let puts: Vec<_> = (first..keys.min(first + BATCH))
                .map(|number| {
                    let key = BASE64_STANDARD.encode(key(number));
                    json!({"requestPut": {"key": key, "value": value}})
                })
                .collect();
            let body = json!({ "success": puts }).to_string();
            let answer = connection.post("/v3/kv/txn", body.as_bytes()).await?;
            answer.success()?;
        }
        Ok(())
    }
}

async fn post(address: SocketAddr, path: &str, body: &Value) -> Result<Value> {
    let mut connection = Connection::open(address)?;
    let answer = connection.post(path, body.to_string().as_bytes()).await?;
    answer.json()
}
