//! `rkvd etcd`: translates the flags, the environment variables and the configuration file of etcd to the flags of a node.
//!
//! `sources` collects the settings, `given` checks them against `table`, and `network` and `tuning` translate them.

mod given;
mod network;
mod sources;
mod table;
#[cfg(test)]
mod tests;
mod tuning;
mod value;
mod yaml;

use given::Given;
pub(super) use table::help;

/// Why a flag of etcd cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot honour --{flag} of etcd: {reason}")]
pub(crate) struct EtcdFlagError {
    flag: String,
    reason: String,
}

fn refuse<T>(flag: &str, reason: impl ToString) -> Result<T, EtcdFlagError> {
    Err(EtcdFlagError {
        flag: flag.escape_debug().to_string(),
        reason: reason.to_string(),
    })
}

/// Whether a word is in a list that is separated by spaces.
fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

/// The meaning of a command line of etcd.
#[derive(Debug)]
pub(super) enum Request {
    Node(Translation),
    Help,
    Version,
}

/// The settings of etcd as those of a node.
#[derive(Debug, Default)]
pub(super) struct Translation {
    /// The flags of `rkvd`.
    pub(super) flags: Vec<String>,
    /// The settings that are harmless and have no effect.
    pub(super) ignored: Vec<String>,
    /// A sentence for each setting that is not understood, or whose effect differs from that in etcd.
    pub(super) warnings: Vec<String>,
}

impl Translation {
    fn add(&mut self, flag: &str, value: impl std::fmt::Display) {
        self.flags.push(format!("--{flag}={value}"));
    }

    fn switch_on(&mut self, flag: &str) {
        self.flags.push(format!("--{flag}"));
    }

    /// A flag overrides its `RKV_*` variable. So drops the flag if it is only a default of etcd, and otherwise warns.
    fn settle_with(&mut self, variables: &[(String, String)]) {
        const DEFAULTS: &str = "--tls-clients=optional --keep-history=all --insecure=true";
        for (variable, value) in variables.iter().filter(|(_, value)| !value.is_empty()) {
            let Some(name) = variable.strip_prefix("RKV_") else {
                continue;
            };
            let prefix = format!("--{}=", name.to_lowercase().replace('_', "-"));
            let differs = |flag: &String| {
                flag.strip_prefix(&prefix)
                    .is_some_and(|other| other != value)
            };
            self.flags
                .retain(|flag| !(differs(flag) && has(DEFAULTS, flag)));
            if let Some(flag) = self.flags.iter().find(|flag| differs(flag)) {
                let warning =
                    format!("{variable} is ignored, because the settings of etcd mean {flag}");
                self.warnings.push(warning);
            }
        }
    }
}

pub(super) fn translate(
    arguments: &[String],
    variables: &[(String, String)],
) -> Result<Request, EtcdFlagError> {
    let flags = sources::of_arguments(arguments)?;
    let asks_for = |name: &str| {
        let mut named = flags.iter().filter(|setting| setting.name == name);
        named.any(|setting| value::switch(&setting.value) == Some(true))
    };
    if asks_for("help") || asks_for("h") {
        return Ok(Request::Help);
    }
    if asks_for("version") {
        return Ok(Request::Version);
    }
    let mut out = Translation::default();
    let settings = sources::merge(flags, variables, &mut out)?;
    let given = Given::check(settings, &mut out)?;
    let has_secret = variables
        .iter()
        .any(|(name, value)| name == "RKV_CLUSTER_SECRET_FILE" && !value.is_empty());
    let name = given.get("name").unwrap_or("default");
    out.add("name", name);
    match given.get("data-dir") {
        Some(folder) => out.add("data-dir", folder),
        None => out.add("data-dir", format!("{name}.etcd")),
    }
    out.switch_on("etcd-health");
    out.add("insecure", true);
    if given.get("public-member-list").is_some() {
        out.switch_on("public-member-list");
    }
    network::translate(&given, name, has_secret, &mut out)?;
    tuning::translate(&given, &mut out)?;
    out.settle_with(variables);
    Ok(Request::Node(out))
}

/// The output of `--version`. Scripts read the first line, which has the version that the API reports.
pub(super) fn version() -> String {
    let (etcd, rkv) = (rkv_server::etcd_version(), env!("CARGO_PKG_VERSION"));
    format!("etcd Version: {etcd}\nrkv Version: {rkv}\n")
}
