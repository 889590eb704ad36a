//! Folders, searches, counts, the history of a key, and copies.
//!
//! Folders and searches leave out the keys that the user may not read.

pub use rkv_api::store::{FolderSize, SizePage};
use rkv_api::store::{KeyCount, KeyPage, StoreHistory};
use serde::{Deserialize, Serialize};

use crate::call::Repeat;
use crate::json::KeyValue;
use crate::keys::{Condition, Step, Txn, encoded_bytes};
use crate::transport::Call;
use crate::{Client, Error};

/// Where a search looks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Within {
    /// In the names of keys.
    #[default]
    Keys,
    /// In their values.
    Values,
    /// In either.
    Both,
}

/// A selection of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query(String);

impl Query {
    /// All keys with a prefix and their values, up to `limit` at a time. The user must be allowed to read all of them.
    pub fn page(prefix: impl AsRef<[u8]>, limit: u32) -> Self {
        Self(String::new())
            .with("prefix", prefix)
            .with("limit", limit.to_string())
            .values()
    }

    /// The keys directly below a prefix. Keys with a further `delimiter` are grouped into folders.
    pub fn folder(prefix: impl AsRef<[u8]>, delimiter: impl AsRef<[u8]>) -> Self {
        Self(String::new())
            .with("prefix", prefix)
            .with("delimiter", delimiter)
    }

    /// The keys with a prefix that contain `text`. The search is case-sensitive.
    pub fn search(prefix: impl AsRef<[u8]>, text: impl AsRef<[u8]>, within: Within) -> Self {
        let within = match within {
            Within::Keys => "keys",
            Within::Values => "values",
            Within::Both => "both",
        };
        Self(String::new())
            .with("prefix", prefix)
            .with("search", text)
            .with("in", within)
    }

    /// Also fetches the values, which are otherwise empty.
    #[must_use]
    pub fn values(self) -> Self {
        self.with("values", "true")
    }

    /// Fetches at most this many bytes of each value.
    #[must_use]
    pub fn preview(self, bytes: usize) -> Self {
        self.with("preview", bytes.to_string())
    }

    fn with(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        Self(format!(
            "{}{name}={}&",
            self.0,
            encoded_bytes(value.as_ref())
        ))
    }
}

/// One page of the results of a [`Query`]. A page can be empty even if more pages follow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The folders in order, each ending with the delimiter.
    pub folders: Vec<Vec<u8>>,
    /// The keys in order.
    pub items: Vec<KeyValue>,
    /// The number of keys that a search has scanned.
    pub scanned: u64,
    /// Where the next page begins. `None` after the last one.
    pub cursor: Option<Vec<u8>>,
}

/// The change that one revision made to a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Version {
    /// The key was set.
    Put(KeyValue),
    /// The key was deleted.
    Delete {
        /// The revision.
        revision: i64,
    },
}

impl Version {
    /// The revision.
    pub fn revision(&self) -> i64 {
        match self {
            Self::Put(kv) => kv.revision,
            Self::Delete { revision } => *revision,
        }
    }
}

/// A part of the history of a key.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct History {
    /// Newest first.
    pub changes: Vec<Version>,
    /// Whether the store has older versions.
    pub more: bool,
    /// The store has discarded the changes before this revision.
    pub oldest_revision: i64,
}

impl Client {
    /// A page of the sizes of the folders directly below a prefix. `after` is the cursor of the page before.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn sizes(
        &self,
        prefix: &str,
        delimiter: &str,
        after: Option<&[u8]>,
    ) -> Result<SizePage, Error> {
        let [prefix, delimiter, after] = [
            prefix.as_bytes(),
            delimiter.as_bytes(),
            after.unwrap_or_default(),
        ]
        .map(crate::keys::encoded_bytes);
        self.get_json(&format!(
            "/sizes?prefix={prefix}&delimiter={delimiter}&after={after}"
        ))
        .await
    }

    /// Fetches a page of a folder or a search: the first page, or the one at the [`cursor`](Page::cursor) of the
    /// previous page.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn browse(&self, query: &Query, cursor: Option<&[u8]>) -> Result<Page, Error> {
        let Query(query) = query.clone().with("after", cursor.unwrap_or_default());
        let page: KeyPage = self.get_json(&format!("/keys?{query}")).await?;
        let last = page.items.last().filter(|_| page.more);
        let cursor = page.cursor.or_else(|| Some(last?.key.clone()));
        Ok(Page {
            cursor: cursor.map(Into::into),
            folders: page.folders.into_iter().flatten().map(Into::into).collect(),
            items: page.items.into_iter().map(Into::into).collect(),
            scanned: page.scanned.unwrap_or_default(),
        })
    }

    /// The number of keys with a prefix.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn count(&self, prefix: impl AsRef<[u8]>) -> Result<u64, Error> {
        let target = format!("/keys?count=true&prefix={}", encoded_bytes(prefix.as_ref()));
        Ok(self.get_json::<KeyCount>(&target).await?.count)
    }

    /// The newest versions and deletions of a key, or those before a revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn history(
        &self,
        key: impl AsRef<[u8]>,
        before: Option<i64>,
    ) -> Result<History, Error> {
        let (key, before) = (encoded_bytes(key.as_ref()), before.unwrap_or(i64::MAX));
        self.get_json(&format!("/history/changes?key={key}&before={before}"))
            .await
    }

    /// Discards the history before a revision, or without one all of it, to free the space of deleted and replaced values.
    /// Returns the oldest revision that can still be read. Needs the role root.
    ///
    /// It is no error if that history is gone already. The nodes free the space in the background.
    ///
    /// # Errors
    /// See [`Error`]. A revision that the store has not reached is refused.
    pub async fn compact(&self, revision: Option<i64>) -> Result<i64, Error> {
        let target = format!("/history/compact?revision={}", revision.unwrap_or(0));
        match self.call(Call::post(target, "").once(), Repeat::Safe).await {
            Err(error) if error.code() != Some("compacted") => return Err(error),
            _ => {}
        }
        Ok(self
            .get_json::<StoreHistory>("/history")
            .await?
            .oldest_revision)
    }

    /// Creates up to 100 keys with their values and leases, and skips keys that exist. Returns the number of keys
    /// created.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn create_missing(&self, keys: &[KeyValue]) -> Result<usize, Error> {
        let unless_there = |kv: &KeyValue| Txn {
            conditions: vec![Condition::exists(&kv.key, false)],
            then: vec![Step::put_with(&kv.key, &kv.value, kv.lease)],
            otherwise: Vec::new(),
        };
        let txns: Vec<Txn> = keys.iter().map(unless_there).collect();
        let created = self.txn_each(&txns).await?;
        Ok(created.into_iter().filter(|is_created| *is_created).count())
    }
}
