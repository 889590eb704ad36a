//! Arguments of `rkv machine failures` and `rkv machine replay`.
//!
//! The structs have no doc comments, because clap would show those instead of the description of the command.

use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct Failures {
    /// Only the records of this node [default: all nodes]
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Replay {
    /// Run the call with this module instead: a .ts or .js file, a folder to build, a component or a core module. It is not uploaded
    pub(crate) source: Option<PathBuf>,
    /// The log index of a command
    #[arg(long, value_name = "NUMBER", required_unless_present = "query", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) index: Option<u64>,
    /// The number of a failed query, from `rkv machine failures`
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["index", "from"])]
    pub(crate) query: Option<u64>,
    /// The rule that SOURCE replaces, if the store has several
    #[arg(long, value_name = "NAME", requires = "source")]
    pub(crate) rule: Option<String>,
    /// The node that runs the replay [default: any node that has the record]
    #[arg(long, value_name = "ID", conflicts_with = "from")]
    pub(crate) node: Option<u64>,
    /// Take the command from an archive: a folder, or s3://BUCKET/PREFIX. Needs rkvd on this machine
    #[arg(long, value_name = "PLACE")]
    pub(crate) from: Option<String>,
}
