//! Arguments of the commands for keys, locks and leases.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Subcommand, ValueEnum};

use super::duration;

#[derive(Debug, clap::Args)]
pub(crate) struct Put {
    /// The key
    pub(crate) key: String,
    /// The value. `-`, or nothing, is standard input
    pub(crate) value: Option<String>,
    /// Take the value from a file
    #[arg(short, long, conflicts_with = "value")]
    pub(crate) file: Option<PathBuf>,
    /// Delete the key after this time, unless it is written again
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) ttl: Option<Duration>,
    /// Delete the key when this lease ends
    #[arg(long, value_name = "ID", conflicts_with = "ttl")]
    pub(crate) lease: Option<i64>,
    /// Keep the lease or the time to live that the key has. It must exist
    #[arg(long, conflicts_with_all = ["ttl", "lease", "if_absent"])]
    pub(crate) keep_lease: bool,
    /// Only if the key has this revision
    #[arg(long, value_name = "REVISION")]
    pub(crate) if_revision: Option<i64>,
    /// Only if there is no such key
    #[arg(long, conflicts_with = "if_revision")]
    pub(crate) if_absent: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Only keys that begin with this
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Print the values, too
    #[arg(long)]
    pub(crate) values: bool,
    /// Print one line for all keys that have the same text up to the next `/`
    #[arg(long)]
    pub(crate) folders: bool,
    /// Print only how many there are
    #[arg(long, conflicts_with_all = ["values", "folders"])]
    pub(crate) count: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Find {
    /// Upper and lower case differ
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) text: String,
    /// Only keys that begin with this
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Where to look
    #[arg(long = "in", value_enum, default_value_t = Within::Keys)]
    pub(crate) within: Within,
    /// Print the values, too
    #[arg(long)]
    pub(crate) values: bool,
    /// Print at most so many bytes of each value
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
    /// The key that stands for the lock
    pub(crate) name: String,
    /// How long the lock stays taken if this machine fails
    #[arg(long, value_parser = duration, value_name = "TIME", default_value = "10s")]
    pub(crate) ttl: Duration,
    /// The program's time to clean up, between SIGTERM and SIGKILL. At most half of --ttl [default: 2s, but at most a
    /// quarter of --ttl when the lock cannot be renewed]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) grace: Option<Duration>,
    /// What others find as the value of the key [default: this machine and process]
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
        /// Also print the seconds that are left, those after a renewal, and the number of keys
        #[arg(long)]
        details: bool,
    },
    /// Create a lease, and print its id. It ends unless it is renewed in time
    New {
        /// How long it lasts after each renewal, such as 30s
        #[arg(value_parser = duration, value_name = "TIME")]
        ttl: Duration,
    },
    /// Print the seconds that are left, and the keys
    Show {
        /// The id that `rkv lease new` has printed
        id: i64,
    },
    /// Give a lease its whole time again
    Renew {
        /// The id that `rkv lease new` has printed
        id: i64,
    },
    /// End a lease now
    End {
        /// The id that `rkv lease new` has printed
        id: i64,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Bench {
    /// Clients that send one request after the other
    #[arg(long, value_name = "NUMBER", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub(crate) clients: u16,
    /// How long it takes
    #[arg(long, value_parser = duration, value_name = "TIME", default_value = "5s")]
    pub(crate) time: Duration,
    /// Size of the values
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    pub(crate) bytes: usize,
    /// Read instead of write
    #[arg(long)]
    pub(crate) reads: bool,
}
