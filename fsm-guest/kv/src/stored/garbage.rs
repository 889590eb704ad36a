//! Deletes the blocks of discarded history, and the large values that their changes replaced.

use rkv_fsm::stored::{Map, Span};

use super::blocks::Block;
use super::header::Header;
use super::record::Value;
use super::{layout, numbers};
use crate::change::{Place, Size};
use crate::pace;

/// Garbage is deleted only from this amount on, so that many commands share one scan.
const WORTHWHILE: Size = Size {
    changes: 64,
    bytes: 1 << 20,
};

/// The garbage of one step. Each change may have a value that the host must read from its disk in order to delete it.
pub(super) const STEP: Size = Size {
    changes: 256,
    bytes: 4 << 20,
};

const MAX_PAGE_BYTES: u32 = 1 << 20;

/// The [work](crate::pace) of deleting garbage.
pub(super) fn work(size: Size) -> u64 {
    (size.changes * pace::STEP / STEP.changes).max(size.bytes * pace::STEP / STEP.bytes)
}

/// Deletes garbage if there is enough: at least one block, and further ones until `budget` is used. Returns the amount.
pub(super) fn collect(map: &mut Map, header: &mut Header, budget: Size) -> Size {
    let garbage = header.forgotten - header.clean;
    header.is_collecting |=
        garbage.changes >= WORTHWHILE.changes || garbage.bytes >= WORTHWHILE.bytes;
    if !header.is_collecting {
        return Size::default();
    }
    let end = Place::start_of(header.head.first);
    let span = Span::between(layout::block(header.collected), layout::block(end));
    let page = map.page(&span, false, budget.changes as u32, MAX_PAGE_BYTES);
    let (mut deleted, mut freed, mut has_more) = (Size::default(), Vec::new(), page.more);
    for pair in page.pairs {
        if deleted.changes >= budget.changes || deleted.bytes >= budget.bytes {
            has_more = true;
            break;
        }
        deleted.bytes += pair.1.len() as u64;
        let mut block = Block::of_pair(pair);
        while let Some(change) = block.take() {
            deleted.changes += 1;
            if let Some(Value::Apart { number, length }) = change.before.map(Value::of) {
                map.delete(&layout::value(number));
                freed.push(number);
                deleted.bytes += length as u64;
            }
        }
        map.delete(&layout::block(block.last));
        header.collected = block.last;
    }
    numbers::release(map, &freed);
    if !has_more {
        header.clean = header.forgotten;
        header.is_collecting = false;
    }
    deleted
}
