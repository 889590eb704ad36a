//! `rkv rule`.

use std::path::Path;

use anyhow::bail;
use rkv_api::text::decode;
use rkv_archive::time_text;
use rkv_client::Client;
use rkv_client::rules::{Rule, RuleChange, RuleOutcome, Violation, Violations};

use crate::args::{self, edits};
use crate::common::output::{Output, say, setting, shown, warn};
use crate::module::component::Component;
use crate::module::uploads::{
    Uploaded, advise_repeating, id_in, is_unknown, noting_delay, undo_upload, upload,
};
use crate::{Misuse, Outcome};

/// A list shows this many characters of a setting, and this many digits of a module's id.
const SHOWN_CHARS: usize = 40;
const SHOWN_DIGITS: usize = 12;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    command: args::Rule,
) -> anyhow::Result<Outcome> {
    let (name, done) = match command {
        args::Rule::Ls => {
            for rule in client.rules().await? {
                output.print(&rule, line)?;
            }
            return Ok(Outcome::Done);
        }
        args::Rule::Show { name } => {
            output.print(&client.rule(&name).await?, details)?;
            return Ok(Outcome::Done);
        }
        args::Rule::Violations { name, limit } => {
            return violations(client, output, &name, limit).await;
        }
        args::Rule::Add {
            name,
            module,
            prefix,
            set,
            warn,
            how,
        } => {
            let settings = edits(&set, &[])?;
            let rule = RuleChange {
                module: None,
                settings,
                warn: Some(warn),
                message: how.message,
                untried: how.untried,
            };
            let send = async |rule: &RuleChange| client.put_rule(&name, &prefix, rule).await;
            let done = with_module(client, Some(&module), rule, send).await?;
            (name, done)
        }
        args::Rule::Set {
            name,
            settings,
            module,
            warn,
            enforce,
            how,
        } => {
            let (settings, warn) = (settings.edits()?, (warn || enforce).then_some(warn));
            if settings.is_empty() && warn.is_none() && module.is_none() {
                bail!(Misuse(
                    "name what to change: NAME=VALUE, --unset, --module, --warn or --enforce"
                ));
            }
            let change = RuleChange {
                module: None,
                settings,
                warn,
                message: how.message,
                untried: how.untried,
            };
            let send = async |change: &RuleChange| client.change_rule(&name, change).await;
            let done = with_module(client, module.as_deref(), change, send).await?;
            (name, done)
        }
        args::Rule::Rollback { name } => (
            name.clone(),
            client
                .roll_back_rule(&name)
                .await
                .map_err(advise_repeating)?,
        ),
        args::Rule::Rm { name } => (
            name.clone(),
            client.remove_rule(&name).await.map_err(advise_repeating)?,
        ),
    };
    report(output, &name, &done)?;
    Ok(Outcome::Done)
}

/// Uploads the module if it is a file or a folder, and sends the change with it.
async fn with_module(
    client: &Client,
    source: Option<&Path>,
    mut change: RuleChange,
    send: impl AsyncFn(&RuleChange) -> Result<RuleOutcome, rkv_client::Error>,
) -> anyhow::Result<RuleOutcome> {
    let module = match source {
        Some(source) => Some(match known_name(source) {
            Some(name) => Uploaded {
                id: name.to_owned(),
                is_new: false,
            },
            None => upload(client, Component::of(source)?.path()).await?,
        }),
        None => None,
    };
    change.module = module.as_ref().map(|module| module.id.clone());
    let done = noting_delay(send(&change)).await.map_err(advise_repeating);
    if let Some(module) = module.filter(|_| done.as_ref().is_err_and(|error| !is_unknown(error))) {
        undo_upload(client, &module).await;
    }
    done
}

/// The argument, if it can only be a ready rule or the id of a module. The node knows its ready rules.
fn known_name(source: &Path) -> Option<&str> {
    let is_word = |text: &&str| text.len() > 1 && !text.contains(['.', '/']) && !source.exists();
    id_in(source).or_else(|| source.to_str().filter(is_word))
}

fn report(output: Output, name: &str, done: &RuleOutcome) -> std::io::Result<()> {
    if let Some(found) = done.dry_run.as_ref().filter(|found| found.count > 0) {
        let (count, checked) = (found.count, found.checked);
        warn(&format!(
            "the rule would refuse {count} of {checked} existing keys that were tried. They stay: `rkv rule violations {name}` lists them"
        ));
    }
    if let Some(found) = done.dry_run.as_ref().filter(|found| !found.complete) {
        warn(&format!(
            "only the first {} existing keys were tried: `rkv rule violations {name}` tries all",
            found.checked
        ));
    }
    if !done.changed {
        warn("nothing was changed, because the rule is as requested already");
    }
    output.print(done, |done| match &done.rule {
        Some(rule) => format!("the rule {} is {}", rule.name, state_of(rule)),
        None => format!("the rule {name} is removed. `rkv rule rollback {name}` brings it back"),
    })
}

async fn violations(
    client: &Client,
    output: Output,
    name: &str,
    limit: u32,
) -> anyhow::Result<Outcome> {
    let Violations {
        checked,
        complete,
        count,
        keys,
        failure,
    } = client.violations(name, limit).await?;
    for violation in &keys {
        output.print(violation, |Violation { key, message, .. }| {
            let key = decode(key.key.clone(), key.key_base64.clone());
            format!("{}\t{}", shown(&key), shown(message.as_bytes()))
        })?;
    }
    let listed = if count > keys.len() as u64 {
        format!(", of which {} are listed", keys.len())
    } else {
        String::new()
    };
    say(&format!(
        "{checked} keys checked, {count} violations{listed}"
    ));
    match failure {
        Some(failure) => {
            bail!("the other keys were not checked, because the rule has failed {failure}")
        }
        None if !complete => bail!(
            "the other keys were not checked in time: to check fewer keys at once, add the rule with --warn for a longer prefix, and \
             list the violations of that rule"
        ),
        None if count > 0 => Ok(Outcome::NotMet),
        None => Ok(Outcome::Done),
    }
}

fn state_of(rule: &Rule) -> String {
    let warns = if rule.warn { ", and only warns" } else { "" };
    let cause = rule
        .failure
        .as_ref()
        .map(|failure| format!(": {}", shown(failure.as_bytes())));
    format!(
        "{}{warns}{}",
        shown(rule.state.as_bytes()),
        cause.unwrap_or_default()
    )
}

fn line(rule: &Rule) -> String {
    let module = rule
        .ready
        .clone()
        .unwrap_or_else(|| format!("{:.SHOWN_DIGITS$}", rule.module));
    let settings = rule
        .settings
        .iter()
        .map(|(name, value)| setting(name, value, SHOWN_CHARS))
        .collect::<Vec<_>>()
        .join(" ");
    let [name, prefix, module, user] = [
        &rule.name,
        &rule.prefix,
        &module,
        rule.user.as_deref().unwrap_or("-"),
    ]
    .map(|text: &str| shown(text.as_bytes()));
    let (state, time) = (state_of(rule), time_text(rule.time_ms));
    format!(
        "{name}\t{prefix}\t{module}\t{settings}\t{state}\t{} refusals\t{time}\t{user}",
        rule.refusals
    )
}

fn details(rule: &Rule) -> String {
    let texts = [
        ("prefix", Some(&rule.prefix)),
        (
            "owned by the right for",
            Some(&rule.scope).filter(|scope| !scope.is_empty()),
        ),
        ("module", Some(&rule.module)),
        ("ready rule", rule.ready.as_ref()),
        ("user", rule.user.as_ref()),
        ("message", rule.message.as_ref()),
        ("last refusal", rule.last_refusal.as_ref()),
    ];
    let mut lines = vec![
        format!("state\t{}", state_of(rule)),
        format!("changed\t{}", time_text(rule.time_ms)),
        format!("refusals\t{}", rule.refusals),
    ];
    lines.extend(
        texts
            .into_iter()
            .filter_map(|(label, text)| Some(format!("{label}\t{}", shown(text?.as_bytes())))),
    );
    lines.extend(
        rule.settings
            .iter()
            .map(|(name, value)| format!("setting\t{}", setting(name, value, usize::MAX))),
    );
    lines.join("\n")
}
