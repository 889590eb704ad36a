//! Generates `docs/reference/flags.md` from the `--help` of `rkv` and `rkvd`.

use super::*;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/flags.md");

const INTRODUCTION: &str = "\
# Commands and flags

Every command, flag, environment variable and default of [`rkv`](#rkv), the command line, and [`rkvd`](#rkvd), the node.
The flags listed under `rkv` itself work with all its commands.

This page is generated from the programs' `--help`. Do not edit it: change the help texts, and run
`RKV_UPDATE_DOCS=1 cargo test --workspace the_flag_reference`.
";

/// The parts of one command's `--help`.
#[derive(Default)]
struct Help {
    about: Vec<String>,
    usage: Vec<String>,
    commands: Vec<String>,
    /// Each argument or flag with its description.
    arguments: Vec<(String, String)>,
    examples: Vec<String>,
}

impl Help {
    fn of(call: &[&str]) -> Self {
        let mut program = Command::new(rkvd().with_file_name(call[0]));
        // The help shows the values of environment variables.
        let output = program.args(&call[1..]).arg("--help").env_clear().output();
        let (text, _) = texts(output.expect("it runs"), 0);
        let (about, rest) = text.split_once("Usage:").expect("a usage line");
        let mut help = Self {
            about: about.trim().split("\n\n").map(prose).collect(),
            ..Self::default()
        };
        let mut heading = "Usage:";
        for line in rest.lines().filter(|line| !line.trim().is_empty()) {
            let text = line.trim();
            let (name, description) = text.split_once("  ").unwrap_or((text, ""));
            let indent = line.len() - line.trim_start().len();
            match heading {
                _ if indent == 0 => heading = line,
                "Usage:" => help.usage.push(text.to_owned()),
                "Examples:" => help.examples.push(text.to_owned()),
                "Commands:" if indent == 2 && name != "help" => help.commands.push(name.to_owned()),
                "Commands:" => {}
                // A flag without a short form is indented by 6, and a description on its own line by at least 10.
                _ if indent <= 6 => help
                    .arguments
                    .push((name.to_owned(), description.trim().to_owned())),
                _ => {
                    let (_, description) = help.arguments.last_mut().expect("an argument");
                    *description += if text.starts_with("- ") { "\n" } else { " " };
                    *description += text;
                }
            }
        }
        help
    }
}

/// Escapes the characters outside of backticks that Markdown would interpret.
fn prose(text: &str) -> String {
    let escape = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "&lt;").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    let parts: Vec<String> = text.trim().split('`').enumerate().map(escape).collect();
    parts.join("`").replace('|', "\\|").replace('\n', "<br>")
}

/// Removes a note such as `[default: 5]` from a description, and returns its value.
fn take_note(description: &mut String, label: &str) -> String {
    let Some((before, rest)) = description.split_once(&format!(" [{label}: ")) else {
        return String::new();
    };
    let (value, after) = rest.split_once(']').expect("a closing bracket");
    let value = value.to_owned();
    *description = format!("{before}{after}");
    value
}

fn table(arguments: &[(String, String)]) -> String {
    let has_variables = arguments.iter().any(|(_, text)| text.contains("[env: "));
    let mut table = if has_variables {
        "| argument | variable | default | description |\n| --- | --- | --- | --- |\n"
    } else {
        "| argument | default | description |\n| --- | --- | --- |\n"
    }
    .to_owned();
    for (name, description) in arguments {
        let mut description = description.clone();
        let variable = take_note(&mut description, "env");
        let default = take_note(&mut description, "default");
        let mut cells = vec![format!("`{name}`")];
        if has_variables {
            let variable = variable.strip_suffix('=').map(|name| format!("`{name}`"));
            cells.push(variable.unwrap_or_default());
        }
        cells.extend([prose(default.trim_matches('"')), prose(&description)]);
        table += &format!("| {} |\n", cells.join(" | "));
    }
    table
}

/// Appends the section of a command, and those of its subcommands. `of_program` has the flags of `rkv` or `rkvd` itself.
fn append(page: &mut String, call: &[&str], of_program: &[(String, String)]) {
    let mut help = Help::of(call);
    let level = "#".repeat(call.len() + 1);
    *page += &format!(
        "\n{level} {}\n\n{}\n",
        call.join(" "),
        help.about.join("\n\n")
    );
    *page += &format!("\n```text\n{}\n```\n", help.usage.join("\n"));
    // All commands of `rkv` inherit its flags, and `rkvd config` has those of a node.
    let inherits = call.len() > 1 && (call[0] == "rkv" || call[1] == "config");
    help.arguments.retain(|(name, _)| {
        let is_inherited = inherits && of_program.iter().any(|(known, _)| known == name);
        !is_inherited && !name.ends_with("--help")
    });
    if !help.arguments.is_empty() {
        *page += &format!("\n{}", table(&help.arguments));
    }
    if help.commands.is_empty() && !help.examples.is_empty() {
        *page += &format!("\n```sh\n{}\n```\n", help.examples.join("\n"));
    }
    for command in &help.commands {
        append(page, &[call, &[command.as_str()]].concat(), of_program);
    }
}

#[test]
fn the_flag_reference_is_up_to_date() {
    let mut page = INTRODUCTION.to_owned();
    for program in ["rkv", "rkvd"] {
        append(&mut page, &[program], &Help::of(&[program]).arguments);
    }
    // Guards against a change in clap's layout that this parser misreads.
    for expected in ["#### rkv machine ship\n", "| `RKV_HEARTBEAT_MS` | 100 |"] {
        assert!(page.contains(expected), "{expected}\n{page}");
    }
    if env::var_os("RKV_UPDATE_DOCS").is_some() {
        fs::write(PAGE, &page).expect("writes");
    }
    assert!(
        fs::read_to_string(PAGE).is_ok_and(|stored| stored == page),
        "docs/reference/flags.md is stale: run this test with RKV_UPDATE_DOCS=1"
    );
}
