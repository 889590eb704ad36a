//! Turns the remedy of a refusal into advice that names flags and commands instead of HTTP parameters.

use rkv_client::Client;
use rkv_client::remedy::{Action, Remedy};

use crate::common::output::shown;

/// Words advice about one machine.
pub(crate) struct Advice {
    machine: String,
    /// Whether the command that was refused has flags such as `--quota-mb` and `--reset`.
    is_activation: bool,
}

impl Advice {
    /// For `add`, `ship` and `activate`.
    pub(super) fn for_activation(machine: &str) -> Self {
        Self {
            is_activation: true,
            ..Self::new(machine)
        }
    }

    pub(crate) fn new(machine: &str) -> Self {
        Self {
            machine: shown(machine.as_bytes()),
            is_activation: false,
        }
    }

    /// Returns a client whose refusals carry this advice. A refusal without a remedy keeps the node's message.
    pub(crate) fn attach(self, client: &Client) -> Client {
        client.with_advice(move |remedy| self.message(remedy))
    }

    /// `None` if no action is known, so that the node's own advice is not lost.
    fn message(&self, remedy: &Remedy) -> Option<String> {
        let sentences = remedy
            .actions
            .iter()
            .filter_map(|action| self.sentence(*action));
        let sentences: Vec<String> = sentences.collect();
        (!sentences.is_empty()).then(|| format!("{}. {}", remedy.reason, sentences.join(". ")))
    }

    fn sentence(&self, action: Action) -> Option<String> {
        let machine = &self.machine;
        let flag_of_activate = |text: &str| {
            if self.is_activation {
                text.to_owned()
            } else {
                format!("{text} (see `rkv machine activate {machine} --help`)")
            }
        };
        Some(match action {
            Action::RaiseQuota => flag_of_activate("A higher --quota-mb gives it more room"),
            Action::RaiseFuel => flag_of_activate("A higher --fuel gives it more time"),
            Action::RaiseMemory => flag_of_activate("A higher --memory-mb gives it more room"),
            Action::LowerMemory => flag_of_activate("Lower --memory-mb, or give the node more"),
            Action::OmitQuota => "Leave out --quota-mb".to_owned(),
            Action::DeleteData => "Delete data; after deleting keys, run `rkv compact`".to_owned(),
            Action::FromSnapshot => flag_of_activate("--from-snapshot keeps every write"),
            Action::RestoreRollbackState => format!(
                "To keep the data, ship a corrected version that reads the present state. As a last resort, {} sets aside every \
                 write since the last activation, and can repeat timers and messages. It prints its plan first",
                restore_rollback_state(machine)
            ),
            Action::ResetState => flag_of_activate(&format!(
                "Under another name, the module runs beside this machine. --reset starts it here with an empty state, and \
                 keeps the present one for {}",
                restore_rollback_state(machine)
            )),
            Action::Force => "--force skips this check".to_owned(),
            Action::ForceLeaderSnapshot => {
                "--force starts from the leader's snapshot, and the other nodes then take its state"
                    .to_owned()
            }
            Action::ForceDiscardState => "--force gives the state up for good".to_owned(),
            Action::ForceResetState => {
                flag_of_activate("--reset --force starts with an empty state and loses all writes")
            }
            Action::Confirm => "--yes accepts that".to_owned(),
            Action::SkipCheck => {
                "Correct the module, or skip its check with --unchecked".to_owned()
            }
            Action::SkipTrial => "--untried switches without a trial".to_owned(),
            Action::OmitStrict => "Without --strict, that does not stop the switch".to_owned(),
            Action::Activate => {
                format!(
                    "`rkv machine ship {machine} SOURCE` replaces it, as does POST /machines/{machine}/activate"
                )
            }
            Action::AddMachine => format!("`rkv machine add {machine} MODULE` adds it"),
            _ => return None,
        })
    }
}

/// The command, in backticks, that returns a machine to its rollback state.
pub(crate) fn restore_rollback_state(machine: &str) -> String {
    format!("`rkv machine rollback {machine} --previous`")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn message(advice: &Advice, actions: &[&str]) -> Option<String> {
        let remedy = json!({ "reason": "no", "actions": actions });
        advice.message(&serde_json::from_value(remedy).unwrap())
    }

    #[test]
    fn known_remedies_in_a_server_error_become_advice_and_unknown_ones_are_skipped() {
        let advice = Advice::for_activation("jobs");
        assert_eq!(
            message(&advice, &["lower_memory", "newer", "force"]).unwrap(),
            "no. Lower --memory-mb, or give the node more. --force skips this check"
        );
        assert_eq!(message(&advice, &["newer"]), None);
    }

    #[test]
    fn rollback_advice_suggests_keeping_the_data_before_restoring_the_previous_state() {
        let advice = Advice::new("jobs");
        let told = message(&advice, &["restore_rollback_state"]).unwrap();
        assert!(told.starts_with("no. To keep the data, ship"), "{told}");
        assert!(told.contains("jobs --previous` sets aside every"), "{told}");
    }

    #[test]
    fn quota_advice_suggests_machine_activate_if_the_command_has_no_quota_flag() {
        let told = message(&Advice::new("jobs"), &["raise_quota"]).unwrap();
        assert!(told.contains("`rkv machine activate jobs "), "{told}");
    }
}
