//! The definition of the command line. The doc comments of commands and flags are their help texts.

mod archive;
mod ca;
mod cluster;
pub(crate) mod data;
pub(crate) mod debugging;
mod end_users;
mod help;
mod kept;
mod keys;
mod machine;
mod module;
mod relay;
mod rule;
mod settings;
mod switch;
mod transfer;
mod users;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

use crate::common::output::Output;

pub(crate) use archive::{Archive, Instead, Past};
pub(crate) use ca::Ca;
pub(crate) use cluster::{Node, Upgrade};
pub(crate) use end_users::{Issuer, NewIssuer, Origins};
pub(crate) use kept::{Kept, KeptExport};
pub(crate) use keys::{Bench, Du, Find, Hold, Lease, List, Put, Within};
pub(crate) use machine::{Call, Discard, Machine, Named, Request};
pub(crate) use module::Module;
pub(crate) use relay::Relay;
pub(crate) use rule::Rule;
pub(crate) use settings::edits;
pub(crate) use switch::{
    Activate, Add, Configure, Consent, DryRun, LimitFlags, LocalCheck, Replace, Rollback, Setup,
    Ship,
};
pub(crate) use transfer::{Export, Import};
pub(crate) use users::{Grant, NewUser, Role, Switch, Token, User};

/// Manages the keys, state machines and nodes of an rkv cluster.
///
/// Exit codes: 0 success, 1 error, 2 wrong usage, 3 no such key, 4 the condition did not hold, 5 the outcome is
/// unknown, 141 the output pipe was closed.
#[derive(Debug, Parser)]
#[command(name = "rkv", version)]
pub(crate) struct Args {
    /// Format of results and errors
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Text, display_order = 100)]
    output: Format,

    /// Without a subcommand, `rkv` starts the interactive shell if it runs on a terminal.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    // Must be the last field, because its help heading also applies to the fields after it.
    #[command(flatten)]
    pub(crate) connect: Connect,
}

impl Args {
    /// All commands and flags, with their help.
    pub(crate) fn definition() -> clap::Command {
        help::with_examples(Self::command())
    }

    /// The definition without hidden commands, which clap's completion scripts would otherwise offer.
    pub(crate) fn visible_definition() -> clap::Command {
        let all = Self::definition();
        let visible = all
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        clap::Command::new("rkv")
            .version(env!("CARGO_PKG_VERSION"))
            .args(all.get_arguments())
            .subcommands(visible)
    }

    /// Parses a command line. The first word is the name of the program.
    pub(crate) fn of(
        words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Self, clap::Error> {
        Self::from_arg_matches(&Self::definition().try_get_matches_from(words)?)
    }

    pub(crate) fn output(&self) -> Output {
        Output {
            json: matches!(self.output, Format::Json),
        }
    }
}

// `Connection` reads the environment variables, not clap: clap would treat an empty variable as a value, and would let
// a variable override `--context`.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connect {
    /// Nodes of the cluster, as comma-separated HOST:PORT or https://HOST:PORT [default: RKV_ENDPOINTS, else the
    /// current context, else 127.0.0.1:10002]
    #[arg(short, long, global = true, value_name = "NODES")]
    pub(crate) endpoints: Option<String>,

    /// Use a cluster that was saved with `rkv context add`
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "endpoints")]
    pub(crate) context: Option<String>,

    /// File with the CA certificates for verifying nodes, in PEM format [default: RKV_CACERT, else the system's
    /// certificates]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,

    /// File with a client certificate, in PEM format. Its common name is the user [default: RKV_CERT]
    #[arg(long = "cert", global = true, value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// File with the private key of --cert [default: RKV_KEY]
    // The field is not called `key`, because some commands have an argument with that id.
    #[arg(long = "key", global = true, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,

    /// Log in as this user, NAME or NAME:PASSWORD. The password can also be in RKV_PASSWORD [default: RKV_TOKEN, else
    /// RKV_USER]
    #[arg(short, long = "user", global = true, value_name = "USER")]
    pub(crate) identity: Option<String>,

    /// Timeout of a request including its retries, such as 500ms, 15s or 2m [default: 15s]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Print the value of a key, byte for byte
    Get {
        /// The key. Exits with 3 if it does not exist
        key: String,
    },
    /// Set a key
    Put(Put),
    /// Delete keys
    Del {
        /// The keys. Exits with 3 if a single key is given and it does not exist
        #[arg(required_unless_present = "prefix")]
        keys: Vec<String>,
        /// Delete all keys with this prefix
        #[arg(long, conflicts_with = "keys")]
        prefix: Option<String>,
        /// Do not ask for confirmation
        #[arg(short, long, requires = "prefix")]
        yes: bool,
    },
    /// List keys
    Ls(List),
    /// Print the keys and bytes of each folder, the largest last
    ///
    /// Counts keys and values without their history, and skips keys that you may not read.
    Du(Du),
    /// List the keys whose names or values contain a text
    ///
    /// The search runs on the node, and skips keys that you may not read. Exits with 3 if nothing is found.
    Find(Find),
    /// Print the retained versions and deletions of a key, newest first
    History {
        /// The key. Exits with 3 if it has no history
        key: String,
    },
    /// Discard the history, to free the space of deleted and replaced values
    ///
    /// Prints the oldest revision that can still be read. Watches at an older revision read their keys again.
    Compact {
        /// The oldest revision to keep [default: the current revision]
        #[arg(value_parser = clap::value_parser!(i64).range(1..))]
        revision: Option<i64>,
    },
    /// Copy all keys with one prefix to another
    ///
    /// Each copy gets the lease of its original. Existing keys are skipped, so an interrupted copy can be run again.
    Cp {
        /// The prefix of the keys to copy
        from: String,
        /// The prefix of the copies
        to: String,
    },
    /// Add to the integer value of a key, and print the sum
    Incr {
        /// The key. A missing key counts as 0
        key: String,
        /// The amount to add
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Print the keys that begin with PREFIX, and then each change
    Watch {
        /// Only keys with this prefix
        #[arg(default_value = "")]
        prefix: String,
        /// Print only the keys, without their values
        #[arg(long)]
        names: bool,
    },
    /// Run a transaction: several operations that apply atomically if conditions hold
    ///
    /// Exits with 4 if the conditions do not hold.
    Txn {
        /// A file with the JSON of `POST /txn`: {"if": [...], "then": [...], "else": [...]}. `-` is standard input
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Run a program while holding a lock
    ///
    /// Waits until the lock is free. The program gets a fencing token in RKV_FENCING_TOKEN, which increases with each
    /// owner. The program is terminated if the lock may have been lost. Exits with the program's exit code.
    Lock(Hold),
    /// Run a program while leading an election
    ///
    /// Works like `rkv lock`. The value of the key NAME identifies the leader.
    Elect(Hold),
    /// Create, renew and revoke leases. The keys of a lease are deleted when it expires
    #[command(subcommand)]
    Lease(Lease),
    /// Print all keys and values as lines of JSON
    ///
    /// For a key with a lease, `ttl` is the remaining time in seconds.
    Export(Export),
    /// Import keys from an export of rkv, etcd or Consul, or from another cluster
    ///
    /// Reads and validates all keys before writing any. A key with a lease keeps its remaining time, and is skipped if
    /// that time is unknown.
    Import(Import),
    /// Show the nodes, the state machines, and their problems
    Status {
        /// Instead, show each node's health checks, memory, disk, requests and uncompiled modules
        #[arg(long)]
        checks: bool,
    },
    /// Show the activity of each node, refreshed periodically
    ///
    /// Root also sees the latency, the busiest callers, key prefixes and routes, and the requests that took 100 ms or more.
    Top {
        /// Time between refreshes
        #[arg(long, value_parser = duration, value_name = "TIME", default_value = "1s")]
        every: Duration,
        /// Exit after this many refreshes
        #[arg(long, value_name = "NUMBER")]
        times: Option<u64>,
    },
    /// Measure how fast keys are written or read
    Bench(Bench),
    /// List, add and remove nodes
    #[command(subcommand)]
    Node(Node),
    /// Print the leader, or transfer the leadership to another node
    Leader {
        /// The id of the new leader
        id: Option<u64>,
    },
    /// Write a backup of the whole cluster for `rkvd restore`
    ///
    /// The file is readable only by you, because it contains all data and the private keys of the CAs.
    Backup {
        /// The file, which is replaced once the backup is complete. `-` is standard output
        file: PathBuf,
        /// Treat FILE as a folder: add a backup named by its time, then keep only so many backups of this cluster
        #[arg(long, value_name = "NUMBER")]
        keep: Option<std::num::NonZeroUsize>,
        /// Replace FILE even if it is not an earlier backup of this cluster
        #[arg(long, conflicts_with = "keep")]
        force: bool,
    },
    /// Keep every moment of the last days in a folder or in S3, and read those moments
    #[command(subcommand)]
    Archive(Archive),
    /// Finish an upgrade of the nodes
    #[command(subcommand)]
    Upgrade(Upgrade),
    /// Add, change and inspect the rules that may refuse changes of keys
    #[command(subcommand)]
    Rule(Rule),
    /// Add, update, call and inspect state machines
    #[command(subcommand)]
    Machine(Machine),
    /// List, export, restore and delete the states that resets, rollbacks and removals have replaced
    #[command(subcommand)]
    Kept(Kept),
    /// Create, build, check and upload WebAssembly modules
    #[command(subcommand)]
    Module(Module),
    /// Turn authentication on or off, or show whether it is on
    Auth {
        /// Whether requests must be authenticated
        #[arg(value_enum)]
        switch: Option<Switch>,
    },
    /// Log in with a password, and print a token for RKV_TOKEN. The token expires after five minutes
    Login {
        /// The name of the user [default: the user of --user]
        user: Option<String>,
    },
    /// Print the user that you are authenticated as, and its rights
    Whoami,
    /// List, add and change users
    #[command(subcommand)]
    User(User),
    /// List and change roles, which grant rights to users
    #[command(subcommand)]
    Role(Role),
    /// Rotate the cluster's certificate authorities, or show the progress of the rotation
    ///
    /// Each step can be repeated.
    Ca {
        #[command(subcommand)]
        step: Option<Ca>,
    },
    /// List, create and revoke tokens for programs
    #[command(subcommand)]
    Token(Token),
    /// List, add and remove the login providers of end users
    #[command(subcommand)]
    Issuer(Issuer),
    /// Send any request of the HTTP API
    Api {
        /// GET, PUT, POST, PATCH or DELETE
        method: String,
        /// The path with its query, percent-encoded
        path: String,
        /// The body; `-` is standard input
        #[arg(short, long)]
        body: Option<String>,
    },
    /// Save connection settings under a name, and switch between them
    #[command(subcommand)]
    Context(Context),
    /// Print the completion script of a shell
    Completion {
        /// The shell to generate the script for
        shell: Shell,
    },
    /// Write the manual pages into a folder, for packages
    #[command(hide = true)]
    Man {
        /// An existing folder
        folder: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Context {
    /// List the contexts and their nodes. A star marks the current context
    Ls,
    /// Add a context, or change its nodes
    ///
    /// Also saves --cacert, --cert, --key, --user and --timeout if they are given as flags.
    Add {
        /// The name, for --context and `rkv context use`
        name: String,
        /// The nodes, as comma-separated HOST:PORT
        nodes: String,
    },
    /// Make a context the current one, which later commands use by default
    Use {
        /// The name of the context
        name: String,
    },
    /// Remove a context
    Rm {
        /// The name of the context
        name: String,
    },
}

/// A duration such as `30s` or `1h30m`. A number without a unit is in seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().map(Duration::from_secs);
    let parsed = seconds.or_else(|_| humantime::parse_duration(text));
    let parsed = parsed.map_err(|_| "use 500ms, 30s, 5m, 1h30m or 7d")?;
    if (1..=u64::MAX.into()).contains(&parsed.as_millis()) {
        Ok(parsed)
    } else {
        Err("it is out of range".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_of_the_command_line_is_valid() {
        Args::definition().debug_assert();
        Args::visible_definition().debug_assert();
    }

    #[test]
    fn durations_are_parsed_with_an_optional_unit_and_invalid_ones_are_refused() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("2"), Ok(Duration::from_secs(2)));
        assert_eq!(duration("7d"), Ok(Duration::from_secs(7 * 86_400)));
        for wrong in ["", "s", "0", "1x", "-1s", "99999999999999999999s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }
}
