//! Contexts: named connection settings, stored in the user's configuration folder. Also chooses the connection of a command.

use std::collections::BTreeMap;
use std::fs;
use std::path::{self, PathBuf};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Outcome;
use crate::args::{Connect, Context};
use crate::common::connection::{Connection, Settings};
use crate::common::input::{path_variable, variable};
use crate::common::output::{Output, shown};
use crate::common::secret::SecretFile;

const LOOPBACK: &str = "127.0.0.1:10002";

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Contexts {
    /// The name of the current context.
    chosen: Option<String>,
    /// The nodes of each context.
    clusters: BTreeMap<String, String>,
    /// Only for contexts with settings.
    settings: BTreeMap<String, Settings>,
}

/// rkv's folder in an XDG base directory. `default` is relative to the home, and applies if `variable` is not set.
pub(crate) fn folder(variable: &str, default: &str) -> anyhow::Result<PathBuf> {
    let base = path_variable(variable).or_else(|| Some(path_variable("HOME")?.join(default)));
    Ok(base.context("HOME is not set")?.join("rkv"))
}

fn file() -> anyhow::Result<PathBuf> {
    Ok(folder("XDG_CONFIG_HOME", ".config")?.join("contexts.json"))
}

impl Contexts {
    fn read() -> anyhow::Result<Self> {
        // A system service may have no home, and then has no contexts.
        let Ok(path) = file() else {
            return Ok(Self::default());
        };
        match fs::read(&path) {
            Ok(text) => {
                let read = serde_json::from_slice(&text);
                read.with_context(|| format!("{} is malformed", path.display()))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    fn write(&self) -> anyhow::Result<()> {
        let path = file()?;
        let cannot = || format!("cannot write {}", path.display());
        let folder = path.parent().with_context(cannot)?;
        fs::create_dir_all(folder).with_context(cannot)?;
        SecretFile::with(&path, serde_json::to_vec_pretty(self)?)?.publish()
    }

    fn connection(&self, name: &str) -> anyhow::Result<Connection> {
        let nodes = self.clusters.get(name).cloned();
        Ok(Connection {
            nodes: nodes.with_context(|| {
                format!(
                    "there is no context {}: `rkv context ls` lists the contexts",
                    shown(name.as_bytes())
                )
            })?,
            settings: self.settings.get(name).cloned().unwrap_or_default(),
        })
    }

    fn chosen(&self) -> anyhow::Result<Option<Connection>> {
        let name = self.chosen.as_ref();
        name.map(|name| self.connection(name)).transpose()
    }

    /// Adds or updates a context. Settings without a flag keep their saved values.
    fn add(&mut self, name: String, nodes: String, flags: &Connect) -> anyhow::Result<()> {
        let mut given = Settings::of_flags(flags);
        for file in [&mut given.cacert, &mut given.cert, &mut given.key]
            .into_iter()
            .flatten()
        {
            *file = path::absolute(&*file)?;
        }
        let settings = given.or(self.settings.remove(&name).unwrap_or_default());
        let connection = Connection { nodes, settings };
        connection.anonymous()?;
        if matches!(connection.settings.user(), Some((_, Some(_)))) {
            eprintln!("rkv: the password is kept in {}", file()?.display());
        }
        if connection.settings != Settings::default() {
            self.settings.insert(name.clone(), connection.settings);
        }
        self.clusters.insert(name, connection.nodes);
        Ok(())
    }
}

impl Connection {
    /// The order of precedence is: flags, the context of `--context`, the environment, the current context. A context's
    /// settings apply only to its own nodes.
    pub(crate) fn of(flags: &Connect) -> anyhow::Result<Self> {
        let environment = Settings::of_environment();
        let nodes = flags
            .endpoints
            .clone()
            .or_else(|| variable("RKV_ENDPOINTS"));
        let (nodes, settings) = if let Some(name) = &flags.context {
            let context = Contexts::read()?.connection(name)?;
            (context.nodes, context.settings.or(environment))
        } else if let Some(nodes) = nodes {
            (nodes, environment)
        } else if let Some(context) = Contexts::read()?.chosen()? {
            (context.nodes, environment.or(context.settings))
        } else {
            (LOOPBACK.to_owned(), environment)
        };
        let settings = Settings::of_flags(flags).or(settings);
        Ok(Self { nodes, settings })
    }
}

pub(crate) fn run(output: Output, context: Context, flags: &Connect) -> anyhow::Result<Outcome> {
    let mut contexts = Contexts::read()?;
    match context {
        Context::Ls => {
            for (name, nodes) in &contexts.clusters {
                let is_chosen = contexts.chosen.as_ref() == Some(name);
                let settings = contexts.connection(name)?.settings;
                let mut json = json!({ "name": name, "nodes": nodes, "chosen": is_chosen });
                for (field, value) in [
                    ("cacert", json!(settings.cacert)),
                    ("cert", json!(settings.cert)),
                    ("key", json!(settings.key)),
                    ("user", json!(settings.user().map(|(name, _)| name))),
                ] {
                    if !value.is_null() {
                        json[field] = value;
                    }
                }
                let star = if is_chosen { "*" } else { "" };
                output.print(&json, |_| {
                    format!(
                        "{}\t{}\t{star}",
                        shown(name.as_bytes()),
                        shown(nodes.as_bytes())
                    )
                })?;
            }
            return Ok(Outcome::Done);
        }
        Context::Add { name, nodes } => contexts.add(name, nodes, flags)?,
        Context::Use { name } => {
            contexts.connection(&name)?;
            contexts.chosen = Some(name);
        }
        Context::Rm { name } => {
            if contexts.clusters.remove(&name).is_none() {
                bail!(
                    "there is no context {}: `rkv context ls` lists the contexts",
                    shown(name.as_bytes())
                );
            }
            contexts.settings.remove(&name);
            contexts.chosen = contexts.chosen.filter(|chosen| *chosen != name);
        }
    }
    contexts.write()?;
    Ok(Outcome::Done)
}
