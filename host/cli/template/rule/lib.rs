//! A rule on keys: each value is a port number, from the setting `lowest` on.

use rkv_fsm::Failure;
use rkv_fsm::rule::{Change, Data, Rule, Settings, refuse};

rkv_fsm::export_rule!(Ports);

/// Clients get this code with the message. Codes below 30 are the store's.
const NOT_A_PORT: u32 = 30;

/// The settings of the rule.
pub struct Ports {
    lowest: u16,
}

impl Rule for Ports {
    fn start(settings: &mut Settings) -> Result<Self, String> {
        let lowest = settings.parse("lowest")?.unwrap_or(1);
        Ok(Self { lowest })
    }

    /// Gets each changed key below the prefix, also in a batch or a transaction. An error undoes the whole command.
    fn check(&self, change: &Change, _data: &mut Data) -> Result<(), Failure> {
        // A deleted key has no value.
        let Some(after) = &change.after else {
            return Ok(());
        };
        let port = String::from_utf8_lossy(&after.value).parse::<u16>();
        if port.is_ok_and(|port| port >= self.lowest) {
            return Ok(());
        }
        let (key, lowest) = (change.shown_key(), self.lowest);
        refuse(NOT_A_PORT, format!("{key} must be a number from {lowest} to 65535"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_port_can_be_stored() {
        let rule = Ports::start(&mut Settings::from_iter([("lowest", "1024")])).unwrap();
        let put = |value| rule.check(&Change::new("web", None, Some(value)), &mut Data::default());
        assert!(put("8080").is_ok());
        assert!(put("80").is_err());
        assert!(put("https").is_err());
    }
}
