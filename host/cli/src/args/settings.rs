//! The arguments that give settings to a machine or a rule.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail};
use rkv_client::switch::Extras;

use crate::common::input::{self, read_text};

/// `NAME=VALUE`, or `NAME=@FILE`.
#[derive(Debug, Clone)]
pub(crate) struct Assignment {
    name: String,
    value: String,
}

pub(super) fn assignment(text: &str) -> Result<Assignment, &'static str> {
    let (name, value) = text
        .split_once('=')
        .ok_or("write NAME=VALUE, or NAME=@FILE")?;
    Ok(Assignment {
        name: name.to_owned(),
        value: value.to_owned(),
    })
}

/// The changes of settings, with the contents of their files.
pub(crate) fn edits(
    set: &[Assignment],
    unset: &[String],
) -> anyhow::Result<BTreeMap<String, Option<String>>> {
    let mut edits: BTreeMap<_, _> = unset.iter().map(|name| (name.clone(), None)).collect();
    for Assignment { name, value } in set {
        let value = match value.strip_prefix('@') {
            Some(escaped) if escaped.starts_with('@') => escaped.to_owned(),
            Some(file) => {
                let text = read_text(Path::new(file), input::SETTING);
                let text = text.with_context(|| {
                    format!("the setting {name} (write @@ for a value that begins with @)")
                })?;
                text.trim_end_matches(['\r', '\n']).to_owned()
            }
            None => value.clone(),
        };
        if edits.insert(name.clone(), Some(value)).is_some() {
            bail!("the setting {name} is given twice");
        }
    }
    Ok(edits)
}

#[derive(Debug, clap::Args)]
pub(crate) struct SettingFlags {
    /// A setting for the module. NAME=@FILE reads the value from a file. Can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    set: Vec<Assignment>,
    /// Remove a setting. Can be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
}

impl SettingFlags {
    pub(crate) fn extras(&self, message: Option<&String>) -> anyhow::Result<Extras> {
        Ok(Extras {
            settings: edits(&self.set, &self.unset)?,
            message: message.cloned(),
        })
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct SettingList {
    /// The settings that change. NAME=@FILE reads the value from a file
    #[arg(value_name = "NAME=VALUE", value_parser = assignment)]
    settings: Vec<Assignment>,
    /// Remove a setting. Can be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
}

impl SettingList {
    pub(crate) fn edits(&self) -> anyhow::Result<BTreeMap<String, Option<String>>> {
        edits(&self.settings, &self.unset)
    }
}
