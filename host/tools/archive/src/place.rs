//! A folder, or a prefix in a bucket of S3.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use crate::object::{self, Damage};
use crate::{Catalog, Name, Origin, s3};

/// The most segments whose heads one check reads: the newest of those that it does not know yet.
const MAX_CHECKED_SEGMENTS: usize = 10_000;

/// The most heads that are read at once.
const CHECKS: usize = 16;

/// How often a place is listed again, while objects seem to be missing.
const RELISTINGS: usize = 2;

/// The stored size of each object.
type Listing = BTreeMap<(Origin, Name), u64>;

/// The time of this host, in ms since 1970.
pub fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// Why a place or one of its objects cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The place has not carried out a request.
    #[error("cannot {action} {place}: {reason}")]
    Place {
        /// A verb.
        action: &'static str,
        /// The place, as the user has named it.
        place: String,
        /// The cause, and the way out.
        reason: String,
    },
    /// An object is not as it was written.
    #[error("the object {path} {damage}: {way_out}")]
    Object {
        /// The object.
        name: Box<Name>,
        /// The object, with its place.
        path: String,
        /// What is wrong.
        damage: Damage,
        /// What the user can do.
        way_out: String,
    },
}

/// Where an archive is. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Place {
    store: Arc<dyn ObjectStore>,
    text: String,
    /// The objects that this process has written or checked.
    whole: Arc<Mutex<Listing>>,
}

/// The folders of the clusters. Others may be unreadable, such as `lost+found`, or have names that `object_store` refuses.
fn clusters_in(folder: &str) -> io::Result<Vec<Option<Path>>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let name = name
            .to_str()
            .filter(|folder| Origin::parse(folder).is_some());
        found.extend(name.map(|folder| Some(Path::from(folder))));
    }
    Ok(found)
}

impl Place {
    /// Whether `text` names a place, and not a file.
    pub fn is_named_by(text: &str) -> bool {
        text.contains("://") || fs::metadata(text).is_ok_and(|metadata| metadata.is_dir())
    }

    /// Opens a folder or `s3://BUCKET/PREFIX`. With `may_create`, a missing folder is created for its owner alone.
    ///
    /// # Errors
    /// If the folder cannot be used, or the settings for S3 are wrong.
    pub fn open(text: &str, may_create: bool) -> Result<Self, Error> {
        let store = match text.split_once("://") {
            Some(("s3", rest)) => s3::open(rest),
            Some(_) => Err("a place is a folder, or s3://BUCKET/PREFIX".to_owned()),
            None => folder(text, may_create),
        };
        let text = text.to_owned();
        match store {
            Ok(store) => Ok(Self {
                store,
                text,
                whole: Arc::default(),
            }),
            Err(reason) => Err(Error::Place {
                action: "open",
                place: text,
                reason,
            }),
        }
    }

    /// Lists all objects. Ignores those whose names are not of an archive.
    ///
    /// # Errors
    /// If the place fails.
    pub async fn catalog(&self) -> Result<Catalog, Error> {
        Ok(catalog_of(&self.settled_listing().await?))
    }

    /// Like [`Self::catalog`], and leaves out the objects that are cut off. Reads the head of each object only once.
    ///
    /// # Errors
    /// If the place fails.
    pub async fn checked_catalog(&self) -> Result<Catalog, Error> {
        let mut listing = self.settled_listing().await?;
        let (mut catalog, mut segments) = (catalog_of(&listing), 0);
        let known = self.whole.lock().clone();
        let is_doubtful =
            |(object, size): &(&(Origin, Name), &u64)| match (known.get(object), object.1) {
                (Some(whole), _) => whole != *size,
                (None, Name::Segment(_)) => {
                    segments += 1;
                    segments <= MAX_CHECKED_SEGMENTS
                }
                (None, _) => true,
            };
        let doubtful: Listing = listing
            .iter()
            .rev()
            .filter(is_doubtful)
            .map(|(object, size)| (*object, *size))
            .collect();
        let checks = stream::iter(doubtful)
            .map(|(object, size)| self.check(object, size, known.get(&object).copied()));
        let found: Vec<_> = checks.buffer_unordered(CHECKS).try_collect().await?;
        for (object @ (origin, name), damage) in found.into_iter().flatten() {
            catalog.0.entry(origin).or_default().exclude(name, damage);
            listing.remove(&object);
            listing.extend(known.get(&object).map(|whole| (object, *whole)));
        }
        let mut whole = self.whole.lock();
        // Keeps what was written during this check.
        whole.retain(|object, _| !known.contains_key(object));
        whole.append(&mut listing);
        Ok(catalog)
    }

    /// `whole` is the size that the object has had before.
    async fn check(
        &self,
        object: (Origin, Name),
        size: u64,
        whole: Option<u64>,
    ) -> Result<Option<((Origin, Name), Damage)>, Error> {
        let head = if size < object::HEAD_BYTES as u64 || whole.is_some_and(|whole| size < whole) {
            Ok(Bytes::new())
        } else {
            let path = Path::from(object.1.path(object.0));
            self.store
                .get_range(&path, 0..object::HEAD_BYTES as u64)
                .await
        };
        match head {
            Ok(head) => Ok(object::damage_in_head(&head, size).map(|damage| (object, damage))),
            // A sweep has deleted the object, or the archiver may only list and write.
            Err(
                object_store::Error::NotFound { .. } | object_store::Error::PermissionDenied { .. },
            ) => Ok(None),
            Err(error) => Err(self.failed("read", &error)),
        }
    }

    /// A listing is not of one moment: it can have an object, and lack one that was written before. The next listing has all that
    /// the earlier one continues.
    async fn settled_listing(&self) -> Result<Listing, Error> {
        let mut listing = self.list().await?;
        for _ in 0..RELISTINGS {
            let is_broken = |history: &crate::History| {
                !history.damage().is_empty()
                    || history
                        .spans()
                        .iter()
                        .any(|span| span.end == crate::End::Missing)
            };
            if !catalog_of(&listing).0.values().any(is_broken) {
                break;
            }
            let mut ends: BTreeMap<Origin, u64> = BTreeMap::new();
            for (origin, name) in listing.keys() {
                if let Name::Segment(segment) = name {
                    let end = ends.entry(*origin).or_default();
                    *end = segment.end.index.max(*end);
                }
            }
            let mut next = self.list().await?;
            next.retain(|object @ (origin, name), _| match name {
                Name::Base(_) => listing.contains_key(object),
                Name::Segment(segment) => ends.get(origin).is_some_and(|end| segment.after <= *end),
                Name::Part(..) | Name::Gap(..) => true,
            });
            listing = next;
        }
        Ok(listing)
    }

    async fn list(&self) -> Result<Listing, Error> {
        let prefixes = if self.is_s3() {
            vec![None]
        } else {
            clusters_in(&self.text).map_err(|error| self.failed("list", &error))?
        };
        let mut listed = stream::iter(prefixes).flat_map(|prefix| self.store.list(prefix.as_ref()));
        let mut listing = Listing::new();
        while let Some(object) = listed
            .try_next()
            .await
            .map_err(|error| self.failed("list", &error))?
        {
            listing.extend(Name::parse(object.location.as_ref()).map(|name| (name, object.size)));
        }
        Ok(listing)
    }

    /// All that keeps a moment of the archive from being restored, except for gaps that are older than a day.
    pub fn faults(&self, catalog: &Catalog) -> Vec<String> {
        let overlap = catalog.expect_one_line().err();
        let mut faults = Vec::from_iter(overlap.map(|error| error.to_string()));
        for (origin, history) in &catalog.0 {
            let damage = history.damage().into_iter();
            faults.extend(
                damage.map(|(name, damage)| self.damaged(*origin, name, damage).to_string()),
            );
        }
        faults.extend(catalog.holes(now_ms()));
        faults
    }

    /// The number of objects that the last check has found.
    pub fn objects(&self) -> usize {
        self.whole.lock().len()
    }

    /// Writes an object whole or not at all. Durable on return.
    ///
    /// # Errors
    /// If the place fails.
    pub async fn put(&self, origin: Origin, name: Name, content: Bytes) -> Result<(), Error> {
        let path = name.path(origin);
        let location = Path::from(&*path);
        let encoded = spawn_blocking(move || object::encode(&path, &content)).await;
        let encoded = encoded.unwrap_or_else(|panic| Err(panic.into()));
        let encoded = encoded.map_err(|error| self.failed("write to", &error))?;
        let size = encoded.len() as u64;
        let written = self.store.put(&location, encoded.into()).await;
        written.map_err(|error| self.failed("write to", &error))?;
        self.whole.lock().insert((origin, name), size);
        Ok(())
    }

    /// Reads and checks an object.
    ///
    /// # Errors
    /// If the place fails, or the object is missing or damaged.
    pub async fn get(&self, origin: Origin, name: Name) -> Result<Vec<u8>, Error> {
        let (path, failed) = (name.path(origin), |error| self.failed("read", &error));
        let decoded = match self.store.get(&Path::from(&*path)).await {
            Err(object_store::Error::NotFound { .. }) => Err(Damage::Missing),
            Ok(found) if found.meta.size > 2 * object::MAX_BYTES => Err(Damage::Altered),
            found => object::decode(
                &path,
                &found.map_err(failed)?.bytes().await.map_err(failed)?,
            ),
        };
        decoded.map_err(|damage| self.damaged(origin, name, damage))
    }

    /// The error for an object that cannot be used.
    fn damaged(&self, origin: Origin, name: Name, damage: Damage) -> Error {
        let path =
            |name: Name| format!("{}/{}", self.text.trim_end_matches('/'), name.path(origin));
        let way_out = match name {
            _ if matches!(damage, Damage::Newer(_)) => "upgrade this program".to_owned(),
            Name::Base(base) | Name::Part(base, _) => format!(
                "put a good copy there, or delete {} so that an earlier base is used, if there is one",
                path(Name::Base(base))
            ),
            Name::Segment(crate::Segment { after, .. }) | Name::Gap(after, _) => format!(
                "put a good copy there, or choose index:{after} or a moment from the next base on. If you delete the object, a \
                 running archiver fetches the entries again or takes a new base"
            ),
        };
        Error::Object {
            name: Box::new(name),
            path: path(name),
            damage,
            way_out,
        }
    }

    /// Deletes objects, and the marks of bases before all others. An object may be gone already.
    ///
    /// # Errors
    /// If the place fails.
    pub async fn delete(&self, objects: Vec<(Origin, Name)>) -> Result<(), Error> {
        let groups: (Vec<_>, Vec<_>) = objects
            .into_iter()
            .partition(|(_, name)| matches!(name, Name::Base(_)));
        for group in <[_; 2]>::from(groups) {
            let paths = group
                .into_iter()
                .map(|(origin, name)| Ok(Path::from(name.path(origin))));
            let mut deleted = self.store.delete_stream(stream::iter(paths).boxed());
            while let Some(result) = deleted.next().await {
                match result {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(self.failed("delete from", &error)),
                }
            }
        }
        Ok(())
    }

    fn is_s3(&self) -> bool {
        self.text.starts_with("s3://")
    }

    fn failed(&self, action: &'static str, error: &dyn std::error::Error) -> Error {
        let place = self.text.clone();
        let reason = if self.is_s3() {
            s3::explained(&error.to_string())
        } else {
            format!("{error}: check the folder's permissions and free space")
        };
        Error::Place {
            action,
            place,
            reason,
        }
    }
}

fn catalog_of(listing: &Listing) -> Catalog {
    let mut catalog = Catalog::default();
    for ((origin, name), size) in listing {
        catalog.0.entry(*origin).or_default().add(*name, *size);
    }
    for history in catalog.0.values_mut() {
        history.settle(now_ms());
    }
    catalog
}

fn folder(path: &str, may_create: bool) -> Result<Arc<dyn ObjectStore>, String> {
    if may_create {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.map_err(|error| format!("{error}: name a folder that you may write to"))?;
    }
    fs::read_dir(path).map_err(|error| format!("{error}: name the folder of `rkv archive run`"))?;
    let store = LocalFileSystem::new_with_prefix(path).map_err(|error| error.to_string())?;
    Ok(Arc::new(store.with_fsync(true)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unrelated_files_in_the_archive_folder_are_ignored() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("Icon\r"), "").unwrap();
        let place = Place::open(folder.path().to_str().unwrap(), false).unwrap();
        let origin = Origin {
            family: 1,
            cluster: 2,
        };
        place
            .put(origin, Name::Gap(0, 1), Bytes::new())
            .await
            .unwrap();
        assert!(place.catalog().await.unwrap().0.into_keys().eq([origin]));
    }
}
