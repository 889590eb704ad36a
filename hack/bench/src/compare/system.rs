//! The systems that are compared.

use std::fmt;
use std::net::SocketAddr;

use anyhow::{Context, Result};

use super::constant::Constant;
use super::etcd::Etcd;
use super::generator::{Load, Operation, Outcome};
use super::{CompareArgs, Protocol};
use crate::client::Connection;
use crate::cluster::{Cluster, Launch};
use crate::load::VALUE;
use crate::store;
use crate::usage;

/// The name of a system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum System {
    Rkv,
    /// The build of rkvd that `--beside` names.
    Beside,
    Etcd,
    /// An axum server that answers a constant.
    Constant,
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Rkv => "rkv",
            Self::Beside => "beside",
            Self::Etcd => "etcd",
            Self::Constant => "axum",
        })
    }
}

/// A running system.
#[derive(Debug)]
pub(crate) enum SystemUnderTest {
    Rkv(System, Cluster),
    Etcd(Etcd),
    Constant(Constant),
}

/// The resources that a node uses: in total, or for one request.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cost {
    /// CPU time in microseconds.
    pub(crate) cpu: f64,
    pub(crate) allocations: f64,
}

/// The result of one run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Measured {
    pub(crate) outcome: Outcome,
    pub(crate) leader: Cost,
    /// The average of the followers. 0 without followers.
    pub(crate) follower: Cost,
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
        let mut systems = vec![
            Self::Rkv(System::Rkv, rkv),
            Self::Etcd(etcd),
            Self::Constant(Constant::start()?),
        ];
        if let Some(daemon) = args.beside.clone() {
            let launch = Launch {
                daemon,
                ..launch.clone()
            };
            systems.push(Self::Rkv(
                System::Beside,
                filled(&launch, nodes, keys).await?,
            ));
        }
        Ok(systems)
    }

    pub(crate) fn system(&self) -> System {
        match self {
            Self::Rkv(system, _) => *system,
            Self::Etcd(_) => System::Etcd,
            Self::Constant(_) => System::Constant,
        }
    }

    /// Whether the system supports this operation.
    pub(crate) fn serves(&self, operation: Operation, protocol: Protocol) -> bool {
        match self {
            Self::Rkv(..) | Self::Etcd(_) => true,
            Self::Constant(_) => operation == Operation::Stale && protocol == Protocol::Rest,
        }
    }

    /// Runs the load generator against the leader. Returns an error if the leader has changed,
    /// because some answers were redirects then.
    pub(crate) async fn measure(&self, mut load: Load) -> Result<Measured> {
        let members = self.members()?;
        load.system = match self {
            Self::Rkv(..) | Self::Constant(_) if load.protocol == Protocol::Rest => "rkv",
            _ => "etcd",
        };
        let target = self.target().await?;
        let pids: Vec<u32> = members.iter().map(|it| it.1).collect();
        let (leader, followers): (Vec<_>, Vec<_>) = members.iter().partition(|it| it.0 == target);
        let before = [self.cost(&leader).await?, self.cost(&followers).await?];
        let outcome = load.run(target).await?;
        let after = [self.cost(&leader).await?, self.cost(&followers).await?];
        let [leader, follower] = [0, 1].map(|role| {
            let for_each = |figure: fn(&Cost) -> f64| {
                (figure(&after[role]) - figure(&before[role])) / outcome.requests as f64
            };
            Cost {
                cpu: for_each(|it| it.cpu),
                allocations: for_each(|it| it.allocations),
            }
        });
        anyhow::ensure!(
            self.target().await? == target,
            "{} changed its leader under load",
            self.system()
        );
        Ok(Measured {
            outcome,
            leader,
            follower,
            resident: usage::resident(&pids)?,
        })
    }

    /// The average cost of these members since their start.
    async fn cost(&self, members: &[(SocketAddr, u32)]) -> Result<Cost> {
        let metric = match self {
            Self::Rkv(..) => Some("rkv_allocations_total "),
            Self::Etcd(_) => Some("go_memstats_mallocs_total "),
            Self::Constant(_) => None,
        };
        let (mut cost, count) = (Cost::default(), members.len() as f64);
        for &(address, pid) in members {
            cost.cpu += usage::cpu(&[pid])?.as_secs_f64() * 1e6 / count;
            let Some(metric) = metric else { continue };
            let page = Connection::open(address)?
                .get("/metrics")
                .await?
                .success()?;
            let value = str::from_utf8(&page)?
                .lines()
                .find_map(|line| line.strip_prefix(metric));
            // Earlier releases of rkv do not count their allocations.
            cost.allocations += value.map_or(Ok(f64::NAN), str::parse)? / count;
        }
        Ok(cost)
    }

    async fn target(&self) -> Result<SocketAddr> {
        match self {
            Self::Rkv(_, cluster) => Ok(cluster.nodes()[cluster.leader().await?].http_addr()),
            Self::Etcd(etcd) => etcd.leader().await,
            Self::Constant(constant) => Ok(constant.address()),
        }
    }

    /// The client address and the process of each node.
    fn members(&self) -> Result<Vec<(SocketAddr, u32)>> {
        match self {
            Self::Rkv(_, cluster) => {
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
    let leader = cluster.leader_node().await?;
    store::load(leader, keys, std::str::from_utf8(VALUE)?).await?;
    Ok(cluster)
}
