//! Arguments of `rkv rule`.

use std::path::PathBuf;

use clap::Subcommand;

use super::settings::{Assignment, SettingList, assignment};

#[derive(Debug, Subcommand)]
pub(crate) enum Rule {
    /// List the rules: name, prefix, module, settings, state, refusals, and the time and user of the last change
    Ls,
    /// Show a rule with its whole settings and its last refusal
    Show {
        /// The name of the rule
        name: String,
    },
    /// Add a rule, or replace the module and all settings of the rule with this name
    ///
    /// The ready rules are `quota` (settings `keys` and `bytes`), `write-once`, and `json-schema` (setting `schema`). The leader
    /// first runs the rule on some existing keys.
    Add {
        /// The name of the rule. Rules run in the order of their names
        name: String,
        /// A ready rule, a .ts or .js file, a folder to build, a component, or the id of an uploaded module
        module: PathBuf,
        /// The rule judges the keys that begin with this. '' is all keys
        #[arg(long)]
        prefix: String,
        /// A setting for the rule. NAME=@FILE reads the value from a file. Can be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
        set: Vec<Assignment>,
        /// Count and log instead of refusing
        #[arg(long)]
        warn: bool,
        #[command(flatten)]
        how: RuleFlags,
    },
    /// Change some settings of a rule, its module, or whether it only warns
    Set {
        /// The name of the rule
        name: String,
        #[command(flatten)]
        settings: SettingList,
        /// Another module, as for `rkv rule add`
        #[arg(long)]
        module: Option<PathBuf>,
        /// Count and log instead of refusing
        #[arg(long)]
        warn: bool,
        /// Refuse, instead of only warning
        #[arg(long, conflicts_with = "warn")]
        enforce: bool,
        #[command(flatten)]
        how: RuleFlags,
    },
    /// List the existing keys that a rule would refuse
    ///
    /// Changes nothing. Exits with 4 if there are such keys.
    Violations {
        /// The name of the rule
        name: String,
        /// List at most this many keys
        #[arg(long, value_name = "NUMBER", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: u32,
    },
    /// Return a rule to its previous version, or bring back a removed rule
    ///
    /// Repeating it changes nothing.
    Rollback {
        /// The name of the rule
        name: String,
    },
    /// Remove a rule
    Rm {
        /// The name of the rule
        name: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct RuleFlags {
    /// A text that stays with this version, such as a commit
    #[arg(long, value_name = "TEXT")]
    pub(crate) message: Option<String>,
    /// Do not run the rule on existing keys first
    #[arg(long)]
    pub(crate) untried: bool,
}
