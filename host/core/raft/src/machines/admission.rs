//! Decides whether a leader proposes a command, lets it wait for room on the disks, or refuses it.

use crate::base::{ClientCommand, ProposeError};
use crate::node::{Queueing, Shortage};

/// During a disk shortage, a larger command is refused without testing whether it shrinks the state.
const MAX_TRIAL_BYTES: usize = 4 << 10;

/// A command that cannot grow the state is never refused for lack of room up to this size, so that deletes always work.
const MAX_ESSENTIAL_BYTES: usize = 1 << 10;

/// The effect that a command can have on the disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// Renews leases, which would expire in a queue.
    Renewal,
    /// Is short and cannot grow the state, like a delete or a tick.
    Essential,
    /// Cannot grow the state, but can fill the log.
    Bulky,
    /// Grows the store.
    Growing,
    /// Only applying it shows whether it grows or shrinks the state of its module.
    Opaque { is_short: bool },
}

impl Class {
    pub(super) fn of(command: &ClientCommand) -> Self {
        let bytes = command.bytes.len();
        match command.is_small {
            true if command.is_renewal => Self::Renewal,
            true if bytes <= MAX_ESSENTIAL_BYTES => Self::Essential,
            true => Self::Bulky,
            false if command.protocol.is_some() => Self::Growing,
            false => Self::Opaque {
                is_short: bytes <= MAX_TRIAL_BYTES,
            },
        }
    }

    /// A class that waits for all that any of the commands waits for, and is refused whenever any of them is.
    pub(super) fn of_all(commands: &[ClientCommand]) -> Self {
        let classes = commands.iter().map(Self::of);
        classes.fold(Self::Bulky, |strictest, class| match (strictest, class) {
            (Self::Growing, _) | (_, Self::Growing) => Self::Growing,
            (_, Self::Opaque { .. }) => Self::Opaque { is_short: false },
            _ => strictest,
        })
    }

    pub(super) fn can_grow(self) -> bool {
        matches!(self, Self::Growing | Self::Opaque { .. })
    }
}

/// A condition for which a command waits. If a wait for room times out, the command may be refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    MeasuredDisks,
    StateRoom,
    LogRoom,
    FlushRoom(Queueing),
}

/// The machine and the disks, after a command has waited.
pub(super) struct Room {
    /// Whether a client has raised the alarm NOSPACE for this machine.
    pub(super) has_alarm: bool,
    pub(super) is_stored: bool,
    /// The bytes in use, and the use above which the machine is full.
    pub(super) used: u64,
    pub(super) limit: u64,
    pub(super) shortage: Option<Shortage>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    Admit,
    /// Wait for these in order, and ask again.
    Wait(&'static [Wait]),
    Refuse(ProposeError),
    /// Refuse for this reason, with the advice to raise the quota.
    OverQuota(String),
}

/// `room` is `None` until the command has waited, because a shortage can begin or end meanwhile.
pub(super) fn decide(class: Class, room: Option<&Room>) -> Verdict {
    use Queueing::{Ahead, OrProceed, OrRefuse};
    use Wait::{FlushRoom, LogRoom, MeasuredDisks, StateRoom};

    let Some(room) = room else {
        return Verdict::Wait(match class {
            Class::Renewal => &[FlushRoom(Ahead)],
            Class::Essential => &[MeasuredDisks, FlushRoom(OrProceed)],
            Class::Bulky => &[MeasuredDisks, LogRoom, FlushRoom(OrRefuse)],
            Class::Growing | Class::Opaque { .. } => {
                &[MeasuredDisks, StateRoom, LogRoom, FlushRoom(OrRefuse)]
            }
        });
    };
    let (used, limit) = (room.used, room.limit);
    let reason = match (class, &room.shortage) {
        _ if !class.can_grow() => return Verdict::Admit,
        _ if room.has_alarm => {
            "a client has raised the alarm NOSPACE: end it with `etcdctl alarm disarm`".to_owned()
        }
        _ if used > limit && !room.is_stored => {
            return Verdict::Refuse(ProposeError::Full { used, limit });
        }
        // Even deletes grow the store's history at first. Other stored machines enforce their quota as they apply a command.
        (Class::Growing, _) if used > limit => {
            return Verdict::OverQuota(format!(
                "the store has {used} bytes, more than 90 % of its quota"
            ));
        }
        (_, None) => return Verdict::Admit,
        (Class::Growing, Some(shortage)) => shortage.reason.clone(),
        (Class::Opaque { is_short: true }, Some(shortage)) if shortage.allows_trials => {
            return Verdict::Admit;
        }
        (_, Some(Shortage { reason, .. })) => format!(
            "{reason}. Root can still send a command that deletes data, with `rkv machine call --deletes`"
        ),
    };
    Verdict::Refuse(ProposeError::NoRoom(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A command with so many bytes, and a room. Each word sets one of their properties.
    fn case(bytes: usize, words: &str) -> (Class, Room) {
        let has = |word| words.split(' ').any(|other| other == word);
        let command = ClientCommand {
            bytes: vec![0; bytes].into(),
            protocol: has("kv").then(String::new),
            is_small: has("small"),
            is_renewal: has("renewal"),
            ..ClientCommand::default()
        };
        let room = Room {
            has_alarm: has("alarm"),
            is_stored: !has("memory"),
            used: 9 + u64::from(has("full")),
            limit: 9,
            shortage: has("short").then(|| Shortage {
                reason: "no disk".to_owned(),
                allows_trials: !has("no-trials"),
            }),
        };
        (Class::of(&command), room)
    }

    #[test]
    fn a_command_waits_only_for_the_resources_that_its_kind_and_size_can_exhaust() {
        use Queueing::*;
        use Wait::*;
        const ALL: &[Wait] = &[MeasuredDisks, StateRoom, LogRoom, FlushRoom(OrRefuse)];
        let table: [(_, _, &[Wait]); 5] = [
            (9_000, "kv small renewal", &[FlushRoom(Ahead)]),
            (1_024, "small", &[MeasuredDisks, FlushRoom(OrProceed)]),
            (
                1_025,
                "small",
                &[MeasuredDisks, LogRoom, FlushRoom(OrRefuse)],
            ),
            (1, "kv", ALL),
            (1, "", ALL),
        ];
        for (bytes, words, waits) in table {
            let (class, _) = case(bytes, words);
            assert_eq!(decide(class, None), Verdict::Wait(waits), "{words}");
        }
    }

    #[test]
    fn a_quota_alarm_or_low_disk_refuses_only_commands_that_can_grow_the_state() {
        for (bytes, words, expected) in [
            (1, "kv", "Admit"),
            (1, "kv small renewal alarm full short", "Admit"),
            (1, "small memory alarm full short no-trials", "Admit"),
            (9_000, "kv small alarm full short", "Admit"),
            (1, "kv alarm full short", "NOSPACE"),
            (1, "memory alarm full", "NOSPACE"),
            (1, "memory full short", "Full { used: 10, limit: 9 }"),
            (1, "kv memory full", "Full { used: 10, limit: 9 }"),
            (1, "kv full short", "90 % of its quota"),
            (1, "kv full", "OverQuota"),
            (1, "full", "Admit"),
            (1, "kv short", "NoRoom(\"no disk\")"),
            (4_096, "full short", "Admit"),
            (4_097, "short", "no disk. Root can"),
            (1, "short no-trials", "no disk. Root can"),
            (1, "memory short", "Admit"),
        ] {
            let (class, room) = case(bytes, words);
            let verdict = format!("{:?}", decide(class, Some(&room)));
            assert!(verdict.contains(expected), "{words}: {verdict}");
        }
    }
}
