//! A map that is written.

use std::fmt;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::accounts::{FORMER, MAX_FORMER_BYTES, former_key, live_key};
use crate::view::Layer;
use crate::{Accounts, Cut, Data, Former, Head, MapError, MapFile, Span, Undo, View};

/// The memory of writes from which a cut is due. Results depend on where cuts are, so a change needs a log version.
const CUT_BYTES: u64 = 32 << 20;

/// A map with one writer. Without a file, its writes stay in memory.
#[derive(Debug, Default)]
pub struct Map {
    below: Below,
    /// The writes since the last cut.
    top: Layer,
    accounts: Accounts,
    /// How to take back those.
    undo: Undo,
    /// The last key that was read from below, since it is mostly written next.
    last_read: Option<Note>,
}

#[derive(Debug)]
enum Below {
    File(Arc<MapFile>),
    Fixed(Arc<View>),
}

impl Default for Below {
    fn default() -> Self {
        Self::Fixed(Arc::default())
    }
}

/// A key of the file, and what it was.
struct Note(Data, Option<Data>);

/// Without the content, which is user data.
impl fmt::Debug for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Note")
    }
}

/// A moment since the last cut, to which a map can be set back.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    notes: usize,
    accounts: Accounts,
}

impl From<View> for Map {
    /// A map of its own that begins as this view.
    fn from(view: View) -> Self {
        Self::above(view.accounts, Below::Fixed(Arc::new(view)))
    }
}

impl Map {
    /// Continues after the last cut of a file. No other map may write that.
    pub(crate) fn of(file: Arc<MapFile>) -> Self {
        Self::above(file.view().accounts, Below::File(file))
    }

    fn above(accounts: Accounts, below: Below) -> Self {
        Self {
            below,
            accounts,
            undo: Undo::after(accounts),
            ..Self::default()
        }
    }

    /// The file, if it has one.
    pub fn file(&self) -> Option<&Arc<MapFile>> {
        match &self.below {
            Below::File(file) => Some(file),
            Below::Fixed(_) => None,
        }
    }

    /// What it has beside its pairs.
    pub fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// Whether so much was written since the last cut that the next one is due. The same for the same writes.
    pub fn needs_cut(&self) -> bool {
        self.top.bytes >= CUT_BYTES
    }

    /// Asked anew each time: a map that is not used must not keep an old commit.
    fn below(&self) -> Arc<View> {
        match &self.below {
            Below::File(file) => file.view(),
            Below::Fixed(view) => Arc::clone(view),
        }
    }

    /// The value of a key.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Data>, MapError> {
        self.read(&live_key(key))
    }

    /// As [`Self::get`], for a reader that writes nothing.
    pub fn peek(&self, key: &[u8]) -> Result<Option<Data>, MapError> {
        let key = live_key(key);
        match self.top.writes.get(&key[..]) {
            Some(value) => Ok(value.clone()),
            None => self.below().get(&key),
        }
    }

    fn read(&mut self, key: &[u8]) -> Result<Option<Data>, MapError> {
        if let Some(Note(_, value)) = self.last_read.as_ref().filter(|it| *it.0 == *key) {
            return Ok(value.clone());
        }
        if let Some(value) = self.top.writes.get(key) {
            return Ok(value.clone());
        }
        let value = self.below().get(key)?;
        self.last_read = Some(Note(key.into(), value.clone()));
        Ok(value)
    }

    /// Calls `visit` with pairs for as long as it returns true.
    pub fn scan(
        &self,
        span: Span<'_>,
        visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        self.below().scan_below(Some(&self.top), span, visit)
    }

    /// Sets or deletes a key, and returns what it was.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Data>, MapError> {
        let old = self.write(&live_key(key), value)?;
        if let Some(former) = self.accounts.former.filter(|_| old.as_deref() != value) {
            let (key, now) = (former_key(former.since, key), tagged(value));
            match self.read(&key)? {
                None => self.write(&key, Some(&tagged(old.as_deref())))?,
                // So keys that come and go, as those of a queue, cost nothing.
                Some(first) if *first == *now => self.write(&key, None)?,
                Some(_) => None,
            };
            let is_large = |it: &mut Former| it.tally.used_bytes() > MAX_FORMER_BYTES;
            self.accounts.former.take_if(is_large);
        }
        Ok(old)
    }

    /// Writes a key of the file.
    pub(crate) fn write(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<Data>, MapError> {
        let old = self.read(key)?;
        if old.as_deref() != value {
            if let Some(tally) = self.accounts.tally_of(key) {
                tally.replace(key, old.as_deref(), value);
            }
            self.undo.note(key, old.as_deref());
            let known = self.last_read.take_if(|it| *it.0 == *key);
            let key = known.map_or_else(|| key.into(), |Note(key, _)| key);
            self.top.write(key, value.map(Data::from));
            if let Some(file) = self.file() {
                file.uncut_bytes.store(self.top.bytes, Ordering::Relaxed);
            }
        }
        Ok(old)
    }

    /// Sets when the module wants to run next.
    pub fn wake_at(&mut self, steady_ms: Option<u64>) {
        self.accounts.wake_ms = steady_ms;
    }

    /// Sets the time at which the module's clock stands still.
    pub fn hold_clock(&mut self, steady_ms: Option<u64>) {
        self.accounts.held_ms = steady_ms;
    }

    pub(crate) fn set_accounts(&mut self, accounts: Accounts) {
        self.accounts = accounts;
    }

    /// The present moment.
    pub fn mark(&self) -> Mark {
        Mark {
            notes: self.undo.count(),
            accounts: self.accounts,
        }
    }

    /// Takes back all since a mark. There must have been no cut in between.
    pub fn undo(&mut self, mark: Mark) {
        let newer = self.undo.count() - mark.notes;
        self.top.write_all(self.undo.newest_first().take(newer));
        self.undo.truncate(mark.notes);
        (self.accounts, self.last_read) = (mark.accounts, None);
    }

    /// Takes back the newest writes.
    pub fn take_back(&mut self, undo: &Undo) {
        self.top.write_all(undo.newest_first());
        (self.accounts, self.last_read) = (undo.before, None);
    }

    /// From now on keeps the present state as the former one, for the activation at the log index `since`.
    pub fn keep_former(&mut self, since: u64) {
        self.accounts.former = Some(Former {
            since,
            wake_ms: self.accounts.wake_ms,
            ..Former::default()
        });
    }

    /// Gives up the former state once `max_ms` have passed since the first call of this.
    pub fn age_former(&mut self, steady_ms: u64, max_ms: u64) {
        self.accounts.former.take_if(|former| {
            let first_ms = *former.steady_ms.get_or_insert(steady_ms);
            steady_ms.saturating_sub(first_ms) >= max_ms
        });
    }

    /// Gives up the former state. The file deletes it in the background.
    pub fn drop_former(&mut self) {
        self.accounts.former = None;
    }

    /// Returns to a former state that this map had until just now.
    pub fn go_back(&mut self, former: Former) -> Result<(), MapError> {
        let (start, mut result) = (former_key(former.since, &[]), Ok(None));
        let end = match former.since.checked_add(1) {
            Some(next) => former_key(next, &[]),
            None => vec![FORMER + 1],
        };
        let bounds = (Included(&start[..]), Excluded(&end[..]));
        self.view().scan_file(None, bounds, false, |key, first| {
            result = self.set(&key[start.len()..], first.strip_prefix(&[1]));
            result.is_ok()
        })?;
        self.accounts.wake_ms = former.wake_ms;
        result.map(drop)
    }

    /// The present state. Copies the writes since the last cut.
    pub fn view(&self) -> View {
        let mut view = View::clone(&self.below());
        if !self.top.writes.is_empty() {
            view.layers.push(Arc::new(self.top.clone()));
        }
        view.accounts = self.accounts;
        view
    }

    /// The file's last cut, if there is a file.
    pub fn last_cut(&self) -> Option<Cut> {
        self.file().map(MapFile::last_cut)
    }

    /// Hands the writes since the last cut to the file, and returns what takes them back. Without a head, the file cannot
    /// be opened again until a later cut has one. Waits only if too much is not flushed yet.
    pub fn cut(&mut self, head: Option<Head>) -> Result<Undo, MapError> {
        let undo = std::mem::replace(&mut self.undo, Undo::after(self.accounts));
        match &self.below {
            Below::File(file) => file.add(std::mem::take(&mut self.top), self.accounts, head)?,
            Below::Fixed(_) => self.top.bytes = 0,
        }
        Ok(undo)
    }
}

/// A value or its absence, as a value.
fn tagged(value: Option<&[u8]>) -> Vec<u8> {
    value.map_or(vec![0], |value| [&[1], value].concat())
}
