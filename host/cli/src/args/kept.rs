//! Arguments of `rkv kept`.

use clap::Subcommand;

use super::data::Format;

#[derive(Debug, Subcommand)]
pub(crate) enum Kept {
    /// List the kept states, oldest first: id, machine, the kind of switch, module, size and end
    Ls {
        /// Only the states of this machine, which may have been removed
        machine: Option<String>,
    },
    /// Print the keys of a kept state as `rkv export` does, or its rows as `rkv machine export` does
    ///
    /// Needs the role root.
    Export(KeptExport),
    /// Return a machine to a kept state and its module, also a machine that was removed
    ///
    /// The current state is kept in its turn. Repeating it changes nothing.
    Restore {
        /// The id of the state, or the name of a machine for its newest state
        state: String,
        /// Discard the current state if it cannot be kept
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Delete a kept state for good
    Rm {
        /// The id of the state, or the name of a machine for its newest state
        state: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct KeptExport {
    /// The id of the state, or the name of a machine for its newest state
    pub(crate) state: String,
    /// Of a store, only keys with this prefix
    #[arg(conflicts_with = "table")]
    pub(crate) prefix: Option<String>,
    /// Of a service, only this table
    #[arg(long, value_name = "NAME", required_if_eq("format", "csv"))]
    pub(crate) table: Option<String>,
    /// The format of rows
    #[arg(long, default_value = "ndjson")]
    pub(crate) format: Format,
}
