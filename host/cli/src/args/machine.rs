//! Arguments of `rkv machine`.
//!
//! The structs have no doc comments, because clap would show those instead of the description of the command.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Subcommand;

use super::end_users::Origins;
use super::relay::Relay;
use super::switch::{Activate, Add, Configure, DryRun, Rollback, Ship};
use super::{data, debugging};

#[derive(Debug, Subcommand)]
pub(crate) enum Machine {
    /// List the machines with their modules, problems and sizes
    Ls,
    /// Show the active module of a machine, its earlier modules and its kept states
    Status(Name),
    /// Add a machine with an empty state
    ///
    /// The leader checks the module first. Does nothing if the machine exists with this module, and fails if it has
    /// another module. If the cluster refuses the machine, a module that this command uploaded is removed again.
    Add(Named<Add>),
    /// Build a module, upload it, and activate it after the leader's check and dry run
    ///
    /// Adds the machine if it does not exist. Does nothing if the module is active with these limits.
    Ship(Named<Ship>),
    /// Test whether an uploaded module can take over the state of a machine
    ///
    /// Changes nothing. Exits with 4 if the module cannot take over the state.
    DryRun(Named<DryRun>),
    /// Replace the active module of a machine with an uploaded module, after the leader's check and dry run
    Activate(Named<Activate>),
    /// Change the settings of the active module, after the leader's check and dry run
    ///
    /// `rkv machine rollback` returns to the earlier settings. Settings are not secret.
    Set(Named<Configure>),
    /// Return to the module that was active before
    ///
    /// Repeating it changes nothing. To go forward again, activate the module.
    Rollback(Named<Rollback>),
    /// Delete the rollback state of a machine, to free its space
    ///
    /// `rkv machine rollback --previous` then fails until the next activation. A state with writes that the present one
    /// lacks stays as a kept state.
    DropPrevious(Named<Discard>),
    /// Run a command, and print its result
    ///
    /// For a service, name one of its commands or queries. For any other machine, use --raw or --file.
    Call(Named<Call>),
    /// Run a query, and print its result
    ///
    /// For a service, name one of its queries. For any other machine, use --raw or --file.
    Query(Named<Request>),
    /// Deliver the messages of a service's outbox by HTTP, until SIGINT or SIGTERM
    ///
    /// Each message is a POST with its data as the body, and with an Idempotency-Key. A status of 2xx acknowledges the
    /// message. After any other outcome it is sent again later. Redirects are not followed. Several relays can run.
    Relay(Named<Relay>),
    /// Print the tables, commands and queries of a service, and the progress of its jobs
    Describe(Name),
    /// Print a typed client for a service, as one file without dependencies
    Client(Named<Generate>),
    /// Show or set the origins whose pages may call a service
    ///
    /// A page reaches only the functions with `allow`. Setting origins needs authentication to be on.
    Origins(Named<Origins>),
    /// Print the rows of a service's table, one line of JSON each
    Rows(Named<data::Rows>),
    /// Add a row to a service's table, or replace the row with the same key
    ///
    /// Indexes and timers are updated, but no function of the service runs. Fields that the row omits get their defaults.
    Put(Named<data::Put>),
    /// Delete a row of a service's table, even one that the module cannot read
    ///
    /// Exits with 3 if there is no such row.
    Delete(Named<data::Delete>),
    /// Print all rows and counters of a service at one moment, as lines of JSON or as CSV
    ///
    /// For a stored machine without tables, prints its raw pairs.
    Export(Named<data::Export>),
    /// Add or replace the rows or raw pairs in a file
    ///
    /// Checks the whole file before it writes anything. No timer runs during the import. An import that was interrupted
    /// can be repeated.
    Import(Named<data::Import>),
    /// Correct the rows or raw pairs that differ between two exports, unless they have been changed since
    ///
    /// Prints a line of JSON for each such row. Exits with 4 if some rows need a correction by hand. Can be repeated.
    Repair(Named<data::Repair>),
    /// Check the rows of a service against their types, and its indexes against the rows
    ///
    /// Exits with 4 if a fault remains.
    Verify(Named<data::Verify>),
    /// Run the timers and jobs that have failed again, and end an interrupted import or repair
    Retry(Name),
    /// Set the last number that a counter of a service has given out
    Counter(Named<data::Counter>),
    /// Print the calls, refusals, traps, time and fuel of each function of a service, on one node
    Stats(Name),
    /// Print the activations of a machine with their times and users, the newest first
    History(Name),
    /// Print the raw key-value pairs of a stored machine
    State(Named<Pairs>),
    /// Print the events of a machine as they occur
    Events(Named<Events>),
    /// Print the messages that a machine's module has logged on one node, including panics
    Logs(Named<Logs>),
    /// Print the recent calls that have trapped or thrown, with their inputs and stacks
    ///
    /// Failures at the same place are grouped. For rules, name the machine `main`. Needs the role root.
    Failures(Named<debugging::Failures>),
    /// Run one earlier call again on a copy of the state that it saw, and print its reads, writes, log and fuel
    ///
    /// Changes nothing. Exits with 4 if the call traps or throws. Needs the role root.
    Replay(Named<debugging::Replay>),
    /// Remove a machine. Its state is kept for a week, and its module stays uploaded
    Rm(Named<Discard>),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Name {
    /// The name of the machine. The store is `main`
    pub(crate) name: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named<T: clap::Args> {
    /// The name of the machine. The store is `main`
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) args: T,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Generate {
    /// Write the client in TypeScript, which is the only language so far
    #[arg(long, required = true)]
    ts: bool,
    /// Add hooks for React. The file then imports `react`
    #[arg(long)]
    pub(crate) react: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Discard {
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Delete the state for good, instead of keeping it for `rkv kept restore`
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// The name of the service's function
    #[arg(required_unless_present_any = ["raw", "file", "lines"], conflicts_with_all = ["raw", "file"])]
    pub(crate) function: Option<String>,
    /// The arguments of the function, as a JSON object. `-` is standard input
    #[arg(default_value = "{}")]
    pub(crate) arguments: String,
    /// Send this text as it is, in the module's own encoding
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) raw: Option<String>,
    /// Like --raw, but send the contents of a file. `-` is standard input
    #[arg(short, long, conflicts_with = "raw")]
    pub(crate) file: Option<PathBuf>,
    /// Make one call for each line of a file, in order, and print a line of JSON for each. A line has the arguments of the
    /// function, or else a message as for --raw. `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["arguments", "raw", "file", "watch"])]
    pub(crate) lines: Option<PathBuf>,
    /// Print the result of a service's query again whenever it changes
    #[arg(long, conflicts_with_all = ["raw", "file"])]
    pub(crate) watch: bool,
    /// Call as the end user PREFIX:SUBJECT. Needs the right `act`, which has the prefix. Root's prefix is `user`
    #[arg(long = "as", value_name = "SUBJECT", requires = "function", conflicts_with_all = ["raw", "file"])]
    pub(crate) subject: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Call {
    #[command(flatten)]
    pub(crate) request: Request,
    /// Declare that the raw command only deletes data, so that a full machine or disk accepts it. Only for root
    #[arg(long, conflicts_with_all = ["function", "lines"])]
    pub(crate) deletes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Pairs {
    /// Only keys with this prefix
    #[arg(default_value = "")]
    pub(crate) prefix: OsString,
    /// Print at most this many pairs [default: all]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) limit: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Events {
    /// Only events whose key has this prefix
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Start after the event with this id
    #[arg(long, value_name = "ID")]
    pub(crate) after: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Logs {
    /// Keep printing new messages
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// The id of the node [default: the node that answers]
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<u64>,
}
