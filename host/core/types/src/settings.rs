//! The settings of a machine or a rule, and the message of a switch.

use std::collections::BTreeMap;

/// Values by name. A module reads them from WASI's environment. They are not secret.
pub type Settings = BTreeMap<String, String>;

const MAX_NAME_BYTES: usize = 64;
const MAX_MESSAGE_BYTES: usize = 1 << 10;

/// Changes to settings: a new value, or `None` to remove a setting.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Edits(pub BTreeMap<String, Option<String>>);

/// Why settings or a message are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum InvalidSetting {
    #[error(
        "`{0:.100}` is not the name of a setting: use 1 to {MAX_NAME_BYTES} letters, digits, `_`, `-` and `.`"
    )]
    Name(String),
    #[error(
        "the value of `{0}` has a zero byte, which an environment cannot hold: save the file as UTF-8"
    )]
    ZeroByte(String),
    #[error("the settings have {bytes} bytes, and the limit is {limit}: shorten or remove some")]
    TooLarge { bytes: usize, limit: usize },
    #[error("the message is too long: a message has at most {MAX_MESSAGE_BYTES} bytes")]
    Message,
}

impl Edits {
    /// `settings` with these changes, if the names and values have at most `limit` bytes together.
    pub fn apply_to(
        &self,
        mut settings: Settings,
        limit: usize,
    ) -> Result<Settings, InvalidSetting> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        for (name, value) in &self.0 {
            if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
                return Err(InvalidSetting::Name(name.clone()));
            }
            match value {
                Some(value) if value.contains('\0') => {
                    return Err(InvalidSetting::ZeroByte(name.clone()));
                }
                Some(value) => settings.insert(name.clone(), value.clone()),
                None => settings.remove(name),
            };
        }
        let bytes = bytes_of(&settings);
        if bytes > limit {
            return Err(InvalidSetting::TooLarge { bytes, limit });
        }
        Ok(settings)
    }
}

/// The length of all names and values.
pub fn bytes_of(settings: &Settings) -> usize {
    settings
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum()
}

/// Fails if the message of a switch is too long.
pub fn check_message(message: Option<&str>) -> Result<(), InvalidSetting> {
    if message.is_some_and(|message| message.len() > MAX_MESSAGE_BYTES) {
        return Err(InvalidSetting::Message);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_set_and_remove_settings_and_refuse_oversized_or_invalid_values() {
        let apply = |name: &str, value: Option<&str>| {
            let edits = Edits([(name.to_owned(), value.map(str::to_owned))].into());
            edits.apply_to([("a".to_owned(), "1".to_owned())].into(), 8)
        };
        assert_eq!(apply("b", Some("12345")).unwrap().len(), 2);
        assert_eq!(apply("a", None), Ok(Settings::new()));
        assert_eq!(
            apply("b", Some("123456")),
            Err(InvalidSetting::TooLarge { bytes: 9, limit: 8 })
        );
        assert_eq!(
            apply("b", Some("\0")),
            Err(InvalidSetting::ZeroByte("b".to_owned()))
        );
        assert_eq!(
            apply("b=", Some("")),
            Err(InvalidSetting::Name("b=".to_owned()))
        );
    }
}
