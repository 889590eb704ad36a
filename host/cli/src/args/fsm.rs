//! Arguments of the commands for state machines.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use rkv_client::machine::Start;
use rkv_client::machines::Limits;
use rkv_client::switch::Options;

#[derive(Debug, Subcommand)]
pub(crate) enum Fsm {
    /// Make a folder with a small service that builds
    New {
        /// The new folder. Its name is that of the package
        folder: PathBuf,
        /// The address or the path of rkv's SDK [default: a copy in the new folder]
        #[arg(long, value_name = "SDK")]
        sdk: Option<String>,
        /// A state machine that keeps its state in its own memory, instead of tables
        #[arg(long)]
        memory: bool,
    },
    /// Build the state machine in a folder, and print the path of the component
    Build {
        /// The folder with Cargo.toml
        #[arg(default_value = ".")]
        folder: PathBuf,
    },
    /// Check whether a state machine is valid, and the same on every node
    ///
    /// Runs `rkvd fsm check`, which explains its options. Exits with 1 if there is a problem.
    Check {
        /// The component or core module, or the folder to build it from. `-` is standard input
        #[arg(default_value = ".")]
        source: PathBuf,
        /// Options of `rkvd fsm check`, such as --entries FILE
        #[arg(last = true)]
        options: Vec<String>,
    },
    /// Run a state machine on a node of its own, and take each version that is saved
    ///
    /// A service with tables runs beside the keys, under its own name. Prints the module's log lines and events. The node and its state are gone at the end.
    Dev {
        /// The component or core module, or the folder to build it from
        #[arg(default_value = ".")]
        source: PathBuf,
    },
    /// List the modules of the cluster
    Ls,
    /// Give a module to all nodes, and print its id
    Upload {
        /// The component or core module, or the folder to build it from. `-` is standard input
        file: PathBuf,
    },
    /// Try whether a module can take over the present state
    DryRun {
        /// The id of a module, or at least its first 6 digits
        module: String,
        /// Also run so many of the last commands again, and compare what they do [default: the node decides]
        #[arg(long, value_name = "NUMBER")]
        commands: Option<u64>,
        #[command(flatten)]
        on: On,
    },
    /// Make a module the state machine
    Activate {
        /// The id of a module, or at least its first 6 digits
        module: String,
        #[command(flatten)]
        how: Replace,
        #[command(flatten)]
        on: On,
    },
    /// Return to the module from before
    Rollback {
        /// With the state that it had, without what was written since. The present state is kept in its place
        #[arg(long)]
        previous: bool,
        /// Accept the loss of the last copy of a state
        #[arg(long)]
        force: bool,
        /// Do not ask on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        on: On,
    },
    /// Check, upload, try and activate a module. Adds the state machine if there is none of this name
    ///
    /// Without --machine, a service with tables goes to the state machine of its own name, and leaves the keys alone.
    Ship(Ship),
    /// Print what the module has logged on a node, also the text of a panic
    Log {
        /// Go on with new messages
        #[arg(short, long)]
        follow: bool,
        /// The id of the node [default: the one that answers]
        #[arg(long, value_name = "ID")]
        node: Option<u64>,
        #[command(flatten)]
        on: On,
    },
    /// Send a command, and print the answer
    Call {
        /// The command, in the encoding of the module
        #[arg(required_unless_present = "file")]
        command: Option<String>,
        /// Take the command from a file. `-` is standard input
        #[arg(short, long, conflicts_with = "command")]
        file: Option<PathBuf>,
        #[command(flatten)]
        on: On,
    },
    /// Send a query, and print the answer
    Query {
        /// The query, in the encoding of the module
        #[arg(required_unless_present = "file")]
        query: Option<String>,
        /// Take the query from a file. `-` is standard input
        #[arg(short, long, conflicts_with = "query")]
        file: Option<PathBuf>,
        #[command(flatten)]
        on: On,
    },
    /// Print events as they come
    Events {
        /// Only events whose key begins with this
        #[arg(default_value = "")]
        prefix: String,
        /// Begin after this event
        #[arg(long, value_name = "ID")]
        after: Option<String>,
        #[command(flatten)]
        on: On,
    },
}

// No documentation: it would replace that of the commands.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct On {
    /// The state machine that is meant [default: RKV_MACHINE, else main]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) machine: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Ship {
    /// The component or core module, or the folder to build it from. `-` is standard input
    pub(crate) file: PathBuf,
    /// Do not run `rkvd fsm check` before
    #[arg(long)]
    pub(crate) unchecked: bool,
    /// Run so many of the last commands again, and compare what they do [default: the node decides]
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["reset", "from_snapshot"])]
    pub(crate) commands: Option<u64>,
    #[command(flatten)]
    pub(crate) how: Replace,
    #[command(flatten)]
    pub(crate) on: On,
    /// Options of `rkvd fsm check`, such as --entries FILE
    #[arg(last = true, conflicts_with = "unchecked")]
    pub(crate) options: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Replace {
    /// Begin with an empty state. The present one is kept for a rollback
    #[arg(long)]
    pub(crate) reset: bool,
    /// Begin with the last snapshot and the commands since, if the active module is broken or full
    #[arg(long, conflicts_with = "reset")]
    from_snapshot: bool,
    #[command(flatten)]
    pub(crate) room: Room,
    /// Do not ask on a terminal
    #[arg(short, long)]
    pub(crate) yes: bool,
}

impl Replace {
    pub(crate) fn start(&self) -> Start {
        match (self.reset, self.from_snapshot) {
            (true, _) => Start::Empty,
            (false, true) => Start::Snapshot,
            (false, false) => Start::State,
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Room {
    /// Memory that it may use, in MiB [default: as before; for a new state machine, an eighth of what the smallest node
    /// can give]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) memory_mb: Option<u64>,
    /// The size to which a stored machine may grow, in MiB [default: as before, or what fits the smallest disk]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) quota_mb: Option<u64>,
    /// Instructions that one command may run
    #[arg(long, value_name = "NUMBER")]
    pub(crate) fuel: Option<u64>,
    /// Accept more memory than a node can give and, when a module is replaced, the loss of the last copy of a state
    #[arg(long)]
    pub(crate) force: bool,
}

impl Room {
    pub(crate) fn options(&self) -> Options {
        let limits = Limits {
            memory_mb: self.memory_mb,
            fuel: self.fuel,
        };
        let options = Options::default().limits(limits);
        options.quota_mb(self.quota_mb).force(self.force)
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Machine {
    /// List the state machines with their modules, troubles and memory
    Ls,
    /// Add a state machine with an empty state. Does nothing if it is there with this module
    Add {
        /// The name of the new state machine
        name: String,
        /// The component or core module, the folder to build it from, or the id of a module that was uploaded
        module: PathBuf,
        #[command(flatten)]
        room: Room,
    },
    /// Print the tables, commands and queries of a service, and how far its jobs are
    Describe {
        /// The name of the state machine
        name: String,
    },
    /// Run a command or query of a service, and print its result
    Call {
        /// The name of the state machine
        name: String,
        /// The name of the command or query
        function: String,
        /// Its arguments as a JSON object. `-` is standard input
        #[arg(default_value = "{}")]
        arguments: String,
    },
    /// Print the rows of a table, each as a line of JSON
    Rows {
        /// The name of the state machine
        name: String,
        /// The name of the table
        table: String,
        /// Only rows whose key begins with these values: a JSON array, or one value
        #[arg(default_value = "", allow_negative_numbers = true)]
        prefix: String,
        /// At most so many [default: all]
        #[arg(long, value_name = "NUMBER")]
        limit: Option<u64>,
    },
    /// Print the raw pairs of a stored machine
    State {
        /// The name of the state machine
        name: String,
        /// Only keys that begin with this
        #[arg(default_value = "")]
        prefix: OsString,
        /// At most so many [default: all]
        #[arg(long, value_name = "NUMBER")]
        limit: Option<u64>,
    },
    /// Remove a state machine and its state. Its module stays
    Rm {
        /// The name of the state machine
        name: String,
        /// Do not ask on a terminal
        #[arg(short, long)]
        yes: bool,
    },
}
