//! Advice for misspelt names and values.

use std::error::Error;
use std::num::ParseIntError;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

/// Names beyond this length are not compared, which takes quadratic time.
const MAX_NAME_BYTES: usize = 100;

/// The known name that differs from `name` by no more than a typing error.
pub(super) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > MAX_NAME_BYTES {
        return None;
    }
    let distances = known.map(|known| (strsim::osa_distance(name, known), known));
    let (distance, found) = distances.min()?;
    (distance <= (name.len() / 4).min(2)).then_some(found)
}

/// A warning for each `RKV_*` variable that is almost one of `command`. The others may be meant for other programs.
pub(super) fn misspelt_variables(command: &Command, variables: &[(String, String)]) -> Vec<String> {
    let known = || {
        let names = command.get_arguments().filter_map(|arg| arg.get_env());
        names.filter_map(|name| name.to_str()?.strip_prefix("RKV_"))
    };
    let set = variables.iter().filter(|(_, value)| !value.is_empty());
    let warnings = set.filter_map(|(variable, _)| {
        let name = variable.strip_prefix("RKV_")?;
        let meant = nearest(name, known()).filter(|meant| *meant != name)?;
        let variable = variable.escape_debug();
        Some(format!(
            "{variable} is ignored: there is no such setting. Did you mean RKV_{meant}?"
        ))
    });
    warnings.collect()
}

/// Adds the valid values to an error about a number, for which clap only says "invalid digit".
pub(super) fn with_valid_numbers(mut error: clap::Error) -> clap::Error {
    if error
        .source()
        .is_some_and(|source| source.is::<ParseIntError>())
    {
        let tip = "use a whole number from 0, without a unit or separators, such as 1048576";
        let tips = ContextValue::StyledStrs(vec![tip.into()]);
        error.insert(ContextKind::Suggested, tips);
    }
    error
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;
    use std::ffi::OsString;
    use std::path::PathBuf;

    use clap::CommandFactory;

    use super::*;
    use crate::cli::arg::ArgExt;
    use crate::cli::{Flags, Invocation};

    /// Flags for which almost any text is a valid value.
    const FREE_TEXT: [&str; 2] = ["join-allowed-cn", "join-allowed-hostname"];

    /// The error or the warnings for a node with this flag.
    fn message(flag: &str) -> String {
        let id = if flag.starts_with("--id=") {
            "--no-console=false"
        } else {
            "--id=1"
        };
        match Invocation::read_from(["rkvd", id, flag].map(OsString::from).into()) {
            Ok(Invocation::Node(settings)) => match settings.config() {
                Ok(_) => settings.warnings.join("\n"),
                Err(error) => error.to_string(),
            },
            Ok(other) => panic!("{other:?}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn an_invalid_flag_value_reports_the_flag_and_its_valid_values() {
        for arg in Flags::command().get_arguments() {
            let name = arg.get_long().unwrap();
            let is_path = arg.get_value_parser().type_id() == TypeId::of::<PathBuf>();
            if is_path || FREE_TEXT.contains(&name) {
                continue;
            }
            let message = message(&format!("--{name}=8 bananas"));
            assert!(message.contains(&format!("--{name}")), "{name}: {message}");
            let mut valid: Vec<String> = Vec::new();
            let listed = arg.get_possible_values();
            valid.extend(listed.iter().map(|value| value.get_name().to_owned()));
            if arg.is_switch() {
                valid.push("false".to_owned());
            }
            if arg.is_number() {
                valid.push("number".to_owned());
            }
            for word in valid {
                assert!(message.contains(&word), "{name} lacks {word}: {message}");
            }
        }
    }

    #[test]
    fn only_a_likely_misspelt_environment_variable_gets_a_warning() {
        let names = ["RKV_TLS_CRET", "RKV_TLS_CERT", "RKV_ENDPOINTS", "RKV_PORT"];
        let variables = names.map(|name| (name.to_owned(), "x".to_owned()));
        let warnings = misspelt_variables(&Flags::command(), &variables);
        let [warning] = &warnings[..] else {
            panic!("{warnings:?}")
        };
        assert!(warning.starts_with("RKV_TLS_CRET") && warning.ends_with("RKV_TLS_CERT?"));
    }
}
