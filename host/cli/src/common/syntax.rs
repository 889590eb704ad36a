//! The commands that advice names. `rkv fsm` keeps advising `rkv fsm`, and every other command advises `rkv machine`.

use rkv_client::machines::MAIN;

/// The family of commands that the user has typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Current,
    Fsm,
}

impl Syntax {
    /// The command, in backticks, that returns a machine to its rollback state.
    pub(crate) fn restore_rollback_state(self, machine: &str) -> String {
        match (self, machine) {
            (Self::Current, _) => format!("`rkv machine rollback {machine} --previous`"),
            (Self::Fsm, MAIN) => "`rkv fsm rollback --previous`".to_owned(),
            (Self::Fsm, _) => format!("`rkv fsm rollback --previous --machine {machine}`"),
        }
    }

    /// The command that ships a folder made by `new`.
    pub(crate) fn ship_new_folder(self, machine: &str, folder: &str, is_service: bool) -> String {
        match (self, is_service) {
            (Self::Current, _) => format!("rkv machine ship {machine} {folder}"),
            (Self::Fsm, true) => format!("rkv fsm ship {folder}"),
            (Self::Fsm, false) => format!("rkv fsm ship {folder} --machine NAME"),
        }
    }

    /// How the user picks another machine, as the subject of a sentence.
    pub(crate) fn another_machine(self) -> &'static str {
        match self {
            Self::Current => "Another machine name",
            Self::Fsm => "--machine NAME",
        }
    }

    /// How the user picks a machine that does not exist yet, as the subject of a sentence.
    pub(crate) fn new_machine(self) -> &'static str {
        match self {
            Self::Current => "`rkv machine ship` with a new name",
            Self::Fsm => "--machine with a new name",
        }
    }
}
