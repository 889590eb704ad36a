//! The types of etcd's settings.

use rkv_types::config::milliseconds;

use super::has;

const FEATURE_GATES: &str = "AllAlpha AllBeta CompactHashCheck FastLeaseKeepAlive InitialCorruptCheck LeaseCheckpoint \
    LeaseCheckpointPersist PriorityRequest SetMemberLocalAddr StopGRPCServiceOnDefrag TxnModeWriteWithSharedBuffer";

/// The type of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Switch,
    Number,
    Time,
    /// A number or a time.
    Retention,
    /// The words are separated by spaces.
    OneOf(&'static str),
    FeatureGates,
}

impl Kind {
    pub(super) fn accepts(self, text: &str) -> bool {
        match self {
            Self::Text => true,
            Self::Switch => switch(text).is_some(),
            Self::Number => text.parse::<u64>().is_ok(),
            Self::Time => milliseconds(text).is_some(),
            Self::Retention => Self::Number.accepts(text) || Self::Time.accepts(text),
            Self::OneOf(words) => has(words, text),
            Self::FeatureGates => text.split_terminator(',').all(|gate| {
                gate.split_once('=').is_some_and(|(name, value)| {
                    has(FEATURE_GATES, name.trim()) && switch(value.trim()).is_some()
                })
            }),
        }
    }

    /// The valid values, for a message.
    pub(super) fn valid(self) -> String {
        let list = |words: &str| words.replace(' ', ", ");
        match self {
            Self::Text => "any text".to_owned(),
            Self::Switch => "true or false".to_owned(),
            Self::Number => "a whole number from 0, without a unit".to_owned(),
            Self::Time => "a time such as 500ms, 5s or 1h30m".to_owned(),
            Self::Retention => "a whole number, or a time such as 30m or 8h".to_owned(),
            Self::OneOf(words) => format!("one of {}", list(words)),
            Self::FeatureGates => format!("NAME=true or NAME=false for {}", list(FEATURE_GATES)),
        }
    }

    /// A value of the configuration file as it would be on the command line.
    pub(super) fn flag_value(self, text: String) -> String {
        // Templates write large numbers with an exponent.
        let number = text.parse::<f64>().ok();
        let number = number.filter(|number| number.fract() == 0.0 && (0.0..9e15).contains(number));
        match (self, number) {
            (Self::Number, Some(number)) => number.to_string(),
            (Self::Time, Some(number)) => format!("{number}ns"),
            // etcd reads YAML 1.1.
            (Self::Switch, _) if has("y yes on", &text.to_lowercase()) => "true".to_owned(),
            (Self::Switch, _) if has("n no off", &text.to_lowercase()) => "false".to_owned(),
            _ => text,
        }
    }
}

/// Reads a boolean as Go does.
pub(super) fn switch(text: &str) -> Option<bool> {
    let is_on = has("1 t T true True TRUE", text);
    (is_on || has("0 f F false False FALSE", text)).then_some(is_on)
}

/// Whether the value of a setting of unknown type asks for nothing.
pub(super) fn is_off(text: &str) -> bool {
    text.is_empty() || has("0 f false no off", &text.to_lowercase())
}
