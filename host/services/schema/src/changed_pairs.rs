//! Finds the pairs in which a table or an index differs between two states, with bounded work and memory.

use std::io;

use rkv_tuple::{end_of, numbered};

use crate::{Pairs, Visit};

/// One side is read in pages of this cost.
const PAGE_COST: usize = 1 << 20;

/// The cost of reading a pair, in addition to its bytes.
const PAIR_COST: usize = 128;

/// A table or an index in one state. The id is `None` if the state lacks it.
pub(crate) type Side<'a, P> = (&'a P, Option<u32>);

/// Takes a key without its id, and its value on each side.
pub(crate) type VisitChange<'a> = &'a mut dyn FnMut(&[u8], [Option<&[u8]>; 2]);

/// Visits the keys whose values differ, and subtracts the cost of each pair that it reads from `budget`. Returns false if
/// the budget has run out before the end.
pub(crate) fn compare<P: Pairs>(
    [left, right]: [Side<'_, P>; 2],
    budget: &mut usize,
    visit: VisitChange<'_>,
) -> io::Result<bool> {
    let cost = |key: &[u8], value: &[u8]| key.len() + value.len() + PAIR_COST;
    let mut start = Vec::new();
    while *budget > 0 {
        let (mut page, mut page_cost) = (Vec::new(), 0);
        let mut end: Option<Vec<u8>> = None;
        scan(left, &start, None, &mut |key, value| {
            if page_cost >= PAGE_COST {
                end = Some(key.to_vec());
                return false;
            }
            page_cost += cost(key, value);
            page.push((key.to_vec(), value.to_vec()));
            true
        })?;
        *budget = budget.saturating_sub(page_cost);
        let (mut page, mut is_cut) = (page.into_iter().peekable(), false);
        scan(right, &start, end.as_deref(), &mut |key, value| {
            while let Some(only) = page.next_if(|(other, _)| other.as_slice() < key) {
                visit(&only.0, [Some(only.1.as_slice()), None]);
            }
            let other = page.next_if(|(other, _)| other.as_slice() == key);
            let other = other.as_ref().map(|(_, value)| value.as_slice());
            if other != Some(value) {
                visit(key, [other, Some(value)]);
            }
            *budget = budget.saturating_sub(cost(key, value));
            is_cut = *budget == 0;
            !is_cut
        })?;
        if is_cut {
            break;
        }
        for only in page {
            visit(&only.0, [Some(only.1.as_slice()), None]);
        }
        match end {
            Some(end) => start = end,
            None => return Ok(true),
        }
    }
    Ok(false)
}

/// All keys are without the id.
fn scan<P: Pairs>(
    (pairs, id): Side<'_, P>,
    start: &[u8],
    end: Option<&[u8]>,
    visit: Visit<'_>,
) -> io::Result<()> {
    let Some(prefix) = id.map(numbered) else {
        return Ok(());
    };
    let with_id = |key: &[u8]| [prefix.as_slice(), key].concat();
    let end = end.map_or_else(|| end_of(&prefix), with_id);
    pairs.scan(&with_id(start), &end, &mut |key, value| {
        visit(&key[prefix.len()..], value)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rkv_map::Map;

    use super::*;

    #[test]
    fn diffing_two_states_finds_each_changed_key_once_and_stops_when_over_budget() {
        let (mut rng, mut map) = (fastrand::Rng::with_seed(1), Map::default());
        let mut expected = BTreeMap::new();
        for row in 0..300 {
            let values = [(); 2].map(|()| rng.bool().then(|| vec![rng.u8(..2); PAGE_COST / 30]));
            for (id, value) in [1, 2].into_iter().zip(&values) {
                let key = [numbered(id), numbered(row)].concat();
                map.set(&key, value.as_deref()).unwrap();
            }
            if values[0] != values[1] {
                expected.insert(
                    numbered(row),
                    values.map(|value| value.map(|bytes| bytes[0])),
                );
            }
        }
        let view = map.view();
        let changes = |mut budget: usize| {
            let mut found = BTreeMap::new();
            let sides = [(&view, Some(1)), (&view, Some(2))];
            let is_complete = compare(sides, &mut budget, &mut |key, values| {
                let earlier = found.insert(
                    key.to_vec(),
                    values.map(|value| value.map(|bytes| bytes[0])),
                );
                assert_eq!(earlier, None);
            });
            (is_complete.unwrap(), found)
        };
        assert_eq!(changes(usize::MAX), (true, expected.clone()));
        let (is_complete, found) = changes(3 * PAGE_COST);
        assert!(!is_complete && !found.is_empty() && found.len() < expected.len());
        assert!(found.iter().all(|(key, values)| expected[key] == *values));
    }
}
