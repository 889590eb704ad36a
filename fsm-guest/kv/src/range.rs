//! Reading keys.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use rkv_kv_api::Refusal;
use rkv_kv_api::etcd::{RangeRequest, RangeResponse, SortOrder, SortTarget};

use crate::data::{Pair, Read};
use crate::history::{self, Changed};
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::record::Record;

/// The estimated number of keys in a range without a limit. It sizes the first page of the scan.
const EXPECTED_KEYS: usize = 64;

/// The largest first page of the scan of a piece.
const MAX_EXPECTED_KEYS: usize = 256;

/// The sorter collects twice the limit plus this many keys before it sorts them and drops the surplus.
const SORTED_AT_ONCE: usize = 16;

/// Reads a range. Without sorting, the response ends with `more` set when it has `max_bytes`.
pub(crate) fn range<D: Read>(
    data: &D,
    request: &RangeRequest,
    max_bytes: usize,
) -> Result<RangeResponse, Refusal> {
    let range = KeyRange::new(&request.key, &request.range_end)?;
    let (order, target) = sorting(request)?;
    let revision = history::past_revision(data, request.revision)?;
    let view = View {
        data,
        range,
        changed: history::changed_after(data, revision, range),
    };
    let limit = usize::try_from(request.limit)
        .ok()
        .filter(|&limit| limit > 0);
    let mut page = Page {
        data,
        request,
        left: limit.unwrap_or(usize::MAX),
        bytes_left: max_bytes,
        response: RangeResponse::default(),
    };
    let is_sorted = target == SortTarget::Key && order != SortOrder::Descend;
    // One key more than the limit shows whether `more` must be set.
    let kept = page.left.saturating_add(1);
    let mut sorter = (!is_sorted).then(|| Sorter {
        data,
        order,
        target,
        kept,
        items: Vec::new(),
    });
    let piece = usize::try_from(request.max_visited).unwrap_or_default();
    let expected = match limit {
        _ if request.count_only => 1,
        Some(_) if is_sorted && piece == 0 => kept,
        // A piece with large values ends early.
        Some(_) if is_sorted => kept.min(piece + 1).min(MAX_EXPECTED_KEYS),
        _ if piece > 0 && piece < MAX_EXPECTED_KEYS => piece + 1,
        _ => EXPECTED_KEYS,
    };
    let mut may_count = true;
    for item in view.items(expected) {
        let visited = page.response.count;
        if request.max_visited > 0 && (visited == request.max_visited || page.is_full_for(&item)) {
            page.response.next_key = item.0.into_owned();
            break;
        }
        if request.count_only || !is_wanted(request, &*item.1) {
        } else if let Some(sorter) = &mut sorter {
            page.response.count += 1;
            sorter.add(item);
            continue;
        } else {
            page.add(&item);
            if page.response.more && request.no_count {
                break;
            }
        }
        if (request.count_only || page.response.more) && std::mem::take(&mut may_count) {
            let allowed = match request.max_visited {
                ..=0 => u64::MAX,
                max => (max.max(request.max_counted) - visited) as u64,
            };
            if let Some(rest) = view.count_from(&item.0, allowed) {
                page.response.count += rest as i64;
                break;
            }
        }
        page.response.count += 1;
    }
    if request.no_count {
        page.response.count = 0;
    }
    if let Some(sorter) = sorter {
        sorter.fill(&mut page)?;
    }
    Ok(page.response)
}

fn sorting(request: &RangeRequest) -> Result<(SortOrder, SortTarget), Refusal> {
    let order = SortOrder::try_from(request.sort_order).map_err(|_| Refusal::InvalidSort)?;
    let target = SortTarget::try_from(request.sort_target).map_err(|_| Refusal::InvalidSort)?;
    Ok((order, target))
}

/// Validates the parts of a request that do not depend on the state.
pub(crate) fn check_range(request: &RangeRequest) -> Result<(), Refusal> {
    KeyRange::new(&request.key, &request.range_end)?;
    sorting(request).map(drop)
}

/// A range as it was at a revision.
struct View<'a, D: Read> {
    data: &'a D,
    range: KeyRange<'a>,
    /// The keys of the range that have changed after that revision.
    changed: BTreeMap<Key, Changed<D::Record>>,
}

impl<D: Read> View<'_, D> {
    /// Its keys in order.
    fn items(&self, expected: usize) -> impl Iterator<Item = Pair<'_, D::Record>> {
        let then = self.changed.iter().filter_map(|(key, changed)| {
            Some((
                Cow::Borrowed(key.as_bytes()),
                Cow::Borrowed(changed.then.as_ref()?),
            ))
        });
        let (mut then, mut now) = (
            then.peekable(),
            self.range.pairs(self.data, expected).fuse(),
        );
        let mut unchanged = None;
        std::iter::from_fn(move || {
            if self.changed.is_empty() {
                return now.next();
            }
            if unchanged.is_none() {
                unchanged = now.find(|(key, _)| !self.changed.contains_key(&Key::from(&**key)));
            }
            match (then.peek(), &unchanged) {
                (Some(earlier), Some(later)) if earlier.0 < later.0 => then.next(),
                (_, Some(_)) => unchanged.take(),
                (_, None) => then.next(),
            }
        })
    }

    /// Counts the keys from `start` on. `None` if there are more than `allowed`, or if counting is no faster than
    /// iterating.
    fn count_from(&self, start: &[u8], allowed: u64) -> Option<u64> {
        if self.range.single().is_some() {
            return None;
        }
        // With this many current keys, the range had more than `allowed` even if all changed keys were created later.
        let at_most = allowed.saturating_add(1 + self.changed.len() as u64);
        let mut count = self.data.count(start, self.range.end(), at_most)?;
        for (_, changed) in self.changed.range(Key::from(start)..) {
            count = count + u64::from(changed.then.is_some()) - u64::from(changed.exists_now);
        }
        (count <= allowed).then_some(count)
    }
}

/// A response that is being filled.
struct Page<'a, D> {
    data: &'a D,
    request: &'a RangeRequest,
    /// Keys that still fit.
    left: usize,
    bytes_left: usize,
    response: RangeResponse,
}

impl<D: Read> Page<'_, D> {
    fn bytes(&self, (key, record): &Pair<'_, D::Record>) -> usize {
        match self.request.keys_only {
            true => key.len(),
            false => key.len() + record.value_len(),
        }
    }

    /// Whether the page is below its limit of keys, but has too many bytes to take `item`.
    fn is_full_for(&self, item: &Pair<'_, D::Record>) -> bool {
        let is_wanted = !self.request.count_only && is_wanted(self.request, &*item.1);
        is_wanted
            && self.left > 0
            && !self.response.kvs.is_empty()
            && self.bytes(item) > self.bytes_left
    }

    fn add(&mut self, item: &Pair<'_, D::Record>) {
        let is_first = self.response.kvs.is_empty();
        if self.response.more || self.left == 0 || (!is_first && self.bytes(item) > self.bytes_left)
        {
            self.response.more = true;
            return;
        }
        let kv = self.data.to_kv(&item.0, &item.1, self.request.keys_only);
        self.left -= 1;
        self.bytes_left = self
            .bytes_left
            .saturating_sub(kv.key.len() + kv.value.len());
        self.response.kvs.push(kv);
    }
}

/// Whether the revisions of a record are within the bounds of a request. 0 is no bound.
fn is_wanted(request: &RangeRequest, record: &impl Record) -> bool {
    let is_within = |revision: u64, min: i64, max: i64| {
        let revision = revision as i64;
        revision >= min && (max == 0 || revision <= max)
    };
    let bounds = request.min_mod_revision
        | request.max_mod_revision
        | request.min_create_revision
        | request.max_create_revision;
    // Most requests have no bounds, and need not decode the record.
    if bounds == 0 {
        return true;
    }
    let meta = record.meta();
    is_within(
        meta.mod_revision,
        request.min_mod_revision,
        request.max_mod_revision,
    ) && is_within(
        meta.create_revision,
        request.min_create_revision,
        request.max_create_revision,
    )
}

/// A key to be sorted, with its value if sorting needs that and it had to be loaded.
type Sortable<'a, R> = (Pair<'a, R>, Option<Vec<u8>>);

/// Collects the first keys of a range in a sort order other than the order of the keys.
struct Sorter<'a, D: Read> {
    data: &'a D,
    order: SortOrder,
    target: SortTarget,
    /// The number of keys to keep.
    kept: usize,
    items: Vec<Sortable<'a, D::Record>>,
}

impl<'a, D: Read> Sorter<'a, D> {
    fn add(&mut self, item: Pair<'a, D::Record>) {
        let loaded = match (self.target == SortTarget::Value).then(|| self.data.value(&item.1)) {
            Some(Cow::Owned(value)) => Some(value),
            _ => None,
        };
        self.items.push((item, loaded));
        if self.items.len() > self.kept.saturating_mul(2).saturating_add(SORTED_AT_ONCE) {
            self.sort();
        }
    }

    /// A sorted response cannot be continued, so it is refused instead of truncated.
    fn fill(mut self, page: &mut Page<'_, D>) -> Result<(), Refusal> {
        self.sort();
        let wanted = self.items.len().min(page.left);
        self.items.iter().for_each(|(item, _)| page.add(item));
        match page.response.kvs.len() < wanted {
            true => Err(Refusal::AnswerTooLarge),
            false => Ok(()),
        }
    }

    /// Stable, so equal ones stay in the order of their keys.
    fn sort(&mut self) {
        let mut items = std::mem::take(&mut self.items);
        items.sort_by(|left, right| match self.order {
            SortOrder::Descend => self.compare(right, left),
            SortOrder::None | SortOrder::Ascend => self.compare(left, right),
        });
        items.truncate(self.kept);
        self.items = items;
    }

    fn compare(&self, left: &Sortable<'_, D::Record>, right: &Sortable<'_, D::Record>) -> Ordering {
        let meta = |((_, record), _): &Sortable<'_, D::Record>| record.meta();
        match self.target {
            SortTarget::Key => left.0.0.cmp(&right.0.0),
            SortTarget::Version => meta(left).version.cmp(&meta(right).version),
            SortTarget::Create => meta(left).create_revision.cmp(&meta(right).create_revision),
            SortTarget::Mod => meta(left).mod_revision.cmp(&meta(right).mod_revision),
            SortTarget::Value => self.value(left).cmp(&self.value(right)),
        }
    }

    fn value<'b>(&self, ((_, record), loaded): &'b Sortable<'_, D::Record>) -> Cow<'b, [u8]> {
        loaded
            .as_deref()
            .map_or_else(|| self.data.value(record), Cow::Borrowed)
    }
}
