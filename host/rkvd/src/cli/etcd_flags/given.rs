//! Checks the settings of etcd against the table.

use super::sources::{Setting, Settings};
use super::table::{self, Effect};
use super::value::{self, Kind};
use super::{EtcdFlagError, Translation, has, refuse};

/// The settings that are translated. Each has a valid value, and none is empty or off.
#[derive(Debug)]
pub(super) struct Given(Settings);

impl Given {
    /// Reports all other settings in `out`, or refuses one.
    pub(super) fn check(settings: Settings, out: &mut Translation) -> Result<Self, EtcdFlagError> {
        let mut given = Settings::new();
        for (flag, setting) in settings {
            if is_translated(&setting, out)? {
                given.insert(flag, setting);
            }
        }
        Ok(Self(given))
    }

    pub(super) fn get(&self, flag: &str) -> Option<&str> {
        self.0.get(flag).map(|setting| setting.value.as_str())
    }

    pub(super) fn number(&self, flag: &str) -> Option<u64> {
        self.get(flag)?.parse().ok()
    }

    /// Refuses a flag, and says where it is set.
    pub(super) fn refuse<T>(&self, flag: &str, reason: &str) -> Result<T, EtcdFlagError> {
        match self.0.get(flag) {
            Some(setting) => setting.refuse(reason),
            None => refuse(flag, reason),
        }
    }

    /// Warns about each of these flags that is set. The flags are separated by spaces.
    pub(super) fn warn(&self, flags: &str, warning: &str, out: &mut Translation) {
        let set = flags.split_whitespace().filter_map(|word| self.0.get(word));
        let labels: Vec<String> = set.map(Setting::label).collect();
        if !labels.is_empty() {
            out.warnings
                .push(format!("{}: {warning}", labels.join(", ")));
        }
    }
}

fn is_translated(setting: &Setting, out: &mut Translation) -> Result<bool, EtcdFlagError> {
    let (label, text) = (setting.label(), setting.value.as_str());
    let Some((kind, effect)) = table::rule(setting.flag()) else {
        // As in etcd, because images and playbooks have variables of their own. The value may be a secret.
        if table::is_for_security(setting.flag()) && !value::is_off(text) {
            let advice = setting.unknown();
            return setting.refuse(&format!("it seems to be for security, but {advice}"));
        }
        match table::similar(setting.flag()) {
            Some(_) => out.warnings.push(format!("{label}: {}", setting.unknown())),
            None => out.ignored.push(label),
        }
        return Ok(false);
    };
    if text.is_empty() {
        return Ok(false);
    }
    if !kind.accepts(text) {
        let reason = format!("{text:?} is not valid. Use {}", kind.valid());
        if kind == Kind::Switch || matches!(effect, Effect::Honoured | Effect::Refused(..)) {
            return setting.refuse(&reason);
        }
        out.warnings.push(format!("{label} is ignored: {reason}"));
        return Ok(false);
    }
    let is_off = kind == Kind::Switch && value::switch(text) == Some(false);
    let is_among = |list: &str| {
        is_off
            || text
                .split_terminator(',')
                .all(|word| has(list, word.trim()))
    };
    match effect {
        Effect::Honoured | Effect::Tuning => return Ok(!is_off),
        Effect::Refused(harmless, advice) if !is_among(harmless) => return setting.refuse(advice),
        Effect::Differs(harmless, warning) if !is_among(harmless) => {
            out.warnings.push(format!("{label}: {warning}"));
        }
        _ => out.ignored.push(label),
    }
    Ok(false)
}
