//! What rkvd is started as: a node, or one of its tools.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, Subcommand};

use super::config_file::{ConfigFile, FileError};
use super::etcd_flags::{self, EtcdFlagError, Request};
use super::{Flags, Settings, spelling};
use crate::probe::Probe;
use crate::recovery::{
    DumpOptions, ExportOptions, MigrateOptions, RecoverOptions, ResetRootOptions, RestoreOptions,
    SkipOptions, VerifyOptions, past,
};
use crate::{check, telemetry};

/// The flag for the configuration file.
const CONFIG: &str = "config";

/// A parsed command line.
#[derive(Debug)]
pub(crate) enum Invocation {
    /// `rkvd --id 1`: run a node.
    Node(Box<Settings>),
    /// `rkvd config`: print the settings of a node.
    Config(Box<Settings>),
    /// Run a tool that needs no node in this process.
    Tool(Tool),
    /// Write the manual pages into a folder.
    Manual(PathBuf),
    /// `rkvd etcd --version`: print this text.
    Version(String),
}

#[derive(Debug, Subcommand)]
enum Subcommands {
    /// Print the settings that a node would use, and where each comes from
    ///
    /// Reads the flags, the environment variables and the file of a node, and starts nothing. The
    /// output is a valid configuration file.
    ///
    /// Exits with 0, or with 2 if a node would not start with these settings.
    #[command(disable_version_flag = true)]
    Config(Box<Flags>),
    /// Run a node with the flags, the ETCD_* variables or the configuration file of etcd
    ///
    /// For manifests and units that were written for etcd. A flag that rkv cannot honour is refused, unless ignoring it is
    /// harmless. Other settings of rkvd can be given as RKV_* variables.
    #[command(after_help = etcd_flags::help())]
    Etcd {
        /// Flags of etcd, such as --name=a --listen-client-urls=http://127.0.0.1:2379
        #[arg(
            value_name = "FLAG",
            trailing_var_arg = true,
            allow_hyphen_values = true
        )]
        flags: Vec<String>,
    },
    #[command(flatten)]
    Tool(Tool),
    /// Write the manual pages into a folder, for packages
    #[command(hide = true)]
    Man { folder: PathBuf },
}

/// The tools.
#[derive(Debug, Subcommand)]
pub(crate) enum Tool {
    /// Ask a node whether it is ready for requests
    ///
    /// Prints one line. Exits with 0 if the node is ready, and with 1 if it is not or does not
    /// answer in time.
    Health(Probe),
    /// Work with state machine modules, without a cluster
    #[command(subcommand, arg_required_else_help = true)]
    Fsm(FsmTool),
    /// Create a new cluster from a backup, or from a snapshot of etcd
    ///
    /// Checks all of FILE before it writes anything. The new cluster has one node and a new cluster
    /// id. After a backup of rkv, its log indexes, event ids and fencing tokens start far above those
    /// that the old cluster can have used since. Keys from etcd keep their revisions. Start the node
    /// with the same --data-dir, and with the same --id or a --name; other nodes join with new directories. If the command is
    /// interrupted, run it again.
    ///
    /// Exits with 0 if the cluster was created, otherwise with 2.
    Restore(RestoreOptions),
    /// Turn one surviving node into a new cluster, after a majority of the nodes was lost for good
    ///
    /// Prints what the node has and what may be lost. With --yes the node becomes the only member
    /// of a cluster with its state and a new cluster id, so that the old members cannot come back.
    /// New nodes join with new ids and empty directories. Log indexes, event ids and fencing tokens
    /// continue far above those that the old cluster can have used. If the command is interrupted,
    /// run it again.
    ///
    /// Exits with 0 if the node was recovered. Otherwise exits with 2, and nothing was changed.
    Recover(RecoverOptions),
    /// Create a new cluster from the data directories of a stopped cluster of any earlier release
    ///
    /// Needs the directories of a majority of the voters, and does not change them. Continues the most up-to-date log, so no
    /// acknowledged write is lost. The new cluster has one node, a new cluster id and the newest log version. Start that node
    /// with the same --data-dir, and with the same --id or a --name; other nodes join with new directories. If the command is
    /// interrupted, run it again.
    ///
    /// Exits with 0 if the cluster was created, otherwise with 2.
    Migrate(MigrateOptions),
    /// Skip a log entry that crashes every node
    ///
    /// The cluster skips such a command by itself if no client was told that it succeeded. If it
    /// did succeed before, for example on machines with more memory, you have to decide. Prints the
    /// entry, and with --yes marks it as failed. Stop all nodes first, and run the command on each
    /// of them.
    ///
    /// The log of a node and `fsm.crashed_at` in its /stats name the entry.
    ///
    /// Exits with 0 if the entry was skipped. Otherwise exits with 2, and nothing was changed.
    Skip(SkipOptions),
    /// Give the user root a new password
    ///
    /// Use this if you are locked out of a cluster but can access the data directory of a member. Prints a password,
    /// which is valid once the node has started and reached its cluster. All tokens of root are revoked.
    ///
    /// Exits with 0, or with 2 if the data directory cannot be used.
    ResetRoot(ResetRootOptions),
    /// Check a data directory or a backup for damage
    ///
    /// Reads the log, the snapshots, the maps, the modules and the identity of the node, checks that
    /// they belong together, and changes nothing.
    ///
    /// Exits with 0 if there is no damage, with 1 if there is, and with 2 if something could not be
    /// checked, for example because a node uses the directory.
    Verify(VerifyOptions),
    /// Print the pairs in the file of a stored machine, as of its last flush
    Dump(DumpOptions),
    /// Print the rows or pairs of a machine in a backup, as `rkv machine export` does
    Export(ExportOptions),
    /// Print the keys in a backup, for `rkv export`
    #[command(hide = true)]
    Keys(past::KeysOptions),
    /// Apply the log of an archive to its base, for `rkv archive`
    #[command(hide = true)]
    Replay(past::ReplayOptions),
}

/// The tools for modules.
#[derive(Debug, Subcommand)]
pub(crate) enum FsmTool {
    /// Check whether a module is valid and deterministic
    ///
    /// Checks the module as an upload would. Then runs the same commands one at a time, in random
    /// batches, with restarts from snapshots, and in other ways. All runs must have the same
    /// results and the same snapshot. Only code that the commands reach is tested, so use --entries
    /// to give commands of your own.
    ///
    /// Exits with 0 if no problem was found, with 1 if one was, and with 2 if the module could not
    /// be checked.
    Check {
        /// The module and the commands
        #[command(flatten)]
        options: check::Options,

        /// Log filter. `rkv::module=trace` shows what the module logs
        #[arg(long, value_name = "FILTER", default_value = "off", value_parser = telemetry::filter)]
        log: String,
    },
    /// Run files of calls and expected answers against a module, as `rkv module test` does
    ///
    /// Exits with 0 if all calls had the expected results, with 1 if one had not, and with 2 if a file could not be read.
    Test(check::calls::TestOptions),
    /// Write native code for the store and for a module, for hack/release/precompile.sh
    #[command(hide = true)]
    Precompile {
        /// The folder that gets a file for each section of the program
        folder: PathBuf,
        /// The module
        module: PathBuf,
    },
    /// Compile the module on standard input, for a node that has received it
    #[command(hide = true)]
    Compile {
        /// The node's folder of compiled modules
        cache: Option<PathBuf>,
    },
}

/// Why the command line could not be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UsageError {
    /// The arguments or environment variables are wrong, or ask for help.
    #[error(transparent)]
    CommandLine(#[from] clap::Error),
    /// The configuration file is wrong.
    #[error(transparent)]
    File(#[from] FileError),
    /// A flag of etcd cannot be honoured.
    #[error(transparent)]
    Etcd(#[from] EtcdFlagError),
}

impl Invocation {
    /// Reads the arguments and the environment of this process, and the configuration file if they
    /// name one.
    ///
    /// # Errors
    /// [`UsageError`], also if the arguments ask for help.
    pub(crate) fn read() -> Result<Self, UsageError> {
        let mut invocation = Self::read_from(env::args_os().collect())?;
        if let Self::Node(settings) | Self::Config(settings) = &mut invocation {
            let misspelt = spelling::misspelt_variables(&command(), &variables());
            settings.warnings.extend(misspelt);
        }
        Ok(invocation)
    }

    fn read_as_etcd(arguments: &[String]) -> Result<Self, UsageError> {
        let translation = match etcd_flags::translate(arguments, &variables())? {
            Request::Node(translation) => translation,
            Request::Version => return Ok(Self::Version(etcd_flags::version())),
            Request::Help => {
                return Self::read_from(["rkvd", "etcd", "--help"].map(OsString::from).into());
            }
        };
        let own = ["rkvd".to_owned()].into_iter().chain(translation.flags);
        let mut invocation = Self::read_from(own.map(OsString::from).collect())?;
        if let Self::Node(settings) = &mut invocation {
            settings.ignored = translation.ignored;
            settings.warnings.extend(translation.warnings);
        }
        Ok(invocation)
    }

    pub(super) fn read_from(arguments: Vec<OsString>) -> Result<Self, UsageError> {
        // Parsed twice: required flags may be in the file, which the first pass finds.
        let first_pass = command()
            .ignore_errors(true)
            .try_get_matches_from(&arguments);
        let path = first_pass.ok().and_then(|matches| config_path(&matches));
        let file = path.map(|path| ConfigFile::read(&path)).transpose()?;
        let command = match &file {
            Some(file) => file.apply(command()),
            None => command(),
        };
        let matches = command.try_get_matches_from(&arguments);
        let matches = matches.map_err(spelling::with_valid_numbers)?;
        let Some((_, tool_matches)) = matches.subcommand() else {
            let flags = Flags::from_arg_matches(&matches)?;
            return Ok(Self::Node(Box::new(Settings::new(flags, matches, file))));
        };
        Ok(match Subcommands::from_arg_matches(&matches)? {
            Subcommands::Config(flags) => {
                let settings = Settings::new(*flags, tool_matches.clone(), file);
                Self::Config(Box::new(settings))
            }
            Subcommands::Etcd { flags } => Self::read_as_etcd(&flags)?,
            Subcommands::Tool(tool) => Self::Tool(tool),
            Subcommands::Man { folder } => Self::Manual(folder),
        })
    }
}

/// Writes a manual page for each command.
///
/// # Errors
/// If the folder cannot be written.
pub(crate) fn write_manual(folder: &Path) -> io::Result<()> {
    clap_mangen::generate_to(command(), folder)
}

fn variables() -> Vec<(String, String)> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    let all = env::vars_os().map(|(name, value)| (text(name), text(value)));
    all.collect()
}

fn command() -> Command {
    // In this order, so that the description of the program is that of `Flags`.
    let command = Flags::augment_args(Subcommands::augment_subcommands(Command::new("rkvd")))
        .subcommand_required(false)
        .arg_required_else_help(false)
        // The tools must work with a node's environment variables set, and without a node's required flags.
        .subcommand_negates_reqs(true)
        .args_conflicts_with_subcommands(true);
    let command = with_config_flag(command).mut_subcommands(with_config_flag);
    // Compose files and Helm charts set unused variables to the empty string.
    without_empty_variables(command).mut_subcommands(without_empty_variables)
}

fn without_empty_variables(command: Command) -> Command {
    command.mut_args(|arg| {
        let Some(name) = arg.get_env().map(OsStr::to_owned) else {
            return arg;
        };
        if env::var_os(&name).is_none_or(|value| !value.is_empty()) {
            return arg;
        }
        // clap cannot remove a variable from a flag, only replace it. The new name shows in the
        // help why the variable is ignored.
        let mut unset = name;
        unset.push(" (empty)");
        arg.env(&unset)
    })
}

/// Adds `--config` to each command that shares settings with a node, which is each command with an environment
/// variable.
fn with_config_flag(command: Command) -> Command {
    if command.get_arguments().all(|arg| arg.get_env().is_none()) {
        return command;
    }
    command.arg(
        Arg::new(CONFIG)
            .long(CONFIG)
            .env("RKV_CONFIG")
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help("TOML file with settings, such as raft-addr = \"HOST:PORT\". Flags and variables override it"),
    )
}

fn config_path(matches: &ArgMatches) -> Option<PathBuf> {
    match matches.subcommand() {
        Some((_, tool)) => config_path(tool),
        // Fails for commands without this flag.
        None => matches.try_get_one(CONFIG).ok().flatten().cloned(),
    }
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;

    fn parse(arguments: &[&str]) -> Result<Invocation, ErrorKind> {
        let arguments = ["rkvd"].iter().chain(arguments).map(OsString::from);
        match Invocation::read_from(arguments.collect()) {
            Ok(invocation) => Ok(invocation),
            Err(UsageError::CommandLine(error)) => Err(error.kind()),
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn the_definition_of_the_command_line_is_valid() {
        command().debug_assert();
    }

    #[test]
    fn running_a_node_requires_an_id_but_fsm_check_does_not() {
        assert!(matches!(parse(&["--id", "1"]), Ok(Invocation::Node(_))));
        assert_eq!(parse(&[]).unwrap_err(), ErrorKind::MissingRequiredArgument);
        assert!(matches!(
            parse(&["fsm", "check", "my.wasm"]),
            Ok(Invocation::Tool(Tool::Fsm(_)))
        ));
    }

    #[test]
    fn a_health_check_needs_no_flags() {
        let Ok(Invocation::Tool(Tool::Health(probe))) = parse(&["health"]) else {
            panic!("a health check")
        };
        assert_eq!(probe.server_addr, "127.0.0.1:10002");
        assert!(!probe.live);
        assert!(parse(&["health", "--timeout-ms", "0"]).is_err());
        assert!(parse(&["--id", "1", "health"]).is_err());
    }

    #[test]
    fn fsm_check_refuses_node_flags() {
        for arguments in [
            ["--id", "1", "fsm", "check", "my.wasm"],
            ["fsm", "check", "my.wasm", "--id", "1"],
        ] {
            assert!(parse(&arguments).is_err(), "{arguments:?}");
        }
    }

    #[test]
    fn fsm_check_requires_a_file_and_limits_the_count_flag() {
        assert_eq!(
            parse(&["fsm", "check"]).unwrap_err(),
            ErrorKind::MissingRequiredArgument
        );
        let counted = |count| parse(&["fsm", "check", "my.wasm", "--count", count]);
        assert!(counted("0").is_ok());
        assert_eq!(counted("100001").unwrap_err(), ErrorKind::ValueValidation);
        let checked = parse(&["fsm", "check", "my.wasm", "--seed", "7"]);
        let Ok(Invocation::Tool(Tool::Fsm(FsmTool::Check { options, .. }))) = checked else {
            panic!("a check")
        };
        assert_eq!((options.seed, options.count), (7, 1000));
    }
}
