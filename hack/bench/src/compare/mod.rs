//! Compares rkv with etcd.

mod constant;
mod etcd;
mod figures;
mod generator;
mod system;

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::thread::sched_setaffinity;

pub(crate) use self::constant::serve as serve_constant;
use self::figures::{Figures, Point};
pub(crate) use self::generator::{Load, Operation, Outcome};
use self::system::SystemUnderTest;
use crate::cluster::Launch;
use crate::processors::Processors;
use crate::table::Table;

/// How clients talk to the systems.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Protocol {
    /// rkv's own API, and etcd's JSON gateway
    Rest,
    /// etcd's JSON gateway, for both
    Gateway,
}

impl Protocol {
    fn name(self) -> &'static str {
        match self {
            Self::Rest => "REST",
            Self::Gateway => "etcd's gateway",
        }
    }
}

/// The extent of the comparison.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct CompareArgs {
    /// Nodes of each system
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
    pub(crate) nodes: u64,
    /// Number of keys of 16 bytes with values of 64 bytes, 1,000 to 1,000,000
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1000..=1_000_000))]
    pub(crate) keys: u64,
    /// Number of repetitions, whose medians are printed
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=50))]
    pub(crate) rounds: u64,
    /// Numbers of connections, each with one request at a time
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256], value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub(crate) connections: Vec<u32>,
    /// Operations to measure
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["put", "get", "stale"])]
    pub(crate) operations: Vec<Operation>,
    /// How clients talk to the systems
    #[arg(long, value_enum, default_value_t = Protocol::Rest)]
    pub(crate) protocol: Protocol,
    /// Another build of rkvd to measure in the same run, to see the effect of a change
    #[arg(long, value_name = "FILE")]
    pub(crate) beside: Option<PathBuf>,
}

impl CompareArgs {
    /// The number of runs of the load generator.
    pub(crate) fn runs(&self) -> u64 {
        // rkv and etcd have each operation, and the constant server has one.
        let systems = 2 + u64::from(self.beside.is_some());
        (systems * self.operations.len() as u64 + 1) * self.rounds * self.connections.len() as u64
    }
}

/// A program that `hack/setup.sh --bench` has installed.
fn tool(name: &str) -> Result<PathBuf> {
    let data = env::var_os("XDG_DATA_HOME").filter(|it| !it.is_empty());
    let data = data.map(PathBuf::from);
    let data = data.or_else(|| Some(env::home_dir()?.join(".local/share")));
    Ok(data
        .context("HOME is not set")?
        .join("rkv/bench")
        .join(name))
}

/// Measures each operation for each number of connections. The systems take turns within a round.
pub(crate) async fn compare(
    launch: &Launch,
    duration: Duration,
    args: &CompareArgs,
) -> Result<Table> {
    let processors = Processors::divide()?;
    // Processes inherit the processors of the thread that starts them.
    sched_setaffinity(None, &processors.systems)?;
    let mut systems = SystemUnderTest::start_all(launch, args).await?;
    sched_setaffinity(None, &processors.load)?;
    let mut figures = Figures::default();
    let mut seed = 0;
    for _ in 0..args.rounds {
        // Change the order: etcd can still be busy with the previous run.
        systems.reverse();
        for &operation in &args.operations {
            for &connections in &args.connections {
                // The first system of a group can be affected by the group before.
                systems.rotate_left(1);
                // Otherwise the reads would begin with the keys that were just written.
                seed += 1;
                for system in systems
                    .iter()
                    .filter(|system| system.serves(operation, args.protocol))
                {
                    let load = Load {
                        protocol: args.protocol,
                        system: "",
                        operation,
                        connections,
                        keys: args.keys,
                        duration,
                        seed,
                    };
                    let point = Point {
                        operation: operation.name(),
                        connections,
                        system: system.system(),
                    };
                    let measured = system.measure(load).await;
                    figures.add(point, measured.with_context(|| format!("{point:?}"))?);
                }
            }
        }
    }
    let title = format!(
        "compare by {}: {} node(s) each, {} keys, values of 64 bytes, medians of {} runs of {} s",
        args.protocol.name(),
        args.nodes,
        args.keys,
        args.rounds,
        duration.as_secs()
    );
    Ok(figures.table(title))
}
