//! Decides what a snapshot file contains for one state machine. The writer only executes the plan.

use super::Provenance;

/// What a snapshot is written for.
#[derive(Debug, Clone)]
pub enum Purpose {
    /// A snapshot that this node keeps. It has the state at the last checkpoint that asked for a snapshot, or else
    /// the current state.
    Keep,
    /// A copy of the current state, which is deleted when its last reader closes it. A backup also records its
    /// origin.
    Copy(Option<Provenance>),
    /// A temporary copy for another node of the cluster, which has to start its stored machines at their last flush
    /// points.
    Transfer,
}

/// The condition of a state machine at the entry of the snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// The state is in the module's memory, or the machine has no module.
    InMemory,
    /// The state is in a map.
    Stored {
        /// What the machine has applied since the map's last flush point.
        since_flush_point: SinceFlushPoint,
    },
    /// The machine has no state, or has failed to write it or to read it back.
    Failed {
        /// Whether the map is damaged, or differs from the maps of the majority.
        is_map_wrong: bool,
        /// Whether the file already has a log suffix of this machine, which cannot be taken back.
        has_suffix: bool,
    },
}

/// What a stored machine has applied since its last flush point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SinceFlushPoint {
    Nothing,
    /// Only entries that do not call the module, such as changes of the members.
    OtherEntries,
    Commands,
}

/// The form in which the file has the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// The module's own snapshot of its memory.
    Heap,
    /// The pairs of the map at the entry of the snapshot.
    Pairs,
    /// The pairs of the map at its last flush point.
    PairsAtFlushPoint,
    /// A reference to the map's file, which is at the last flush point or later.
    MapRef,
    /// The machine's part of the node's newest snapshot.
    LastGood(LastGoodMap),
}

/// How to handle a map that the last good part refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastGoodMap {
    /// The file refers to the map again.
    Ref,
    /// The file gets the pairs of the map.
    Pairs,
    /// The file cannot be written: a map has no earlier state to fall back to.
    Unusable,
}

/// Where the file has the machine's entries between its [`Content`] and the entry of the snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Suffix {
    None,
    /// Before the states of all machines, because newer snapshots may let the log be purged while a large map is
    /// written.
    First,
    /// After the state of the machine.
    Last,
}

/// How to write the part of one state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) content: Content,
    pub(super) suffix: Suffix,
}

/// Plans the part of a machine. `None` if the file already has a log suffix that does not continue the last good part.
pub(super) fn plan(purpose: &Purpose, condition: Condition) -> Option<Plan> {
    use Condition::{Failed, InMemory, Stored};
    use Purpose::{Copy, Keep, Transfer};

    let (content, suffix) = match (condition, purpose) {
        (InMemory, _) => (Content::Heap, Suffix::None),

        // All nodes of a restored cluster start from the same file, so a backup need not be at a flush point.
        (Stored { .. }, Copy(_)) => (Content::Pairs, Suffix::None),
        // The peer starts a new instance of the module. That is only correct at a position where the other nodes also
        // have a new instance: a flush point.
        (Stored { since_flush_point }, Transfer) => match since_flush_point {
            SinceFlushPoint::Commands => (Content::PairsAtFlushPoint, Suffix::First),
            SinceFlushPoint::Nothing | SinceFlushPoint::OtherEntries => {
                (Content::Pairs, Suffix::None)
            }
        },
        (Stored { since_flush_point }, Keep) => match since_flush_point {
            SinceFlushPoint::Nothing => (Content::MapRef, Suffix::None),
            SinceFlushPoint::OtherEntries | SinceFlushPoint::Commands => {
                (Content::MapRef, Suffix::Last)
            }
        },

        (Failed { has_suffix, .. }, _) if has_suffix => return None,
        (Failed { .. }, Keep) => (Content::LastGood(LastGoodMap::Ref), Suffix::Last),
        (Failed { is_map_wrong, .. }, Copy(_) | Transfer) if is_map_wrong => {
            (Content::LastGood(LastGoodMap::Unusable), Suffix::Last)
        }
        (Failed { .. }, Copy(_) | Transfer) => {
            (Content::LastGood(LastGoodMap::Pairs), Suffix::Last)
        }
    };
    Some(Plan { content, suffix })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_snapshot_plan_depends_on_the_purpose_and_the_condition_of_the_machine() {
        use Content::{Heap, LastGood, MapRef, Pairs, PairsAtFlushPoint};

        let stored = |since_flush_point| Condition::Stored { since_flush_point };
        let failed = |is_map_wrong, has_suffix| Condition::Failed {
            is_map_wrong,
            has_suffix,
        };
        let with = |suffix| move |content| Some(Plan { content, suffix });
        let (alone, first, last) = (with(Suffix::None), with(Suffix::First), with(Suffix::Last));
        let [by_ref, copied, unusable] =
            [LastGoodMap::Ref, LastGoodMap::Pairs, LastGoodMap::Unusable]
                .map(|outcome| last(LastGood(outcome)));
        let purposes = [Purpose::Keep, Purpose::Copy(None), Purpose::Transfer];
        #[rustfmt::skip]
        let table = [
            (Condition::InMemory,            [alone(Heap),   alone(Heap),  alone(Heap)]),
            (stored(SinceFlushPoint::Nothing),      [alone(MapRef), alone(Pairs), alone(Pairs)]),
            (stored(SinceFlushPoint::OtherEntries), [last(MapRef),  alone(Pairs), alone(Pairs)]),
            (stored(SinceFlushPoint::Commands),     [last(MapRef),  alone(Pairs), first(PairsAtFlushPoint)]),
            (failed(false, false),           [by_ref,        copied,       copied]),
            (failed(true, false),            [by_ref,        unusable,     unusable]),
            (failed(false, true),            [None; 3]),
        ];
        for (condition, expected) in table {
            let planned = purposes.each_ref().map(|purpose| plan(purpose, condition));
            assert_eq!(planned, expected, "{condition:?}");
        }
    }
}
