//! Reads a whole file in key order, one piece at a time between flushes, and checks it against the
//! map's stats. Flushes that change the part already read are taken into account. A walk can also
//! copy the pairs into a new file, which shrinks the map.

use std::ops::Bound::{Included, Unbounded};

use crate::home::Home;
use crate::key::Write;
use crate::stats::LIVE;
use crate::tree::{Reader, Tree, Writer};
use crate::{MapError, Operation, Reservation, Stats, Tally};

/// The bytes that one step reads.
const PIECE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };

/// Checks a whole commit: the checksum, the order and the reachability of each pair, and their sum.
pub(crate) fn scrub(reader: &Reader, stats: &Stats) -> Result<(), MapError> {
    let mut walk = Walk::default();
    while walk.step(reader)? {}
    walk.finish(reader, stats).map(drop)
}

#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// The first key that was not read yet.
    next: Vec<u8>,
    /// The tally of the module's pairs before `next`.
    tally: Tally,
    copy: Option<Copy>,
}

/// The new file that a walk fills. Deleted on drop.
#[derive(Debug)]
struct Copy {
    tree: Tree,
    home: Home,
    room: Reservation,
}

impl Copy {
    /// Returns whether the commit succeeded. A failure aborts the copy, but does not affect the
    /// map.
    fn commit(&mut self, write: impl FnOnce(&mut Writer<'_>) -> Result<(), MapError>) -> bool {
        let written = self
            .home
            .wait_for_space
            .suspended(|| self.tree.commit(write));
        let taken = self.home.folder.allocated(&self.home.name_of_copy());
        self.room.written(taken.unwrap_or_default());
        written.inspect_err(give_up).is_ok()
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        // The copy is already gone if it has replaced the file. After other errors, the next start
        // deletes it.
        let _ = self.home.folder.remove(&self.home.name_of_copy());
    }
}

impl Walk {
    /// Starts a walk that copies the file in `home`, if the file is lost or far larger than its
    /// data, and the disk has room.
    pub(crate) fn copying(home: &Home, stats: &Stats, is_lost: bool) -> Option<Self> {
        let data = stats.data_bytes();
        let is_bloated = home.budget.disk().is_bloated(home.allocated(), data);
        if !(is_bloated || is_lost) || !home.may_shrink() {
            return None;
        }
        let room = home.budget.reserve(Operation::Shrink { data }).ok()?;
        home.postpone_shrinking();
        let create = || Tree::create(home.create_copy()?, Some(home));
        let tree = home
            .wait_for_space
            .suspended(create)
            .inspect_err(give_up)
            .ok()?;
        let home = home.clone();
        Some(Self {
            copy: Some(Copy { tree, home, room }),
            ..Self::default()
        })
    }

    fn write_copy(&mut self, writes: &[Write<'_>]) {
        let write = |writer: &mut Writer<'_>| writer.write_all(writes.iter().copied());
        self.copy.take_if(|copy| !copy.commit(write));
    }

    /// Updates the tally and the copy with the writes of the commit after `before`. `writes` must
    /// be in key order.
    pub(crate) fn follow<'a>(
        &mut self,
        before: &Reader,
        writes: impl Iterator<Item = Write<'a>>,
    ) -> Result<(), MapError> {
        let behind: Vec<_> = writes.take_while(|(key, _)| **key < *self.next).collect();
        for (key, value) in behind.iter().filter(|(key, _)| key.starts_with(&[LIVE])) {
            self.tally.replace(key, before.get(key)?.as_deref(), *value);
        }
        self.write_copy(&behind);
        Ok(())
    }

    /// Reads a piece. Returns whether there is more.
    pub(crate) fn step(&mut self, reader: &Reader) -> Result<bool, MapError> {
        let (mut piece, mut bytes, mut next) = (Vec::new(), 0, None);
        let mut is_reachable = true;
        reader.scan((Included(&self.next), Unbounded), false, |key, value| {
            if bytes >= PIECE_BYTES {
                next = Some(key.to_vec());
                return false;
            }
            bytes += key.len() + value.len();
            if key.starts_with(&[LIVE]) {
                self.tally.replace(key, None, Some(value));
            }
            // A scan ignores the keys in branch pages, which a lookup follows.
            is_reachable = matches!(reader.get(key), Ok(Some(_)));
            piece.extend(self.copy.is_some().then(|| (key.to_vec(), value.to_vec())));
            is_reachable
        })?;
        if !is_reachable {
            let error = MapError::damaged("a lookup does not find one of its keys");
            return Err(reader.damage().explain(error));
        }
        let piece = piece
            .iter()
            .map(|(key, value)| (&key[..], Some(&value[..])));
        self.write_copy(&piece.collect::<Vec<_>>());
        match next {
            Some(next) if next <= self.next => {
                Err(reader.damage().explain(MapError::out_of_order()))
            }
            Some(next) => {
                self.next = next;
                Ok(true)
            }
            None => Ok(false),
        }
    }

    /// Checks the tally. If there is a complete copy, replaces the file with it and returns it.
    pub(crate) fn finish(
        mut self,
        reader: &Reader,
        stats: &Stats,
    ) -> Result<Option<Tree>, MapError> {
        if self.tally != stats.live {
            return Err(reader.damage().explain(MapError::damaged(format!(
                "its {} pairs do not have the sum of the {} that were written",
                self.tally.pairs, stats.live.pairs
            ))));
        }
        let Some(copy) = &mut self.copy else {
            return Ok(None);
        };
        let meta = reader.meta()?;
        let meta = meta.as_ref().map(|(stats, meta)| (stats, &meta[..]));
        if !copy.commit(|writer| writer.set_meta(meta)) {
            return Ok(None);
        }
        let (home, before) = (&copy.home, copy.home.allocated());
        home.folder.replace(&home.name(), &home.name_of_copy())?;
        home.note_inode();
        tracing::info!(map = %home.id, before, after = home.allocated(), "replaced a map's file by a compact copy");
        Ok(Some(copy.tree.clone()))
    }
}

fn give_up(error: &MapError) {
    tracing::warn!(%error, "cannot copy a map's file");
}
