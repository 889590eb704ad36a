//! Arguments of `rkv fsm`, the hidden predecessor of `rkv machine` and `rkv module`. Scripts rely on this syntax.

use std::path::PathBuf;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::machine::{Activate, DryRun, Events, Logs, Rollback, Ship};
use super::module::SharedModule;

#[derive(Debug, Subcommand)]
pub(crate) enum Fsm {
    #[command(flatten)]
    Module(SharedModule),
    /// Same as `rkv machine dry-run`
    DryRun(WithMachine<DryRun>),
    /// Same as `rkv machine activate`
    Activate(WithMachine<Activate>),
    /// Same as `rkv machine rollback`
    Rollback(WithMachine<Rollback>),
    /// Same as `rkv machine ship`
    ///
    /// Without --machine, a service is shipped to the machine named after its module, and any other module to `main`.
    Ship(WithMachine<Ship>),
    /// Same as `rkv machine logs`
    Log(WithMachine<Logs>),
    /// Same as `rkv machine call --raw`
    Call(WithMachine<RawMessage>),
    /// Same as `rkv machine query --raw`
    Query(WithMachine<RawMessage>),
    /// Same as `rkv machine events`
    Events(WithMachine<Events>),
}

#[derive(Debug, clap::Args)]
pub(crate) struct WithMachine<T: clap::Args> {
    #[command(flatten)]
    pub(crate) args: T,
    /// The name of the machine [default: RKV_MACHINE, else main]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) machine: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RawMessage {
    /// The message, in the module's own encoding
    #[arg(required_unless_present = "file")]
    pub(crate) message: Option<String>,
    /// Read the message from a file. `-` is standard input
    #[arg(short, long, conflicts_with = "message")]
    pub(crate) file: Option<PathBuf>,
}
