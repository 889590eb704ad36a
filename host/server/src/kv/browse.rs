//! Folder listings, searches and counts, for interactive browsing. Listings and searches skip keys that the caller may
//! not read.
//!
//! They read the current state in pieces, so a result is not a consistent snapshot. Reading at one revision would make
//! each piece scan all later changes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use memchr::memmem;
use rkv_api::store::{FolderSize, SizePage};
use rkv_kv_api::etcd::{KeyValue, RangeRequest, RangeResponse};
use rkv_kv_api::{prefix_end, query};
use tokio::time::Instant;

use super::gather::expect_range;
use super::{Consistency, Error, Range, Service, limited};

/// How long a request reads before it returns a partial page.
const TIME: Duration = Duration::from_secs(1);

/// The default and the maximum number of entries in a response.
const ENTRIES: u32 = 1_000;
const MAX_ENTRIES: u32 = 10_000;

/// A page ends once its keys and values reach this size.
const ANSWER_BYTES: usize = 1 << 20;

/// Limits for a single call into the module.
const PIECE_KEYS: usize = 2_000;
const PIECE_BYTES: u64 = 256 << 10;
const COUNTED_KEYS: i64 = 20_000;

/// Where a search looks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Within {
    Keys,
    Values,
    Both,
}

/// What a search looks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Needle {
    pub(crate) bytes: Vec<u8>,
    pub(crate) within: Within,
}

/// A page of results.
#[derive(Debug, Default)]
pub(crate) struct Browsed {
    /// Every result is from this revision or a later one.
    pub(crate) revision: i64,
    pub(crate) kvs: Vec<KeyValue>,
    /// Each folder name ends with the delimiter.
    pub(crate) folders: Vec<Vec<u8>>,
    /// The number of keys examined.
    pub(crate) scanned: u64,
    /// The `after` for the next request. `None` at the end of the range.
    pub(crate) cursor: Option<Vec<u8>>,
}

/// The readable ranges that have not been scanned yet.
struct Rest(VecDeque<(Vec<u8>, Vec<u8>)>);

impl Rest {
    fn request(&self, keys: usize, keys_only: bool) -> Option<rkv_kv_api::Query> {
        let (key, range_end) = self.0.front().cloned()?;
        let request = RangeRequest {
            key,
            range_end,
            limit: keys.min(PIECE_KEYS) as i64,
            keys_only,
            no_count: true,
            ..RangeRequest::default()
        };
        Some(limited(query::Kind::Range(request), PIECE_BYTES))
    }

    /// Skips the keys before `first`. As in the end of a range, `\0` means "after all keys".
    fn seek(&mut self, first: Vec<u8>) {
        let is_passed = |end: &[u8]| first == [0] || (end != [0] && end <= &first[..]);
        while self.0.pop_front_if(|(_, end)| is_passed(end)).is_some() {}
        if let Some((key, _)) = self.0.front_mut().filter(|(key, _)| *key < first) {
            *key = first;
        }
    }

    /// Advances past a piece that was read from the first remaining range.
    fn pass(&mut self, piece: &RangeResponse) {
        match piece.kvs.last().filter(|_| piece.more) {
            Some(last) => self.seek([&last.key[..], &[0]].concat()),
            None => drop(self.0.pop_front()),
        }
    }
}

/// A page under construction, with its remaining budget.
struct Filling {
    browsed: Browsed,
    entries_left: usize,
    bytes_left: usize,
    deadline: Instant,
}

impl Filling {
    fn is_full(&self) -> bool {
        self.entries_left == 0 || self.bytes_left == 0
    }

    fn take_room(&mut self, bytes: usize) {
        self.entries_left -= 1;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }

    fn add(&mut self, kv: KeyValue) {
        self.take_room(kv.key.len() + kv.value.len());
        self.browsed.kvs.push(kv);
    }

    /// Whether to return the page now. A timeout only counts once there is a cursor, so that every request makes
    /// progress.
    fn is_due(&self) -> bool {
        self.is_full() || (self.browsed.cursor.is_some() && Instant::now() >= self.deadline)
    }
}

/// The folder directly below `prefix` that contains the key, if any.
fn folder_of<'a>(key: &'a [u8], prefix: &[u8], delimiter: &[u8]) -> Option<&'a [u8]> {
    let at = memmem::find(key.strip_prefix(prefix)?, delimiter)?;
    Some(&key[..prefix.len() + at + delimiter.len()])
}

impl Service {
    async fn begin_browsing(
        &self,
        range: &Range,
        consistency: Consistency,
    ) -> Result<(Rest, Filling), Error> {
        // Waits for earlier writes and changes of rights, so the following reads can be stale.
        let (revision, _) = self.status(consistency).await?;
        let whole = Range {
            after: None,
            ..range.clone()
        }
        .request();
        let mut rest = Rest(
            self.readable_parts(whole.key, whole.range_end)
                .await?
                .into(),
        );
        if let Some(after) = range.after.as_ref().filter(|after| !after.is_empty()) {
            rest.seek([&after[..], &[0]].concat());
        }
        let filling = Filling {
            browsed: Browsed {
                revision,
                ..Browsed::default()
            },
            entries_left: range.limit.unwrap_or(ENTRIES).min(MAX_ENTRIES) as usize,
            bytes_left: ANSWER_BYTES,
            deadline: Instant::now() + TIME,
        };
        Ok((rest, filling))
    }

    /// Lists the keys directly below a prefix, and groups deeper keys into folders. A folder costs one seek, however
    /// many keys it has.
    pub(crate) async fn folder(
        &self,
        range: &Range,
        delimiter: &[u8],
        consistency: Consistency,
    ) -> Result<Browsed, Error> {
        let (mut rest, mut page) = self.begin_browsing(range, consistency).await?;
        let folder_of = |key: &[u8]| folder_of(key, &range.prefix, delimiter).map(<[u8]>::to_vec);
        if let Some(folder) = range.after.as_deref().and_then(folder_of) {
            rest.seek(prefix_end(&folder));
        }
        // The piece size doubles until a folder is found, so at most as many keys are wasted as are listed.
        let mut keys = 1;
        while let Some(query) = rest.request(keys, range.keys_only) {
            let (_, piece) = expect_range(self.ask(query, Consistency::Stale).await?)?;
            rest.pass(&piece);
            keys = (keys * 2).min(PIECE_KEYS);
            for kv in piece.kvs {
                let folder = folder_of(&kv.key);
                if folder.is_some() && folder == page.browsed.cursor {
                    continue;
                }
                if page.is_due() {
                    return Ok(page.browsed);
                }
                page.browsed.scanned += 1;
                page.browsed.cursor = Some(folder.clone().unwrap_or_else(|| kv.key.clone()));
                match folder {
                    None => page.add(kv),
                    Some(folder) => {
                        rest.seek(prefix_end(&folder));
                        page.take_room(folder.len());
                        page.browsed.folders.push(folder);
                        keys = 1;
                    }
                }
            }
        }
        Ok(Browsed {
            cursor: None,
            ..page.browsed
        })
    }

    /// Sums the keys and their bytes for each folder directly below a prefix.
    pub(crate) async fn sizes(
        &self,
        range: &Range,
        delimiter: &[u8],
        consistency: Consistency,
    ) -> Result<SizePage, Error> {
        let _permit = self.begin_scan()?;
        let (mut rest, mut page) = self.begin_browsing(range, consistency).await?;
        let mut sums = BTreeMap::<Vec<u8>, (u64, u64)>::new();
        while let Some(query) = rest
            .request(PIECE_KEYS, false)
            .filter(|_| !page.is_due() && sums.len() < ENTRIES as usize)
        {
            let (_, piece) = expect_range(self.ask_in_turn(query).await?)?;
            rest.pass(&piece);
            for kv in piece.kvs {
                let folder = folder_of(&kv.key, &range.prefix, delimiter).unwrap_or(&range.prefix);
                let (keys, bytes) = sums.entry(folder.to_vec()).or_default();
                (*keys, *bytes) = (*keys + 1, *bytes + (kv.key.len() + kv.value.len()) as u64);
                page.browsed.cursor = Some(kv.key);
            }
        }
        let folders = sums.into_iter().map(|(folder, (keys, bytes))| FolderSize {
            folder: folder.into(),
            keys,
            bytes,
        });
        Ok(SizePage {
            folders: folders.collect(),
            cursor: page
                .browsed
                .cursor
                .filter(|_| !rest.0.is_empty())
                .map(Into::into),
        })
    }

    /// Finds the keys in a range whose name or value contains the needle.
    pub(crate) async fn search(
        &self,
        range: &Range,
        needle: &Needle,
        consistency: Consistency,
    ) -> Result<Browsed, Error> {
        let _permit = self.begin_scan()?;
        let (mut rest, mut page) = self.begin_browsing(range, consistency).await?;
        let finder = memmem::Finder::new(&needle.bytes);
        let is_hit = |kv: &KeyValue| {
            (needle.within != Within::Values && finder.find(&kv.key).is_some())
                || (needle.within != Within::Keys && finder.find(&kv.value).is_some())
        };
        let keys_only = range.keys_only && needle.within == Within::Keys;
        while let Some(query) = rest.request(PIECE_KEYS, keys_only) {
            if page.is_due() {
                return Ok(page.browsed);
            }
            let (_, piece) = expect_range(self.ask_in_turn(query).await?)?;
            rest.pass(&piece);
            for mut kv in piece.kvs {
                if page.is_full() {
                    return Ok(page.browsed);
                }
                page.browsed.scanned += 1;
                if !is_hit(&kv) {
                    page.browsed.cursor = Some(kv.key);
                    continue;
                }
                page.browsed.cursor = Some(kv.key.clone());
                if range.keys_only {
                    kv.value = Vec::new();
                }
                page.add(kv);
            }
        }
        Ok(Browsed {
            cursor: None,
            ..page.browsed
        })
    }

    /// Returns a revision and the number of keys in a range. Keys written after that revision may or may not be
    /// counted.
    pub(crate) async fn count(
        &self,
        range: &Range,
        consistency: Consistency,
    ) -> Result<(i64, i64), Error> {
        let _permit = self.begin_scan()?;
        let (revision, _) = self.status(consistency).await?;
        let mut request = RangeRequest {
            limit: 0,
            count_only: true,
            no_count: false,
            max_visited: COUNTED_KEYS,
            ..range.request()
        };
        let mut count = 0;
        while !request.key.is_empty() {
            let (_, piece) = expect_range(
                self.ask_in_turn(query::Kind::Range(request.clone()).into())
                    .await?,
            )?;
            count += piece.count;
            request.key = piece.next_key;
        }
        Ok((range.revision.unwrap_or(revision), count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_of_a_key_ends_at_the_first_delimiter_after_the_listed_prefix() {
        assert_eq!(folder_of(b"a/b/c/d", b"a/", b"/"), Some(&b"a/b/"[..]));
        assert_eq!(folder_of(b"a//", b"a/", b"/"), Some(&b"a//"[..]));
        assert_eq!(folder_of(b"a::b::c", b"", b"::"), Some(&b"a::"[..]));
        assert_eq!(folder_of(b"a/", b"a/", b"/"), None);
        assert_eq!(folder_of(b"b/c/", b"a/", b"/"), None);
    }

    #[test]
    fn seek_skips_earlier_key_ranges_and_never_moves_backwards() {
        let part = |key: &[u8], end: &[u8]| (key.to_vec(), end.to_vec());
        let mut rest = Rest([part(b"b", b"d"), part(b"f", b"h"), part(b"x", b"\0")].into());
        for (first, front) in [(b"a", b"b"), (b"c", b"c"), (b"d", b"f"), (b"y", b"y")] {
            rest.seek(first.to_vec());
            assert_eq!(rest.0[0].0, front);
        }
        rest.seek(prefix_end(b"\xff"));
        assert!(rest.0.is_empty());
    }
}
