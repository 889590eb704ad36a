//! Arguments of the commands for keys, locks and leases.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Subcommand, ValueEnum};

use super::duration;

#[derive(Debug, clap::Args)]
pub(crate) struct Du {
    /// The folder, such as `config/` [default: all keys]
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// The text that ends the name of a folder
    #[arg(long, value_name = "TEXT", default_value = "/")]
    pub(crate) delimiter: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Put {
    /// The key
    pub(crate) key: String,
    /// The value. Read from standard input if it is `-` or omitted
    pub(crate) value: Option<String>,
    /// Read the value from a file
    #[arg(short, long, conflicts_with = "value")]
    pub(crate) file: Option<PathBuf>,
    /// Delete the key after this time, unless it is written again
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) ttl: Option<Duration>,
    /// Attach the key to this lease, so that it is deleted when the lease expires
    #[arg(long, value_name = "ID", conflicts_with = "ttl")]
    pub(crate) lease: Option<i64>,
    /// Keep the key's current lease or time to live. The key must exist
    #[arg(long, conflicts_with_all = ["ttl", "lease", "if_absent"])]
    pub(crate) keep_lease: bool,
    /// Write only if the key has this revision
    #[arg(long, value_name = "REVISION")]
    pub(crate) if_revision: Option<i64>,
    /// Write only if the key does not exist
    #[arg(long, conflicts_with = "if_revision")]
    pub(crate) if_absent: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Only keys with this prefix
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Print the values, too
    #[arg(long)]
    pub(crate) values: bool,
    /// Group keys into folders at the next `/`, and print one line for each folder
    #[arg(long)]
    pub(crate) folders: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["values", "folders"])]
    pub(crate) count: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Find {
    /// The text to search for. The search is case-sensitive
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) text: String,
    /// Only keys with this prefix
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Where to search
    #[arg(long = "in", value_enum, default_value_t = Within::Keys)]
    pub(crate) within: Within,
    /// Print the values, too
    #[arg(long)]
    pub(crate) values: bool,
    /// Print at most this many bytes of each value
    #[arg(long, value_name = "BYTES")]
    pub(crate) preview: Option<usize>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Within {
    Keys,
    Values,
    Both,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Hold {
    /// The key of the lock
    pub(crate) name: String,
    /// How long the lock stays taken if this host fails
    #[arg(long, value_parser = duration, value_name = "TIME", default_value = "10s")]
    pub(crate) ttl: Duration,
    /// Time for the program to clean up between SIGTERM and SIGKILL, at most half of --ttl [default: 2s, but at most a
    /// quarter of --ttl when the lock cannot be renewed]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) grace: Option<Duration>,
    /// Exit with 75 if the lock is taken
    #[arg(long, conflicts_with = "wait")]
    pub(crate) no_wait: bool,
    /// Exit with 75 if the lock is still taken after this time [default: wait for ever]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) wait: Option<Duration>,
    /// Hold the lock for this time even if the program ends earlier, so that a host whose cron is late finds the lock taken
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) at_least: Option<Duration>,
    /// The value of the key, which other clients can read [default: the host name and process id]
    #[arg(long)]
    pub(crate) value: Option<String>,
    /// The program and its arguments
    #[arg(required = true, last = true)]
    pub(crate) program: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Lease {
    /// List the ids of all leases
    Ls {
        /// Also print the remaining seconds, the time to live, and the number of keys
        #[arg(long)]
        details: bool,
    },
    /// Create a lease, and print its id. The lease expires unless it is renewed in time
    New {
        /// The time to live, such as 30s
        #[arg(value_parser = duration, value_name = "TIME")]
        ttl: Duration,
    },
    /// Print the remaining seconds and the keys of a lease
    Show {
        /// The id of the lease
        id: i64,
    },
    /// Reset the remaining time of a lease to its time to live
    Renew {
        /// The id of the lease
        id: i64,
    },
    /// Revoke a lease, and delete its keys
    End {
        /// The id of the lease
        id: i64,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Bench {
    /// Number of concurrent clients, each with one request in flight
    #[arg(long, value_name = "NUMBER", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub(crate) clients: u16,
    /// Duration of the benchmark
    #[arg(long, value_parser = duration, value_name = "TIME", default_value = "5s")]
    pub(crate) time: Duration,
    /// Size of each value, in bytes
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    pub(crate) bytes: usize,
    /// Read instead of write
    #[arg(long)]
    pub(crate) reads: bool,
}
