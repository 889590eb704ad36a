//! The configuration file: flags of a node as TOML, such as `raft-addr = "127.0.0.1:10001"`.
//!
//! The definitions of the flags decide which settings and which values are valid, so no setting is
//! listed twice. The `figment` crate would not do here: it does not know the line that a value
//! comes from.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::{Arg, Command, CommandFactory, Id};
use toml::{Spanned, Value};

use super::Flags;
use super::arg::ArgExt;

/// Limit on the size of the file.
const MAX_BYTES: u64 = 1 << 20;

/// A valid configuration file.
#[derive(Debug)]
pub(super) struct ConfigFile {
    path: PathBuf,
    /// By the long names of the flags.
    settings: BTreeMap<String, FileSetting>,
}

#[derive(Debug)]
struct FileSetting {
    /// The first line is 1.
    line: usize,
    /// The values as they would be on the command line. A list can have none or several.
    values: Vec<String>,
}

/// Why a configuration file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    /// The file cannot be read.
    #[error("cannot read the configuration file {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// A line is wrong.
    #[error("{}:{line}: {reason}", path.display())]
    Line {
        path: PathBuf,
        /// The first line is 1.
        line: usize,
        /// What is wrong with the line.
        reason: String,
    },
}

impl ConfigFile {
    pub(super) fn read(path: &Path) -> Result<Self, FileError> {
        let text = read_text(path).map_err(|source| FileError::Read {
            path: path.to_owned(),
            source,
        })?;
        let settings = parse(&text).map_err(|(line, reason)| FileError::Line {
            path: path.to_owned(),
            line,
            reason,
        })?;
        Ok(Self {
            path: path.to_owned(),
            settings,
        })
    }

    /// Makes the values of the file the defaults of a command and its subcommands. Flags and
    /// environment variables take precedence over defaults.
    pub(super) fn apply(&self, command: Command) -> Command {
        // clap does not count a default as present.
        let has_name = self.settings.contains_key("name");
        command
            .mut_args(|arg| match self.setting(&arg) {
                Some(setting) => optional(arg).default_values(&setting.values),
                None if has_name && arg.get_id() == "id" => optional(arg),
                None => arg,
            })
            .mut_subcommands(|tool| self.apply(tool))
    }

    /// The file name and line of a flag's setting, if the file has that setting.
    pub(super) fn position(&self, arg: &Arg) -> Option<String> {
        let line = self.setting(arg)?.line;
        // Quoted, because a path can contain a line break.
        Some(format!("file {:?}, line {line}", self.path))
    }

    fn setting(&self, arg: &Arg) -> Option<&FileSetting> {
        self.settings.get(arg.get_long()?)
    }
}

fn optional(arg: Arg) -> Arg {
    arg.required(false)
        .required_unless_present(Resettable::<Id>::Reset)
}

pub(super) fn read_text(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?
        .take(MAX_BYTES + 1)
        .read_to_string(&mut text)?;
    if text.len() as u64 > MAX_BYTES {
        let reason = format!("it is larger than {MAX_BYTES} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(text)
}

/// The settings of a file, or the first line that is wrong and the reason.
fn parse(text: &str) -> Result<BTreeMap<String, FileSetting>, (usize, String)> {
    let line_of = |at: usize| 1 + text.bytes().take(at).filter(|&byte| byte == b'\n').count();
    let table: BTreeMap<Spanned<String>, Value> = toml::from_str(text).map_err(|error| {
        let line = error.span().map_or(1, |span| line_of(span.start));
        let reason = error.message().replace('\n', "; ");
        (line, format!("this is not TOML: {reason}"))
    })?;
    let mut settings: Vec<_> = table.into_iter().collect();
    settings.sort_by_key(|(key, _)| key.span().start);
    let settings = settings.into_iter().map(|(key, value)| {
        let line = line_of(key.span().start);
        let key = key.into_inner();
        let values = flag_values(&key, value).map_err(|reason| (line, reason))?;
        Ok((key, FileSetting { line, values }))
    });
    settings.collect()
}

/// The values of a setting as they would be on the command line, if the flag accepts them.
fn flag_values(key: &str, value: Value) -> Result<Vec<String>, String> {
    let node = Flags::command();
    let Some(arg) = node.get_arguments().find(|arg| arg.get_long() == Some(key)) else {
        let key = key.escape_debug();
        return Err(format!(
            "there is no setting '{key}': `rkvd --help` lists them, with two dashes in front"
        ));
    };
    let (is_list, is_number, is_switch) = (arg.is_list(), arg.is_number(), arg.is_switch());
    let values = match value {
        Value::Array(values) if is_list => values,
        value if is_list => return Err(wrong_type(key, "an array of strings", &value)),
        value => vec![value],
    };
    let texts = values.into_iter().map(|value| match value {
        Value::Integer(number) if is_number && number < 0 => Err(format!("{key} is below 0")),
        Value::Integer(number) if is_number => Ok(number.to_string()),
        Value::Boolean(value) if is_switch => Ok(value.to_string()),
        other if is_switch => Err(wrong_type(key, "true or false", &other)),
        Value::String(text) if !is_number => Ok(text),
        other if is_number => Err(wrong_type(key, "an integer", &other)),
        other => Err(wrong_type(key, "a string", &other)),
    });
    let texts = texts.collect::<Result<Vec<String>, String>>()?;
    let arguments = texts.iter().map(|text| format!("--{key}={text}"));
    // Without the environment, so that an error is about this value.
    node.mut_args(|arg| optional(arg).env(None::<&str>))
        .try_get_matches_from(["rkvd".to_owned()].into_iter().chain(arguments))
        .map_err(|error| summary(&error))?;
    Ok(texts)
}

fn wrong_type(key: &str, wanted: &str, found: &Value) -> String {
    format!(
        "{key} takes {wanted}, and this has type {}",
        found.type_str()
    )
}

/// clap's message on one line, without the hint to `--help`.
fn summary(error: &clap::Error) -> String {
    let text = error.render().to_string();
    let lines = text.lines().take_while(|line| !line.is_empty());
    let line = lines.map(str::trim).collect::<Vec<_>>().join(" ");
    line.trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[track_caller]
    fn refused(text: &str, words: &[&str]) {
        let (line, reason) = parse(text).unwrap_err();
        let error = format!("{line}: {reason}");
        assert!(!error.contains('\n'), "{error}");
        for word in words {
            assert!(error.contains(word), "no '{word}' in: {error}");
        }
    }

    #[test]
    fn toml_values_are_converted_to_flag_values_with_their_line_numbers() {
        let text = "# a comment\nid = 0x10\n\njoin = ['a:1', \"b:2\"]\nlog-format = 'json'\n";
        let settings = parse(text).unwrap();
        assert_eq!(settings.len(), 3);
        for (key, line, values) in [
            ("id", 2, "16"),
            ("join", 4, "a:1|b:2"),
            ("log-format", 5, "json"),
        ] {
            let found = &settings[key];
            assert_eq!((found.line, &*found.values.join("|")), (line, values));
        }
        assert!(parse("join = []").unwrap()["join"].values.is_empty());
        assert!(parse("").unwrap().is_empty());
    }

    #[test]
    fn an_unknown_setting_is_refused_with_its_line() {
        refused("id = 1\nport = 7", &["2:", "'port'", "rkvd --help"]);
        refused("[rkvd]\nid = 1", &["1:", "'rkvd'"]);
        refused("'id' = 1\n\"a\\nb\" = 1", &["2:", r"'a\nb'"]);
        refused("zone = 1\narea = 2", &["1:", "'zone'"]);
        for key in ["config", "help", "version"] {
            refused(&format!("{key} = 'x'"), &["no setting", key]);
        }
    }

    #[test]
    fn a_value_of_the_wrong_type_is_refused_with_the_expected_type() {
        refused("id = '1'", &["id takes an integer", "string"]);
        refused("heartbeat-ms = 1.5", &["heartbeat-ms", "float"]);
        refused("raft-addr = 10001", &["a string", "integer"]);
        refused("raft-addr = ['a:1']", &["a string", "array"]);
        refused("join = 'a:1'", &["an array of strings", "string"]);
        refused("join = ['a:1', 2]", &["a string", "integer"]);
        refused("id.x = 1", &["id takes an integer", "table"]);
    }

    #[test]
    fn a_value_that_the_flag_refuses_is_refused_for_the_same_reason() {
        refused("\nid = -1", &["2: id is below 0"]);
        refused("log-format = 'xml'", &["xml", "auto, human, json"]);
        refused("log = 'rkv=loud'", &["rkv=loud"]);
        refused("data-dir = ''", &["data-dir"]);
    }

    #[test]
    fn a_line_that_is_not_toml_is_refused() {
        refused("id = 1\nraft-addr = ", &["2:", "not TOML"]);
        refused("id = 1\nid = 2", &["2:", "duplicate key"]);
        refused("\u{0}", &["1:", "not TOML"]);
    }

    #[test]
    fn the_error_names_a_file_that_cannot_be_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rkvd.toml");
        let refused = || {
            let text = ConfigFile::read(&path).unwrap_err().to_string();
            assert!(text.contains("rkvd.toml") && !text.contains('\n'), "{text}");
            text
        };
        assert!(refused().contains("No such file"));
        fs::write(&path, vec![b'\n'; (1 << 20) + 1]).unwrap();
        assert!(refused().contains("larger than 1048576"));
        fs::write(&path, vec![b'\n'; 1 << 20]).unwrap();
        assert!(ConfigFile::read(&path).is_ok());
        fs::write(&path, b"log = '\xff'").unwrap();
        assert!(refused().to_lowercase().contains("utf-8"));
        fs::remove_file(&path).unwrap();
        fs::create_dir(&path).unwrap();
        assert!(refused().contains("directory"));
    }
}
