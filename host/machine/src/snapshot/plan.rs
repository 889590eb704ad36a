//! Decides what a snapshot file has of one state machine. The writer carries the plan out, and decides nothing.

use super::backup::Provenance;

/// What a snapshot is written for.
#[derive(Debug, Clone)]
pub enum Purpose {
    /// This node keeps it. It has the state at the last checkpoint that asked for one, or else the present one.
    Keep,
    /// A copy of the present state, which is deleted when its last reader closes it. A backup says where it is from.
    Copy(Option<Provenance>),
    /// Such a copy for another node of the cluster, which has to start its stored machines at their last cuts.
    Transfer,
}

/// The condition of a state machine at the entry of the snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// The state is in the module's memory, or the machine has no module.
    InMemory,
    /// The state is in a map.
    Stored {
        /// What the machine has applied since the last cut of the map.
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

/// What a stored machine has applied since its last cut.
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
    /// The pairs of the map at its last cut.
    PairsAtFlushPoint,
    /// The name of the map's file, which has at least the last cut.
    MapRef,
    /// The machine's part of the node's newest snapshot.
    LastGood(LastGoodMap),
}

/// What becomes of a map that the last good part refers to.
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
    /// Before all states. By the end of a large map, newer snapshots may have let the log be purged.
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

/// Why a failed machine prevents the whole snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Before log version 6, every machine in a file has to be at the same entry.
    MayNotLag,
    /// The suffix in the file does not continue the last good part.
    OtherSuffix,
}

/// Plans the part of a machine. `may_lag` tells whether the log version allows a log suffix.
pub(super) fn plan(
    purpose: &Purpose,
    condition: Condition,
    may_lag: bool,
) -> Result<Plan, Refusal> {
    use Condition::{Failed, InMemory, Stored};
    use Purpose::{Copy, Keep, Transfer};

    let (content, suffix) = match (condition, purpose) {
        (InMemory, _) => (Content::Heap, Suffix::None),

        // All nodes of a restored cluster start from the same file, so a backup need not be at a cut.
        (Stored { .. }, Copy(_)) => (Content::Pairs, Suffix::None),
        // A peer starts a new instance of the module. That is correct only where the other nodes have a new one, too.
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

        (Failed { .. }, _) if !may_lag => return Err(Refusal::MayNotLag),
        (Failed { has_suffix, .. }, _) if has_suffix => return Err(Refusal::OtherSuffix),
        (Failed { .. }, Keep) => (Content::LastGood(LastGoodMap::Ref), Suffix::Last),
        (Failed { is_map_wrong, .. }, Copy(_) | Transfer) => match is_map_wrong {
            true => (Content::LastGood(LastGoodMap::Unusable), Suffix::Last),
            false => (Content::LastGood(LastGoodMap::Pairs), Suffix::Last),
        },
    };
    Ok(Plan { content, suffix })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_purpose_and_condition_has_its_plan() {
        use Content::{Heap, LastGood, MapRef, Pairs, PairsAtFlushPoint};

        let stored = |since_flush_point| Condition::Stored { since_flush_point };
        let failed = |is_map_wrong, has_suffix| Condition::Failed {
            is_map_wrong,
            has_suffix,
        };
        let with = |suffix| move |content| Ok(Plan { content, suffix });
        let (alone, first, last) = (with(Suffix::None), with(Suffix::First), with(Suffix::Last));
        let [by_ref, copied, unusable] =
            [LastGoodMap::Ref, LastGoodMap::Pairs, LastGoodMap::Unusable]
                .map(|it| last(LastGood(it)));
        let purposes = [Purpose::Keep, Purpose::Copy(None), Purpose::Transfer];
        #[rustfmt::skip]
        let table = [
            (Condition::InMemory,            [alone(Heap),   alone(Heap),  alone(Heap)]),
            (stored(SinceFlushPoint::Nothing),      [alone(MapRef), alone(Pairs), alone(Pairs)]),
            (stored(SinceFlushPoint::OtherEntries), [last(MapRef),  alone(Pairs), alone(Pairs)]),
            (stored(SinceFlushPoint::Commands),     [last(MapRef),  alone(Pairs), first(PairsAtFlushPoint)]),
            (failed(false, false),           [by_ref,        copied,       copied]),
            (failed(true, false),            [by_ref,        unusable,     unusable]),
            (failed(false, true),            [Err(Refusal::OtherSuffix); 3]),
        ];
        for (condition, expected) in table {
            let planned = purposes.each_ref().map(|it| plan(it, condition, true));
            assert_eq!(planned, expected, "{condition:?}");
        }
        for purpose in &purposes {
            assert_eq!(plan(purpose, Condition::InMemory, false), alone(Heap));
            let refused = plan(purpose, failed(false, false), false);
            assert_eq!(refused, Err(Refusal::MayNotLag));
        }
    }
}
