//! Collects the settings of etcd from the command line, the environment and the configuration file.

use std::collections::BTreeMap;
use std::path::Path;

use clap::CommandFactory;

use super::value::{Kind, is_off};
use super::{EtcdFlagError, Translation, has, refuse, table, yaml};
use crate::cli::Flags;
use crate::cli::config_file::read_text;

const CONFIG_FILE: &str = "config-file";

/// A setting as it was written.
#[derive(Debug)]
pub(super) struct Setting {
    /// The name of the flag, without dashes in front.
    pub(super) name: String,
    pub(super) value: String,
    /// The variable, or the key and its place in the file. `None` for a flag.
    pub(super) origin: Option<String>,
}

impl Setting {
    /// The name in the table. Later versions of etcd drop the prefix.
    pub(super) fn flag(&self) -> &str {
        self.name
            .strip_prefix("experimental-")
            .unwrap_or(&self.name)
    }

    /// The name for a message.
    pub(super) fn label(&self) -> String {
        let flag = || format!("--{}", self.name);
        self.origin.clone().unwrap_or_else(flag)
    }

    pub(super) fn refuse<T>(&self, reason: &str) -> Result<T, EtcdFlagError> {
        match &self.origin {
            Some(origin) => refuse(&self.name, format!("{reason} (it is set by {origin})")),
            None => refuse(&self.name, reason),
        }
    }

    /// The advice for a name that is not in the table.
    pub(super) fn unknown(&self) -> String {
        // The messages of a node name its own flags.
        let own = Flags::command();
        let mut own = own.get_arguments();
        let own = own.find(|argument| argument.get_long() == Some(self.flag()));
        if let Some(variable) = own.and_then(|argument| argument.get_env()?.to_str()) {
            return format!(
                "it is a setting of plain rkvd. Use the setting of etcd with that meaning (`rkvd etcd --help`), or set {variable}"
            );
        }
        let advice = match table::similar(self.flag()) {
            Some(flag) => format!("Did you mean {flag}?"),
            None => "Remove it.".to_owned(),
        };
        format!("rkv knows no such setting. {advice} `rkvd etcd --help` lists the settings")
    }
}

/// The settings by their names in the table.
pub(super) type Settings = BTreeMap<String, Setting>;

/// Reads flags as Go does: with one or two dashes, and a switch takes its value only after `=`.
pub(super) fn of_arguments(arguments: &[String]) -> Result<Vec<Setting>, EtcdFlagError> {
    let mut settings = Vec::new();
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let Some(flag) = argument.strip_prefix("--").or(argument.strip_prefix('-')) else {
            let reason = if has("gateway grpc-proxy", argument) {
                "rkv has no proxy mode. Give clients the addresses of the nodes"
            } else {
                "it does not begin with a dash. Write switches as --FLAG=true"
            };
            return refuse(argument, reason);
        };
        let parts = flag.split_once('=');
        let mut setting = Setting {
            name: parts.map_or(flag, |(name, _)| name).to_owned(),
            value: String::new(),
            origin: None,
        };
        let Some((kind, _)) = table::rule(setting.flag()) else {
            return setting.refuse(&setting.unknown());
        };
        setting.value = match parts {
            Some((_, "")) if kind == Kind::Switch => {
                return setting.refuse("its value must be true or false");
            }
            Some((_, value)) => value.to_owned(),
            None if kind == Kind::Switch => "true".to_owned(),
            None => match arguments.next() {
                Some(value) => value.clone(),
                None => return setting.refuse("its value is missing"),
            },
        };
        settings.push(setting);
    }
    Ok(settings)
}

fn of_variable((variable, value): &(String, String)) -> Option<Setting> {
    let rest = variable.strip_prefix("ETCD_")?;
    // Kubernetes sets such variables for each service whose name begins with "etcd".
    let is_service = rest.ends_with("SERVICE_HOST") || rest.split('_').any(|word| word == "PORT");
    let is_setting =
        !value.is_empty() && !is_service && !has("VERSION UNSUPPORTED_ARCH SSL_DIR", rest);
    is_setting.then(|| Setting {
        name: rest.to_lowercase().replace('_', "-"),
        value: value.clone(),
        origin: Some(variable.escape_debug().to_string()),
    })
}

/// The settings that count. Flags override variables, and a configuration file replaces both.
pub(super) fn merge(
    flags: Vec<Setting>,
    variables: &[(String, String)],
    out: &mut Translation,
) -> Result<Settings, EtcdFlagError> {
    let all = variables.iter().filter_map(of_variable).chain(flags);
    let mut outside: Settings = all
        .map(|setting| (setting.flag().to_owned(), setting))
        .collect();
    // Files that were written for etcd 3.3 or earlier often name the CA twice.
    for prefix in ["", "peer-"] {
        let old = format!("{prefix}ca-file");
        let value = |flag: &str| outside.get(flag).map(|setting| &setting.value);
        if value(&old) == value(&format!("{prefix}trusted-ca-file")) {
            outside.remove(&old);
        }
    }
    let file = outside.remove(CONFIG_FILE);
    let Some(file) = file.filter(|file| !file.value.is_empty()) else {
        return Ok(outside);
    };
    let mut settings = of_file(&file)?;
    let mut replaced = Vec::new();
    for (flag, setting) in outside {
        let is_lost = !is_off(&setting.value) && !settings.contains_key(&flag);
        let is_known = table::names().any(|name| name == flag);
        if !is_known || has("public-member-list auth-token", &flag) && is_lost {
            // Checked as without a file.
            settings.entry(flag).or_insert(setting);
        } else if is_lost && table::is_for_security(&flag) {
            return setting.refuse(
                "--config-file replaces all flags and variables. Move it into the file, or remove it",
            );
        } else {
            replaced.push(setting.label());
        }
    }
    if !replaced.is_empty() {
        let replaced = replaced.join(", ");
        let warning = format!("as in etcd, --config-file replaces these settings: {replaced}");
        out.warnings.push(warning);
    }
    Ok(settings)
}

fn of_file(file: &Setting) -> Result<Settings, EtcdFlagError> {
    let path = file.value.escape_debug().to_string();
    let text = read_text(Path::new(&file.value))
        .or_else(|error| file.refuse(&format!("cannot read {path}: {error}")))?;
    let entries = yaml::entries(&text)
        .or_else(|(line, reason)| file.refuse(&format!("{path}:{line}: {reason}")))?;
    let mut settings = Settings::new();
    for entry in entries.into_iter().filter(|entry| !entry.value.is_empty()) {
        let key = entry.keys.join(".");
        let mut setting = Setting {
            name: flag_of(&entry.keys),
            value: String::new(),
            origin: Some(format!("{} in {path}:{}", key.escape_debug(), entry.line)),
        };
        let flag = setting.flag().to_owned();
        let kind = table::rule(&flag).map_or(Kind::Text, |(kind, _)| kind);
        setting.value = kind.flag_value(entry.value);
        if let Some(earlier) = settings.get(&flag)
            && earlier.value != setting.value
            && table::is_for_security(&flag)
        {
            let other = earlier.label();
            return setting.refuse(&format!("{other} has another value. Remove one of them"));
        }
        settings.insert(flag, setting);
    }
    Ok(settings)
}

/// The flag for a key of the file and the sections around that key.
fn flag_of(keys: &[String]) -> String {
    let [section, key] = keys else {
        return keys.join(".");
    };
    let infix = if key.starts_with("allowed-") {
        "cert-"
    } else {
        ""
    };
    match section.as_str() {
        "client-transport-security" if !infix.is_empty() => format!("client-{infix}{key}"),
        "client-transport-security" if table::is_for_security(key) => key.clone(),
        "peer-transport-security" if table::rule(&format!("peer-{infix}{key}")).is_some() => {
            format!("peer-{infix}{key}")
        }
        "peer-transport-security" if key.starts_with("peer-") => key.clone(),
        "socket-options" => format!("socket-{key}"),
        "discovery-config" => format!("discovery-{}", key.trim_start_matches("discovery-")),
        _ => keys.join("."),
    }
}
