//! Rewrites a large map in steps.

use super::{Map, Span};

const MAX_STEP_BYTES: u32 = 4 << 20;

/// A pass over all pairs with a prefix, in steps, with its position in the map.
///
/// Call [`start`](Self::start) in `adopt` and [`step`](Self::step) in `wake`, and ask for the next `wake`
/// with [`Map::wake_at`] until it is done. Commands run between the steps, so the module has to read both
/// layouts meanwhile, and write the new one.
#[derive(Debug, Clone, Copy)]
pub struct Migration<'a> {
    /// The beginning of the keys to visit.
    pub prefix: &'a [u8],
    /// The key that has the position while the migration runs. Must not begin with `prefix`.
    pub position_key: &'a [u8],
}

impl Migration<'_> {
    /// Begins with the first pair.
    pub fn start(&self, map: &mut Map) {
        map.set(self.position_key, self.prefix);
    }

    /// Whether it was started and is not done.
    #[must_use]
    pub fn is_running(&self, map: &Map) -> bool {
        map.get(self.position_key).is_some()
    }

    /// Calls `convert` with the key and value of the next pairs: at least one, and at most `max_pairs`.
    /// Returns whether another step is needed.
    pub fn step(
        &self,
        map: &mut Map,
        max_pairs: u32,
        mut convert: impl FnMut(&mut Map, &[u8], &[u8]),
    ) -> bool {
        let Some(position) = map.get(self.position_key) else {
            return false;
        };
        let rest = Span::prefix(self.prefix).starting_at(position);
        let page = map.page(&rest, false, max_pairs, MAX_STEP_BYTES);
        for (key, value) in &page.pairs {
            convert(map, key, value);
        }
        match page.pairs.last().filter(|_| page.more) {
            Some((last, _)) => map.set(self.position_key, &rest.after(last).start),
            None => map.delete(self.position_key),
        }
        page.more
    }
}
