//! The examples in the help.

use clap::Command;

/// One shell command per line. The help of a command shows the lines that call that command.
const EXAMPLES: &str = include_str!("examples.txt");

const FIRST_STEPS: &str = "Examples:
  rkv put config/log info
  rkv get config/log
  rkv status
  rkv machine ls
  rkv help put";

pub(super) fn with_examples(program: Command) -> Command {
    let program = program.mut_subcommands(|command| add(command, "rkv"));
    program.after_help(FIRST_STEPS)
}

fn add(command: Command, parent: &str) -> Command {
    let call = format!("{parent} {}", command.get_name());
    let calls_it = |line: &&str| format!("{line} ").contains(&format!("{call} "));
    let lines: Vec<&str> = EXAMPLES.lines().filter(calls_it).collect();
    command
        .after_help(format!("Examples:\n  {}", lines.join("\n  ")))
        .mut_subcommands(|command| add(command, &call))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Args;

    /// The command and all its subcommands, each with its full name such as `rkv node ls`.
    fn all(command: &Command, call: String) -> Vec<(String, &Command)> {
        let below = command.get_subcommands();
        let below = below
            .flat_map(|subcommand| all(subcommand, format!("{call} {}", subcommand.get_name())));
        let mut all: Vec<_> = below.collect();
        all.push((call, command));
        all
    }

    #[test]
    fn every_command_has_an_example() {
        for (call, command) in all(&Args::definition(), "rkv".to_owned()) {
            let examples = command.get_after_help().expect(&call).to_string();
            assert!(examples.contains(&call), "{call}");
        }
    }

    #[test]
    fn every_help_example_parses() {
        for line in EXAMPLES.lines().chain(FIRST_STEPS.lines().skip(1)) {
            let words = shlex::split(line).expect(line);
            let parts = words.split(|word| ["|", "<", ">"].contains(&word.as_str()));
            let calls: Vec<_> = parts.filter(|words| words[0] == "rkv").collect();
            assert!(!calls.is_empty(), "{line}");
            for call in calls {
                if let Err(error) = Args::of(call) {
                    assert_eq!(error.exit_code(), 0, "{line}: {error}");
                }
            }
        }
    }

    #[test]
    fn every_argument_is_described() {
        let (program, mut bare) = (Args::definition(), Vec::new());
        for (call, command) in all(&program, "rkv".to_owned()) {
            let arguments = command
                .get_arguments()
                .filter(|argument| argument.get_help().is_none());
            bare.extend(arguments.map(|argument| format!("{call}: {}", argument.get_id())));
        }
        assert!(bare.is_empty(), "{bare:#?}");
    }
}
