//! The command line.

mod ca;
mod fsm;
mod help;
mod keys;
mod machine;
mod module;
mod users;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

use crate::output::Output;
use crate::syntax::Syntax;

pub(crate) use ca::Ca;
pub(crate) use fsm::{Fsm, RawMessage, WithMachine};
pub(crate) use keys::{Bench, Find, Hold, Lease, List, Put, Within};
pub(crate) use machine::{Add, LimitFlags, Machine, Named, Replace, Request, Rollback, Ship};
pub(crate) use module::{Module, SharedModule};
pub(crate) use users::{Grant, NewUser, Role, Switch, Token, User};

/// Works with the keys, the members and the state machine of an rkv cluster.
///
/// Exit codes: 0 done, 1 error, 2 wrong usage, 3 no such key, 4 the condition did not hold, 5 the outcome is unknown,
/// 141 the output is no longer read.
#[derive(Debug, Parser)]
#[command(name = "rkv", version)]
pub(crate) struct Args {
    /// How results and errors are printed
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Text, display_order = 100)]
    output: Format,

    /// Nothing on a terminal is a shell
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    // The last, since its heading is also that of what follows.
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
        let visible = all.get_subcommands().filter(|it| !it.is_hide_set());
        clap::Command::new("rkv")
            .version(env!("CARGO_PKG_VERSION"))
            .args(all.get_arguments())
            .subcommands(visible)
    }

    /// Reads a command line, which begins with the name of the program.
    pub(crate) fn of(
        words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Self, clap::Error> {
        Self::from_arg_matches(&Self::definition().try_get_matches_from(words)?)
    }

    pub(crate) fn output(&self) -> Output {
        Output {
            json: matches!(self.output, Format::Json),
            syntax: match self.command {
                Some(Command::Fsm(_)) => Syntax::Fsm,
                _ => Syntax::Current,
            },
        }
    }
}

// `Connection` reads the environment: clap would take an empty variable for a value, and put it before a context.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connect {
    /// Nodes of the cluster, HOST:PORT or https://HOST:PORT, several with commas [default: RKV_ENDPOINTS, else the
    /// chosen context, else 127.0.0.1:10002]
    #[arg(short, long, global = true, value_name = "NODES")]
    pub(crate) endpoints: Option<String>,

    /// The cluster that `rkv context add` has given this name
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "endpoints")]
    pub(crate) context: Option<String>,

    /// File with the CA certificates of nodes with TLS [default: RKV_CACERT, else those of the system]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,

    /// File with a certificate whose common name is a user, in PEM format [default: RKV_CERT]
    #[arg(long = "cert", global = true, value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// File with the private key of --cert [default: RKV_KEY]
    // Not `key`, as some commands have one.
    #[arg(long = "key", global = true, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,

    /// Log in as this user, NAME or NAME:PASSWORD [default: RKV_TOKEN, else RKV_USER]. RKV_PASSWORD can have the
    /// password, too
    #[arg(short, long = "user", global = true, value_name = "USER")]
    pub(crate) identity: Option<String>,

    /// How long a request is tried, such as 500ms, 15s or 2m [default: 15s]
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
        /// The key. Exits with 3 if there is none
        key: String,
    },
    /// Set a key
    Put(Put),
    /// Delete keys
    Del {
        /// The keys. Exits with 3 if one is named and does not exist
        #[arg(required_unless_present = "prefix")]
        keys: Vec<String>,
        /// Delete all keys that begin with this
        #[arg(long, conflicts_with = "keys")]
        prefix: Option<String>,
        /// Do not ask
        #[arg(short, long, requires = "prefix")]
        yes: bool,
    },
    /// List keys
    Ls(List),
    /// List the keys whose names or values contain a text
    ///
    /// The node searches, and leaves out what you may not read. Exits with 3 if nothing is found.
    Find(Find),
    /// Print the versions and deletions of a key, newest first, as far as the store remembers them
    History {
        /// The key. Exits with 3 if nothing is known of it
        key: String,
    },
    /// Discard the history, to free the space of deleted and replaced values
    ///
    /// Prints the oldest revision that can still be read. Watches that are behind it read their keys again.
    Compact {
        /// The oldest revision to keep [default: the present one]
        #[arg(value_parser = clap::value_parser!(i64).range(1..))]
        revision: Option<i64>,
    },
    /// Copy all keys with one prefix to another
    ///
    /// A copy has the lease of its original. Keys that exist are skipped, so a copy that broke off can be repeated.
    Cp {
        /// The beginning of the keys
        from: String,
        /// What takes its place in the copies
        to: String,
    },
    /// Add to the number that a key has, and print the sum
    Incr {
        /// The key. One that does not exist counts as 0
        key: String,
        /// What is added
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Print the keys that begin with PREFIX, and then each change
    Watch {
        /// Only keys that begin with this
        #[arg(default_value = "")]
        prefix: String,
        /// Leave the values out
        #[arg(long)]
        names: bool,
    },
    /// Do several things at once if conditions hold
    ///
    /// Exits with 4 if they do not.
    Txn {
        /// A file with the JSON of `POST /txn`: {"if": [...], "then": [...], "else": [...]}. `-` is standard input
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Run a program while holding a lock
    ///
    /// Waits until the lock is free. The program finds a number in RKV_FENCING_TOKEN that grows with each owner. It is
    /// ended when the lock may be lost. Exits with the program's code.
    Lock(Hold),
    /// Run a program while being the leader of an election
    ///
    /// As `rkv lock`. The value of the key NAME tells who leads.
    Elect(Hold),
    /// Create, renew and end leases: their keys are deleted with them
    #[command(subcommand)]
    Lease(Lease),
    /// Print all keys and values as lines of JSON
    ///
    /// A key with a lease has the seconds that are left in `ttl`.
    Export {
        /// Only keys that begin with this
        #[arg(default_value = "")]
        prefix: String,
    },
    /// Write the keys of an export of rkv, etcd or Consul, or those of another cluster
    ///
    /// Reads and checks all keys before it writes the first. A key with a lease gets the time that was left, and is
    /// skipped if that is unknown.
    Import {
        /// What `rkv export`, `etcdctl get -w json` or `consul kv export` has printed. `-` is standard input
        #[arg(default_value = "-")]
        file: PathBuf,
        /// Copy from this node, HOST:PORT, of any version of rkv. It gets --cacert and --cert, but no password or token
        #[arg(long, value_name = "NODE", conflicts_with = "file")]
        from: Option<String>,
    },
    /// Show the nodes, the state machines, and what is wrong with them
    Status {
        /// Show the checks, memory, disk and requests of each node instead, and the modules that it has not compiled
        #[arg(long)]
        checks: bool,
    },
    /// Show what each node does, again and again
    Top {
        /// The pause between two views
        #[arg(long, value_parser = duration, value_name = "TIME", default_value = "1s")]
        every: Duration,
        /// End after showing it so many times
        #[arg(long, value_name = "NUMBER")]
        times: Option<u64>,
    },
    /// Measure how fast keys are written or read
    Bench(Bench),
    /// List, add and remove nodes
    #[command(subcommand)]
    Node(Node),
    /// Print the leader, or let another node lead
    Leader {
        /// The node that shall lead
        id: Option<u64>,
    },
    /// Write a backup of the whole cluster for `rkvd restore`
    ///
    /// Only you may read the file: it has all data, and the keys of the CAs.
    Backup {
        /// The file, which is replaced once the backup is complete. `-` is standard output
        file: PathBuf,
    },
    /// Finish an upgrade of the nodes
    #[command(subcommand)]
    Upgrade(Upgrade),
    /// Add, update, call and inspect state machines
    #[command(subcommand)]
    Machine(Machine),
    /// Create, build, check and upload WebAssembly modules
    #[command(subcommand)]
    Module(Module),
    /// The older spelling of `rkv machine` and `rkv module`
    #[command(subcommand, hide = true)]
    Fsm(Fsm),
    /// Turn authentication on or off, or show whether it is on
    Auth {
        /// Whether requests need a user
        #[arg(value_enum)]
        switch: Option<Switch>,
    },
    /// Print a token for a user and its password, for RKV_TOKEN. It is valid for five minutes
    Login {
        /// The name of the user [default: that of --user]
        user: Option<String>,
    },
    /// Print as whom the cluster takes you, and what you may do
    Whoami,
    /// List, add and change users
    #[command(subcommand)]
    User(User),
    /// List and change roles: what their users may do
    #[command(subcommand)]
    Role(Role),
    /// Replace the cluster's certificate authorities, or show how far that is
    ///
    /// Each step can be repeated.
    Ca {
        #[command(subcommand)]
        step: Option<Ca>,
    },
    /// Tokens for programs
    #[command(subcommand)]
    Token(Token),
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
    /// Name clusters, and choose one
    #[command(subcommand)]
    Context(Context),
    /// Print the completion script of a shell
    Completion {
        /// The shell that will read it
        shell: Shell,
    },
    /// Write the manual pages into a folder, for packages
    #[command(hide = true)]
    Man {
        /// A folder that exists
        folder: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Context {
    /// List the names and their nodes. The chosen one has a star
    Ls,
    /// Name a cluster, or change its nodes
    ///
    /// Also keeps --cacert, --cert, --key, --user and --timeout if they are given as flags.
    Add {
        /// The name, for --context and `rkv context use`
        name: String,
        /// HOST:PORT, several with commas
        nodes: String,
    },
    /// Choose the cluster for later commands
    Use {
        /// The name of the context
        name: String,
    },
    /// Forget a name
    Rm {
        /// The name of the context
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// List the nodes
    Ls,
    /// Add a node that runs already
    Add {
        /// The id that it was started with
        id: u64,
        /// Its address for other nodes
        addr: String,
    },
    /// Print what `rkvd --join` takes to join a cluster with certificates. It is valid for 30 minutes, once
    Invite {
        /// Write an invitation to each of these files that does not exist, for `rkvd --join-token-file`. Waits until there
        /// are the files of --cacert, --cert and --key, which the first node writes
        files: Vec<PathBuf>,
    },
    /// Remove a node. Its id cannot be used again
    Rm {
        /// Its id, as in `rkv node ls`
        id: u64,
        /// Do not ask on a terminal
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Use all that the new version can do, once every node runs it. No node can return to the old version afterwards
    Finish {
        /// Do not ask on a terminal
        #[arg(short, long)]
        yes: bool,
    },
    /// Finish the upgrade, and move the keys to the store of the new version, which keeps them on disk
    ///
    /// Revisions, history, leases and open watches stay. `rkv machine rollback main` returns to the previous store.
    Store {
        #[command(flatten)]
        limits: LimitFlags,
        /// Do not ask on a terminal
        #[arg(short, long)]
        yes: bool,
    },
}

/// A duration such as `30s`. A number without a unit is in seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let factor_ms = match unit {
        "ms" => 1,
        "" | "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err("use 500ms, 30s, 5m, 2h or 7d".to_owned()),
    };
    let number: u64 = number
        .parse()
        .map_err(|_| "a number is missing".to_owned())?;
    let ms = number.checked_mul(factor_ms).filter(|ms| *ms > 0);
    ms.map(Duration::from_millis)
        .ok_or_else(|| "it is out of range".to_owned())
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
    fn durations_have_units() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("2"), Ok(Duration::from_secs(2)));
        assert_eq!(duration("7d"), Ok(Duration::from_secs(7 * 86_400)));
        for wrong in ["", "s", "0", "1y", "-1s", "99999999999999999999s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }
}
