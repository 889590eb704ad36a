//! The systems that are compared.

use std::fmt;
use std::net::SocketAddr;

use anyhow::{Context, Result};

use super::constant::Constant;
use super::etcd::Etcd;
use super::wrk::{Load, Operation, Outcome};
use super::{CompareArgs, Protocol, grpc};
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
    /// CPU seconds of all nodes for a thousand requests.
    pub(crate) cpu: f64,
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
        let pids = self.pids()?;
        load.system = match self {
            Self::Rkv(_) | Self::Constant(_) if load.protocol == Protocol::Rest => "rkv",
            _ => "etcd",
        };
        let target = self.target().await?;
        let before = usage::cpu(&pids)?;
        let outcome = match load.protocol {
            Protocol::Grpc => grpc::run(&load, target).await?,
            Protocol::Rest | Protocol::Gateway => load.run(target).await?,
        };
        let cpu = usage::cpu(&pids)? - before;
        anyhow::ensure!(
            self.target().await? == target,
            "{} changed its leader under load",
            self.system()
        );
        Ok(Measured {
            outcome,
            cpu: cpu.as_secs_f64() * 1e3 / outcome.requests as f64,
            resident: usage::resident(&pids)?,
        })
    }

    async fn target(&self) -> Result<SocketAddr> {
        match self {
            Self::Rkv(cluster) => Ok(cluster.nodes()[cluster.leader().await?].http_addr()),
            Self::Etcd(etcd) => etcd.leader().await,
            Self::Constant(constant) => Ok(constant.address()),
        }
    }

    fn pids(&self) -> Result<Vec<u32>> {
        match self {
            Self::Rkv(cluster) => {
                let pids = cluster.nodes().iter().map(|node| node.pid());
                pids.collect::<Option<_>>().context("a node has ended")
            }
            Self::Etcd(etcd) => Ok(etcd.pids()),
            Self::Constant(constant) => Ok(vec![constant.pid()]),
        }
    }
}

async fn filled(launch: &Launch, nodes: u64, keys: u64) -> Result<Cluster> {
    let cluster = Cluster::start(launch, nodes, &[]).await?;
    let leader = &cluster.nodes()[cluster.leader().await?];
    store::load(leader, keys, std::str::from_utf8(VALUE)?).await?;
    Ok(cluster)
}
