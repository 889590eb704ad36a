//! Discards history when the map approaches its quota. If the disks have no room for a call, the host reports a quota of zero.
//!
//! Above 75 % the oldest revisions are discarded, but enough stay for watches to keep up. Above 90 % the host refuses
//! puts, so there all of them go. That happens within the call that crosses the line: the host sees the map only
//! between calls.

use rkv_fsm::Context;
use rkv_fsm::stored::Map;
use rkv_kv_api::HistoryLimits;
use rkv_kv_api::snapshot::REVISIONS_PER_ENTRY;

use super::data::{MapData, nearly_full_bytes};
use super::garbage;
use super::header::Header;
use crate::change::Size;
use crate::data::Write;
use crate::{history, pace};

/// The garbage that is deleted between two measurements, and in one call. The latter exceeds what a request can add.
const ROUND: Size = Size {
    changes: 256,
    bytes: 1 << 20,
};
pub(super) const CALL: Size = Size {
    changes: 65_536,
    bytes: 16 << 20,
};

/// The revisions that one round discards at most. What they free is only known afterwards.
const ROUND_REVISIONS: usize = 32;

/// About what a change takes in the map beside its key and its value.
const CHANGE_BYTES: u64 = 64;

/// The header is written after the last measurement, and may grow by this much.
const HEADER_BYTES: u64 = 256;

fn full_bytes(quota_bytes: u64) -> u64 {
    (quota_bytes / 100 * 90).saturating_sub(HEADER_BYTES)
}

/// The history that stays until the map is full.
fn recent(quota_bytes: u64) -> HistoryLimits {
    HistoryLimits {
        changes: quota_bytes / 16_384,
        bytes: quota_bytes / 4,
    }
}

/// Discards history and deletes it, as far as the quota demands, and returns the deleted amount. Stops after `limit`, or after
/// one step if the map is not full. [`Header::is_collecting`] then stays set, so that a later call continues.
pub(super) fn make_room(map: &mut Map, header: &mut Header, limit: Size, now: &Context) -> Size {
    let round = Size {
        changes: ROUND.changes.min(limit.changes),
        bytes: ROUND.bytes.min(limit.bytes),
    };
    let mut deleted = Size::default();
    while deleted.changes < limit.changes && deleted.bytes < limit.bytes {
        let space = map.usage();
        let (used, quota) = (space.used_bytes, space.quota_bytes);
        let is_full = used > full_bytes(quota);
        if !is_full && (used <= nearly_full_bytes(quota) || header.has_waste()) {
            return deleted;
        }
        if !is_full && garbage::work(deleted) >= pace::STEP {
            break;
        }
        if header.forgotten == header.clean {
            let (goal, kept) = match is_full {
                true => (full_bytes(quota), HistoryLimits::default()),
                false => (nearly_full_bytes(quota), recent(quota)),
            };
            let mut data = MapData::new(&mut *map, *header);
            // Somewhat more, so that many commands share one round.
            if !forget_oldest(&mut data, used - goal + quota / 1_024, kept) {
                if !is_full || !history::newest_keeps(&data, 1) {
                    return deleted;
                }
                // This takes a revision, and the entry's command may need another.
                if header.head.revision + 2 > now.index.saturating_mul(REVISIONS_PER_ENTRY) {
                    break;
                }
                history::forget_all(&mut data);
            }
            *header = data.close();
        }
        header.is_collecting = true;
        let collected = garbage::collect(map, header, round);
        deleted.changes += collected.changes.max(1);
        deleted.bytes += collected.bytes;
    }
    header.is_collecting = true;
    deleted
}

/// Forgets old revisions of about `wanted` bytes, but leaves more than `kept`. Returns whether it has forgotten any.
fn forget_oldest(data: &mut impl Write, wanted: u64, kept: HistoryLimits) -> bool {
    let all = data.counts().history;
    if all.is_within(kept) {
        return false;
    }
    let mut cut = None;
    for (revision, rest) in data.revisions().skip(1).take(ROUND_REVISIONS) {
        if rest.is_within(kept) {
            break;
        }
        cut = Some((revision, rest));
        let gone = all - rest;
        if gone.bytes + CHANGE_BYTES * gone.changes >= wanted {
            break;
        }
    }
    if let Some((first, rest)) = cut {
        data.trim_to(first, rest);
    }
    cut.is_some()
}
