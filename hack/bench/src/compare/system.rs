//! The systems that are compared.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};

use super::constant::Constant;
use super::etcd::Etcd;
use super::generator::{Load, Operation, Outcome};
use super::{CompareArgs, Protocol};
use crate::cluster::{Cluster, Launch};
use crate::load::VALUE;
use crate::store;
use crate::usage;

/// The name of a system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum System {
    Rkv,
    Etcd,
    /// An axum server that answers a constant.
    Constant,
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Rkv => "rkv",
            Self::Etcd => "etcd",
            Self::Constant => "axum",
        })
    }
}

/// A running system.
#[derive(Debug)]
pub(crate) enum SystemUnderTest {
    Rkv(Cluster),
    Etcd(Etcd),
    Constant(Constant),
}

/// The result of one run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Measured {
    pub(crate) outcome: Outcome,
    /// The leader's CPU time for a request, in microseconds.
    pub(crate) leader_cpu: f64,
    /// The same for the average follower. 0 without followers.
    pub(crate) follower_cpu: f64,
    /// Resident memory of all nodes after the run, in bytes.
    pub(crate) resident: u64,
}

impl SystemUnderTest {
    /// Starts all systems with the same numbers of nodes and keys.
    pub(crate) async fn start_all(launch: &Launch, args: &CompareArgs) -> Result<Vec<Self>> {
        let (nodes, keys) = (args.nodes, args.keys);
        let rkv = filled(launch, nodes, keys).await?;
        let etcd = Etcd::start(launch, nodes).await?;
        etcd.fill(keys, VALUE).await?;
        Ok(vec![
            Self::Rkv(rkv),
            Self::Etcd(etcd),
            Self::Constant(Constant::start()?),
        ])
    }

    pub(crate) fn system(&self) -> System {
        match self {
            Self::Rkv(_) => System::Rkv,
            Self::Etcd(_) => System::Etcd,
            Self::Constant(_) => System::Constant,
        }
    }

    /// Whether the system supports this operation.
    pub(crate) fn serves(&self, operation: Operation, protocol: Protocol) -> bool {
        match self {
            Self::Rkv(_) | Self::Etcd(_) => true,
            Self::Constant(_) => operation == Operation::Stale && protocol == Protocol::Rest,
        }
    }

    /// Runs the load generator against the leader. Returns an error if the leader has changed,
    /// because some answers were redirects then.
    pub(crate) async fn measure(&self, mut load: Load) -> Result<Measured> {
        let members = self.members()?;
        load.system = match self {
            Self::Rkv(_) | Self::Constant(_) if load.protocol == Protocol::Rest => "rkv",
            _ => "etcd",
        };
        let target = self.target().await?;
        let pids_of = |is_leader: bool| -> Vec<u32> {
            let of_role = members.iter().filter(|it| (it.0 == target) == is_leader);
            of_role.map(|it| it.1).collect()
        };
        let (leader, followers) = (pids_of(true), pids_of(false));
        let before = [usage::cpu(&leader)?, usage::cpu(&followers)?];
        let outcome = load.run(target).await?;
        let micros_since = |pids: &[u32], before: Duration| -> Result<f64> {
            let seconds = usage::cpu(pids)?.saturating_sub(before).as_secs_f64();
            Ok(seconds * 1e6 / outcome.requests as f64 / pids.len().max(1) as f64)
        };
        let leader_cpu = micros_since(&leader, before[0])?;
        let follower_cpu = micros_since(&followers, before[1])?;
        anyhow::ensure!(
            self.target().await? == target,
            "{} changed its leader under load",
            self.system()
        );
        Ok(Measured {
            outcome,
            leader_cpu,
            follower_cpu,
            resident: usage::resident(&[leader, followers].concat())?,
        })
    }

    async fn target(&self) -> Result<SocketAddr> {
        match self {
            Self::Rkv(cluster) => Ok(cluster.nodes()[cluster.leader().await?].http_addr()),
            Self::Etcd(etcd) => etcd.leader().await,
            Self::Constant(constant) => Ok(constant.address()),
        }
    }

    /// The client address and the process of each node.
    fn members(&self) -> Result<Vec<(SocketAddr, u32)>> {
        match self {
            Self::Rkv(cluster) => {
                let nodes = cluster.nodes().iter();
                let members = nodes.map(|node| Some((node.http_addr(), node.pid()?)));
                members.collect::<Option<_>>().context("a node has ended")
            }
            Self::Etcd(etcd) => Ok(etcd.members()),
            Self::Constant(constant) => Ok(vec![(constant.address(), constant.pid())]),
        }
    }
}

async fn filled(launch: &Launch, nodes: u64, keys: u64) -> Result<Cluster> {
    let cluster = Cluster::start(launch, nodes, &[]).await?;
    let leader = &cluster.nodes()[cluster.leader().await?];
    store::load(leader, keys, std::str::from_utf8(VALUE)?).await?;
    Ok(cluster)
}
