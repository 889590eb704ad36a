//! The rules that all flags of a node follow.

use std::any::TypeId;

use clap::{Arg, ArgAction};

/// Gives a flag its environment variable: `RKV_DATA_DIR` for `--data-dir`.
pub(super) fn with_variable(arg: Arg) -> Arg {
    let name = arg.get_long().unwrap_or_default().to_uppercase();
    arg.env(format!("RKV_{}", name.replace('-', "_")))
}

pub(super) trait ArgExt {
    /// Makes the flag a switch that is off by default. It also takes `=false`, to override a variable or the file.
    fn switch(self) -> Self;

    /// Whether the flag takes `true` or `false`, which TOML writes without quotes.
    fn is_switch(&self) -> bool;

    /// Whether the flag takes a number, which TOML writes without quotes.
    fn is_number(&self) -> bool;

    /// Whether the flag can be repeated. In the file it is an array.
    fn is_list(&self) -> bool;
}

impl ArgExt for Arg {
    fn switch(self) -> Self {
        self.value_name("BOOL")
            .action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_value("false")
            .default_missing_value("true")
    }

    fn is_switch(&self) -> bool {
        self.get_value_parser().type_id() == TypeId::of::<bool>()
    }

    fn is_number(&self) -> bool {
        let value = self.get_value_parser().type_id();
        value == TypeId::of::<u64>() || value == TypeId::of::<usize>()
    }

    fn is_list(&self) -> bool {
        matches!(self.get_action(), ArgAction::Append)
    }
}
