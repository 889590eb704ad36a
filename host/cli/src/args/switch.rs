//! Arguments of the commands that switch a module.
//!
//! The structs have no doc comments, because clap would show those instead of the description of the command.

use std::path::PathBuf;
use std::time::Duration;

use rkv_client::machine::Start;
use rkv_client::machines::Limits;
use rkv_client::switch::{Extras, Options};

use super::settings::{SettingFlags, SettingList};

#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    /// A .ts or .js file, a folder to build, a component, a core module, or the id of an uploaded module. `-` is standard input
    pub(crate) module: PathBuf,
    #[command(flatten)]
    pub(crate) setup: Setup,
    #[command(flatten)]
    pub(crate) check: LocalCheck,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Ship {
    /// A .ts or .js file, a folder to build, a component or a core module. `-` is standard input
    pub(crate) source: PathBuf,
    /// Watch the new version for this long, such as 5m, and switch back if it throws or traps more than the old one did
    #[arg(long, value_name = "DURATION", value_parser = super::duration, conflicts_with_all = ["reset", "from_snapshot"])]
    pub(crate) guard: Option<Duration>,
    #[command(flatten)]
    pub(crate) how: Replace,
    #[command(flatten)]
    pub(crate) check: LocalCheck,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LocalCheck {
    /// Options for `rkvd fsm check`, such as --entries FILE. The check then runs here instead of on the leader, and needs rkvd
    #[arg(
        value_name = "CHECK_OPTIONS",
        last = true,
        conflicts_with = "unchecked"
    )]
    pub(crate) options: Vec<String>,
}

impl LocalCheck {
    pub(crate) fn is_wanted(&self) -> bool {
        !self.options.is_empty()
    }

    pub(crate) fn add_to(&self, options: Options) -> Options {
        if self.is_wanted() {
            options.unchecked(true)
        } else {
            options
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct DryRun {
    /// The id of the module, or at least its first 6 digits
    #[arg(value_name = "ID")]
    pub(crate) module: String,
    /// Replay this many recent commands, and compare the results [default: chosen by the node]
    #[arg(long, value_name = "NUMBER")]
    commands: Option<u64>,
    /// Skip the check of `rkv module check`
    #[arg(long)]
    unchecked: bool,
    #[command(flatten)]
    limits: LimitFlags,
    #[command(flatten)]
    pub(crate) settings: SettingFlags,
}

impl DryRun {
    pub(crate) fn options(&self) -> Options {
        self.limits
            .options()
            .commands(self.commands)
            .unchecked(self.unchecked)
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Activate {
    /// The id of the module, or at least its first 6 digits
    #[arg(value_name = "ID")]
    pub(crate) module: String,
    #[command(flatten)]
    pub(crate) how: Replace,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Configure {
    #[command(flatten)]
    pub(crate) settings: SettingList,
    #[command(flatten)]
    pub(crate) consent: Consent,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Rollback {
    /// Also return to the rollback state, which lacks all writes since the activation. The current state is kept
    #[arg(long)]
    pub(crate) previous: bool,
    /// Discard the current state if it cannot be kept
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) consent: Consent,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Replace {
    /// Start with an empty state. The current state is kept
    #[arg(long)]
    reset: bool,
    /// Rebuild the state from the last snapshot and the commands after it. Use this if the active module is broken or
    /// out of memory
    #[arg(long, conflicts_with = "reset")]
    from_snapshot: bool,
    /// Replay this many recent commands in the dry run, and compare the results [default: chosen by the node]
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["reset", "from_snapshot", "untried"])]
    commands: Option<u64>,
    /// Stop at any difference in the dry run, and if it has replayed nothing or ended early. --yes does not override this
    #[arg(long, conflicts_with_all = ["reset", "from_snapshot", "untried"])]
    pub(crate) strict: bool,
    #[command(flatten)]
    pub(crate) setup: Setup,
}

impl Replace {
    pub(crate) fn start(&self) -> Start {
        match (self.reset, self.from_snapshot) {
            (true, _) => Start::Empty,
            (false, true) => Start::Snapshot,
            (false, false) => Start::State,
        }
    }

    pub(crate) fn has_dry_run(&self) -> bool {
        self.start() == Start::State && !self.setup.consent.untried
    }

    pub(crate) fn options(&self) -> Options {
        let options = self
            .setup
            .options()
            .start(self.start())
            .commands(self.commands)
            .strict(self.strict);
        // A leader of 0.4.0 does the dry run only on request.
        if self.has_dry_run() {
            options.check(true)
        } else {
            options
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Setup {
    #[command(flatten)]
    limits: LimitFlags,
    #[command(flatten)]
    settings: SettingFlags,
    /// Skip the check of `rkv module check`, but not the dry run
    #[arg(long)]
    unchecked: bool,
    #[command(flatten)]
    pub(crate) consent: Consent,
}

impl Setup {
    pub(crate) fn extras(&self) -> anyhow::Result<Extras> {
        self.settings.extras(self.consent.message.as_ref())
    }

    pub(crate) fn options(&self) -> Options {
        self.consent
            .add_to(self.limits.options().unchecked(self.unchecked))
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Consent {
    /// Switch without the leader's check and dry run
    #[arg(long)]
    untried: bool,
    /// Do not ask, and accept the findings that need confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// A text for the history of the machine, such as a commit
    #[arg(long, value_name = "TEXT")]
    pub(crate) message: Option<String>,
}

impl Consent {
    pub(crate) fn add_to(&self, options: Options) -> Options {
        let options = options.confirm(self.yes);
        if self.untried {
            options.check(false)
        } else {
            options
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct LimitFlags {
    /// Memory limit of the module, in MiB [default: unchanged; for a new machine, an eighth of what the smallest node
    /// can provide]
    #[arg(long, value_name = "NUMBER")]
    memory_mb: Option<u64>,
    /// Size limit of a stored machine, in MiB [default: unchanged; for a new machine, a share of the smallest disk]
    #[arg(long, value_name = "NUMBER")]
    quota_mb: Option<u64>,
    /// Limit on the instructions that one command may run
    #[arg(long, value_name = "NUMBER")]
    fuel: Option<u64>,
    /// Accept a memory limit that a node cannot provide. When replacing a module, also discard a state that cannot be
    /// kept
    #[arg(long)]
    force: bool,
}

impl LimitFlags {
    pub(crate) fn options(&self) -> Options {
        let limits = Limits {
            memory_mb: self.memory_mb,
            fuel: self.fuel,
        };
        let options = Options::default().limits(limits);
        options.quota_mb(self.quota_mb).force(self.force)
    }
}
