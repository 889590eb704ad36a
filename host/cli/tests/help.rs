//! The program itself. Without an integration test, `cargo test` would not build it for the black-box tests.

use std::process::Command;

fn help(command: &[&str]) -> String {
    let mut rkv = Command::new(env!("CARGO_BIN_EXE_rkv"));
    let output = rkv
        .args(command)
        .arg("--help")
        .env("NO_COLOR", "1")
        .output();
    String::from_utf8_lossy(&output.expect("it starts").stdout).into_owned()
}

#[test]
fn the_help_names_the_commands() {
    let help = help(&[]);
    for command in ["get", "watch", "lock", "machine", "module", "completion"] {
        assert!(help.contains(command), "{help}");
    }
}

#[test]
fn completion_scripts_have_the_subcommands() {
    for shell in ["bash", "zsh", "fish"] {
        let mut rkv = Command::new(env!("CARGO_BIN_EXE_rkv"));
        let script = rkv.args(["completion", shell]).output().expect("it starts");
        let script = String::from_utf8_lossy(&script.stdout);
        assert!(script.contains("drop-previous"), "{shell}");
    }
}

#[test]
fn the_flags_of_the_connection_have_their_own_heading() {
    let help = help(&["put"]);
    let (own, rest) = help.split_once("\nConnection:\n").expect(&help);
    assert!(
        own.contains("--ttl") && own.contains("--output") && !own.contains("--cacert"),
        "{help}"
    );
    assert!(
        rest.contains("--cacert") && rest.contains("\nExamples:\n  rkv put "),
        "{help}"
    );
}
