//! The command line.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};

use crate::cluster::Launch;

/// Upper limit of the time to load a thousand keys.
const LOAD_TIME_PER_1000_KEYS: Duration = Duration::from_millis(200);

/// Measures the performance of rkvd with real processes on this machine
#[derive(Debug, Parser)]
#[command(name = "rkv-bench", version)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) scenario: Scenario,

    /// The rkvd to measure [default: release/rkvd in cargo's target folder]
    #[arg(long, env = "RKVD", value_name = "FILE", global = true)]
    daemon: Option<PathBuf>,

    /// Folder on the disk to measure, for temporary data [default: cargo's target folder]
    #[arg(long, value_name = "DIR", global = true)]
    dir: Option<PathBuf>,

    /// Duration of the measurement in seconds, 1 to 60. Not used by failover and switch, which have rounds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=60), global = true)]
    seconds: u64,
}

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum Scenario {
    /// Latency of a PUT from one client, compared with an fdatasync on the same disk
    Latency,
    /// The longest interruption of a writer during a snapshot of a large state
    Snapshot(SnapshotArgs),
    /// The interruption of writes when the leader is killed or stopped
    Failover,
    /// The longest interruption of a writer while the state machine is replaced and rolled back
    Switch(LoadArgs),
    /// What a rollback, a reset and a removal of large machines cost
    Kept(KeptArgs),
    /// What the trouble of a state machine costs the other machines, and its own other clients
    Machines(MachinesArgs),
    /// Writes of 64 clients with states of several sizes: rate, latency, snapshots, restart
    Proportion(ProportionArgs),
    /// All scenarios but machines and proportion, some of them with several sizes
    All(SizeArgs),
    /// Runs one process of the floor, a bare replicated log, for floor.py. Prints its address
    Floor {
        /// The addresses of the followers. Without any, this process is a follower
        followers: Vec<SocketAddr>,
    },
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct SnapshotArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=7))]
    pub(crate) nodes: u64,
    /// Write without pauses instead of 200 times a second, to measure throughput
    #[arg(long)]
    pub(crate) unpaced: bool,
    #[command(flatten)]
    pub(crate) size: SizeArgs,
}

impl SnapshotArgs {
    /// The arguments to which the bar applies.
    pub(crate) fn of(nodes: u64, size: SizeArgs) -> Self {
        Self {
            nodes,
            unpaced: false,
            size,
        }
    }
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct SizeArgs {
    /// Size of the state in megabytes of values, 1 to 2000
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..=2000))]
    pub(crate) megabytes: u64,
}

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ProportionArgs {
    /// Numbers of keys of 16 bytes with values of 100 bytes, 1,000 to 10,000,000
    #[arg(long, value_delimiter = ',', default_values_t = [300_000, 1_000_000, 5_000_000], value_parser = clap::value_parser!(u64).range(1000..=10_000_000))]
    pub(crate) keys: Vec<u64>,
    /// Duration of the writes for each size in seconds, 1 to 3600
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) each: u64,
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct MachinesArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
    pub(crate) nodes: u64,
    /// Number of rounds, 1 to 100. Each measures without trouble, and then with it
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    pub(crate) rounds: u64,
}

/// A store and its writers.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct LoadArgs {
    /// Number of keys of 16 bytes with values of 100 bytes, 1,000 to 4,000,000
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1000..=4_000_000))]
    pub(crate) keys: u64,
    /// Clients that write without pauses, 1 to 256
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u64).range(1..=256))]
    pub(crate) writers: u64,
    /// Number of rounds, 1 to 100
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=100))]
    pub(crate) rounds: u64,
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct KeptArgs {
    /// Size of the store's values in MB, 10 to 10,000
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(10..=10_000))]
    pub(crate) megabytes: u64,
}

impl LoadArgs {
    /// The arguments to which the bars apply, for this number of keys.
    pub(crate) fn with_keys(keys: u64) -> Self {
        Self {
            keys,
            writers: 32,
            rounds: 10,
        }
    }
}

impl Scenario {
    /// Timeout of a scenario.
    pub(crate) fn limit(&self, seconds: Duration) -> Duration {
        let fixed = Duration::from_secs(180);
        let loading = |keys: u64| LOAD_TIME_PER_1000_KEYS * (keys / 1000) as u32;
        match self {
            Self::Kept(args) => fixed + Duration::from_secs(300 + args.megabytes),
            Self::Switch(args) => {
                fixed + Duration::from_secs(30 * args.rounds) + loading(args.keys)
            }
            Self::Proportion(args) => {
                let sizes = args.keys.iter();
                let of_one =
                    |keys: &u64| fixed + 2 * loading(*keys) + Duration::from_secs(args.each);
                sizes.map(of_one).sum()
            }
            Self::Machines(args) => {
                fixed + (9 * seconds + Duration::from_secs(30)) * args.rounds as u32
            }
            _ => fixed + seconds,
        }
    }
}

impl Cli {
    pub(crate) fn seconds(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// The settings for starting nodes, with defaults.
    pub(crate) fn launch(&self) -> Result<Launch> {
        let own = std::env::current_exe().context("cannot find the own executable")?;
        // target/{profile}/rkv-bench
        let target = own
            .ancestors()
            .nth(2)
            .context("the own executable is not in a target folder")?;
        Ok(Launch {
            daemon: self
                .daemon
                .clone()
                .unwrap_or_else(|| target.join("release/rkvd")),
            dir: self.dir.clone().unwrap_or_else(|| target.to_owned()),
            target: target.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_definition_passes_the_clap_assertions() {
        Cli::command().debug_assert();
    }

    #[test]
    fn options_may_follow_the_scenario() {
        let line = [
            "rkv-bench",
            "snapshot",
            "--nodes",
            "3",
            "--seconds",
            "5",
            "--dir",
            "/d",
        ];
        let cli = Cli::try_parse_from(line).unwrap();
        assert_eq!(cli.seconds(), Duration::from_secs(5));
        assert_eq!(cli.launch().unwrap().dir, PathBuf::from("/d"));
        assert!(matches!(
            cli.scenario,
            Scenario::Snapshot(SnapshotArgs { nodes: 3, .. })
        ));
    }

    #[test]
    fn out_of_range_option_values_are_refused() {
        assert!(Cli::try_parse_from(["rkv-bench", "latency", "--seconds", "61"]).is_err());
        assert!(Cli::try_parse_from(["rkv-bench", "snapshot", "--megabytes", "0"]).is_err());
        assert!(Cli::try_parse_from(["rkv-bench", "switch", "--keys", "4000001"]).is_err());
        assert!(Cli::try_parse_from(["rkv-bench", "switch", "--rounds", "0"]).is_err());
    }
}
