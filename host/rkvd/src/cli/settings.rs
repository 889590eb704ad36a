//! The settings of a node, and where each comes from.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, CommandFactory};
use toml::Value;

use super::Flags;
use super::arg::ArgExt;
use super::config_file::ConfigFile;
use crate::telemetry::LogFormat;
use rkv_types::config::{Config, ConfigError};

/// The settings of a node.
#[derive(Debug)]
pub(crate) struct Settings {
    flags: Flags,
    /// The parsed arguments from which `flags` was built.
    matches: ArgMatches,
    file: Option<ConfigFile>,
    /// The flags of `rkvd etcd` that have no effect.
    pub(crate) ignored: Vec<String>,
    /// A sentence for each setting that is not understood, or that has another effect than in etcd.
    pub(crate) warnings: Vec<String>,
}

/// Why a node cannot use its settings.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    /// The settings are invalid, or contradict each other.
    #[error("{error}{origins}")]
    Invalid {
        /// The error, which names the flags.
        error: ConfigError,
        /// Where the values come from, if not from the command line.
        origins: String,
    },
    /// A path cannot be written to a configuration file.
    #[error("--{key} is not UTF-8, so the value cannot be written to a configuration file")]
    NotUtf8 { key: String },
}

impl Settings {
    pub(super) fn new(flags: Flags, matches: ArgMatches, file: Option<ConfigFile>) -> Self {
        Self {
            warnings: crate::telemetry::doubt(&flags.log).into_iter().collect(),
            flags,
            matches,
            file,
            ignored: Vec::new(),
        }
    }

    /// The log filter and the log format.
    pub(crate) fn logging(&self) -> (&str, LogFormat) {
        (&self.flags.log, self.flags.log_format)
    }

    /// The validated configuration.
    ///
    /// # Errors
    /// [`SettingsError::Invalid`].
    pub(crate) fn config(&self) -> Result<Config, SettingsError> {
        let config = self.flags.clone().into_config();
        config.map_err(|error| SettingsError::Invalid {
            origins: self.origins(&error.to_string()),
            error,
        })
    }

    /// All settings and where each comes from, as a configuration file.
    ///
    /// # Errors
    /// If a node would not start with these settings, or a file cannot contain them.
    pub(crate) fn describe(&self) -> Result<String, SettingsError> {
        let config = self.config()?;
        let flags = Flags::command();
        flags
            .get_arguments()
            .map(|arg| self.describe_one(arg, &config))
            .collect()
    }

    /// One line of a configuration file. A comment if the setting has no value.
    fn describe_one(&self, arg: &Arg, config: &Config) -> Result<String, SettingsError> {
        let key = arg.get_long().unwrap_or_default();
        let raw = self.matches.get_raw(arg.get_id().as_str());
        let mut values: Vec<OsString> = raw.into_iter().flatten().map(OsString::from).collect();
        let mut origin = match self.matches.value_source(arg.get_id().as_str()) {
            Some(ValueSource::CommandLine) => "flag".to_owned(),
            _ => self.position(arg).unwrap_or_else(|| "default".to_owned()),
        };
        if values.is_empty()
            && let Some((value, source)) = derived_default(key, config)
        {
            values.push(value);
            origin = source.map_or("default".to_owned(), |flag| format!("default, from {flag}"));
        }
        let values = values.into_iter().map(|value| match value.into_string() {
            Ok(bare) if arg.is_number() || arg.is_switch() => Ok(bare),
            Ok(text) => Ok(Value::from(text).to_string()),
            Err(_) => Err(SettingsError::NotUtf8 {
                key: key.to_owned(),
            }),
        });
        let values = values.collect::<Result<Vec<String>, _>>()?.join(", ");
        Ok(if arg.is_list() {
            format!("{key} = [{values}] # {origin}\n")
        } else if values.is_empty() {
            format!("# {key} is not set # {origin}\n")
        } else {
            format!("{key} = {values} # {origin}\n")
        })
    }

    /// Where the flags that an error names were set, if not on the command line.
    fn origins(&self, error: &str) -> String {
        let flags = Flags::command();
        let named = flags.get_arguments().filter_map(|arg| {
            let key = arg.get_long()?;
            let mut words = error.split([' ', ':']);
            words.find(|word| word.strip_prefix("--") == Some(key))?;
            Some(format!("; {key} is from {}", self.position(arg)?))
        });
        named.collect()
    }

    /// The environment variable or the line of the file that has the setting.
    fn position(&self, arg: &Arg) -> Option<String> {
        match self.matches.value_source(arg.get_id().as_str()) {
            Some(ValueSource::CommandLine) => None,
            Some(ValueSource::EnvVariable) => {
                let name = arg.get_env()?.display();
                Some(format!("environment variable {name}"))
            }
            // clap got the file's values as defaults.
            _ => self.file.as_ref()?.position(arg),
        }
    }
}

/// The default of a setting that depends on other settings, and the name of the setting that it is derived from.
fn derived_default(key: &str, config: &Config) -> Option<(OsString, Option<&'static str>)> {
    let list = config.initial_cluster.as_ref().map(|_| "initial-cluster");
    let advertised = |derived: &Option<String>, bound: &str, flag| match derived {
        Some(addr) => Some((addr.into(), list)),
        // If the system chooses the port, it is not known yet.
        None => (!bound.ends_with(":0")).then(|| (bound.into(), Some(flag))),
    };
    let (raft, server) = (&config.raft_addr, &config.server_addr);
    let id_or_name = list.map_or("id", |_| "name");
    match key {
        "data-dir" => Some((config.data_dir.clone().into(), Some(id_or_name))),
        "raft-addr" => Some((raft.into(), list)),
        "raft-advertise-addr" => advertised(&config.raft_advertise_addr, raft, "raft-addr"),
        "server-advertise-addr" => advertised(&config.server_advertise_addr, server, "server-addr"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::path::Path;

    use crate::cli::Invocation;

    use super::*;

    fn settings(arguments: &[&str]) -> Settings {
        let all = ["rkvd", "config"].iter().chain(arguments);
        match Invocation::read_from(all.map(OsString::from).collect()) {
            Ok(Invocation::Config(settings)) => *settings,
            other => panic!("{other:?}"),
        }
    }

    /// Each `KEY = VALUE` that is printed, with its source.
    fn describe(arguments: &[&str]) -> BTreeMap<String, String> {
        let text = settings(arguments).describe().unwrap();
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let parts = lines.map(|line| line.rsplit_once(" # ").unwrap());
        parts
            .map(|(setting, source)| (setting.into(), source.into()))
            .collect()
    }

    fn file(text: &str) -> (tempfile::TempDir, String) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rkvd.toml");
        fs::write(&path, text).unwrap();
        let name = path.display().to_string();
        (folder, name)
    }

    #[test]
    fn flags_override_the_config_file_and_the_file_overrides_defaults() {
        let (_folder, path) =
            file("id = 7\nraft-addr = 'a:1'\nheartbeat-ms = 50\njoin = ['b:2', 'c:3']\n");
        let described = describe(&["--config", &path, "--heartbeat-ms", "60", "--join", "d:4"]);
        for (setting, source) in [
            ("id = 7", &*format!("file {path:?}, line 1")),
            ("raft-addr = \"a:1\"", &*format!("file {path:?}, line 2")),
            ("heartbeat-ms = 60", "flag"),
            ("join = [\"d:4\"]", "flag"),
            ("snapshot-entries = 5000000", "default"),
            ("data-dir = \"rkv-data/7\"", "default, from id"),
            ("raft-advertise-addr = \"a:1\"", "default, from raft-addr"),
            (
                "server-advertise-addr = \"127.0.0.1:10002\"",
                "default, from server-addr",
            ),
        ] {
            assert_eq!(described[setting], source, "{setting}");
        }
        assert!(!described.keys().any(|line| line.starts_with("fsm ")));
    }

    #[test]
    fn printed_settings_load_as_a_config_file_with_the_same_values() {
        let odd = "a \"quoted\" \\ folder = # x";
        let arguments = ["--id=3", "--data-dir", odd, "--join=a:1,b:2", "--log=debug"];
        let first = describe(&arguments);
        let (_folder, path) = file(&settings(&arguments).describe().unwrap());
        let again = describe(&["--config", &path]);
        assert!(again.keys().eq(first.keys()), "{again:?}");
        assert!(again.values().all(|source| source.starts_with("file ")));
        let config = settings(&["--config", &path]).config().unwrap();
        assert_eq!(config.data_dir, Path::new(odd));
        assert_eq!(config.join, ["a:1", "b:2"]);
    }

    #[test]
    fn a_config_file_with_a_node_name_needs_no_node_id() {
        let arguments = ["--name", "a", "--initial-cluster", "a=one:7,b=two:7"];
        let (_folder, path) = file(&settings(&arguments).describe().unwrap());
        let config = settings(&["--config", &path]).config().unwrap();
        assert_eq!((config.id, &*config.raft_addr), (None, "one:7"));
        assert_eq!(config.initial_cluster.unwrap().nodes.len(), 2);
    }

    #[test]
    fn the_advertised_address_is_printed_as_unset_when_the_port_is_zero() {
        let arguments = ["--id", "1", "--raft-addr", "127.0.0.1:0"];
        let text = settings(&arguments).describe().unwrap();
        assert!(text.contains("# raft-advertise-addr is not set"), "{text}");
        let (_folder, path) = file(&text);
        assert!(settings(&["--config", &path]).config().is_ok());
    }

    #[test]
    fn a_conflicting_setting_is_reported_with_its_config_file_line() {
        let (_folder, path) = file("id = 1\nheartbeat-ms = 400\n");
        let refused = |arguments: &[&str]| {
            let error = settings(arguments).config().unwrap_err().to_string();
            assert!(settings(arguments).describe().is_err());
            error
        };
        let error = refused(&["--config", &path]);
        let place = format!("; heartbeat-ms is from file {path:?}, line 2");
        assert!(
            error.starts_with("--heartbeat-ms 400") && error.ends_with(&place),
            "{error}"
        );
        let error = refused(&["--id", "1", "--heartbeat-ms", "400"]);
        assert!(!error.contains("from"), "{error}");
    }
}
