//! A saved state: the snapshot of a module, independent of where its bytes are stored.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rkv_map::{Export, Import, Map, View};
use rkv_types::{Description, TrapKind};

use crate::spool::Spool;
use crate::{Frozen, Piece, Setup, StateError};

/// The largest chunk of a snapshot, in bytes. Commands wait while the module writes one.
pub const CHUNK_BYTES: u32 = 1 << 20;

/// The chunks of a snapshot, as the module wrote them.
pub type Chunks = Box<dyn Iterator<Item = io::Result<Bytes>> + Send>;

type Source = Arc<dyn Fn() -> Chunks + Send + Sync>;

/// The snapshot of a memory machine, or the pairs of a stored one. Can be read any number of times, and clones share it.
#[derive(Clone)]
pub struct Saved(Arc<Inner>);

struct Inner {
    description: Description,
    bytes: u64,
    source: Mutex<Source>,
    /// The source map and the module that wrote it, as long as the chunks come from a map.
    map: Mutex<Option<(View, Setup)>>,
    trap: Option<TrapKind>,
}

impl Saved {
    /// A snapshot of this many `bytes`, by the module with this `description`.
    pub fn new(
        description: Description,
        bytes: u64,
        source: impl Fn() -> Chunks + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Inner {
            description,
            bytes,
            source: Mutex::new(Arc::new(source)),
            map: Mutex::default(),
            trap: None,
        }))
    }

    /// The pairs of a map, which the module of `writer` has written.
    pub fn of_map(view: View, writer: Setup) -> Self {
        let view = view.without_rollback_states();
        let (bytes, source) = (Export::bytes_of(view.stats()), view.clone());
        let saved = Self::new(writer.module.description().clone(), bytes, move || {
            let mut export = Export::new(source.clone());
            let chunks = std::iter::from_fn(move || export.read(CHUNK_BYTES as usize).transpose());
            Box::new(chunks.map(|chunk| chunk.map(Bytes::from).map_err(io::Error::other)))
        });
        *saved.0.map.lock() = Some((view, writer));
        saved
    }

    /// The map that the chunks come from, if any, and the module that wrote the map.
    pub fn map(&self) -> Option<(View, Setup)> {
        self.0.map.lock().clone()
    }

    /// A snapshot that its module could not write.
    pub fn unwritable(description: Description, kind: TrapKind) -> Self {
        Self::spooled(description, Spool::default(), Some(kind))
    }

    /// Reads a frozen state to its end.
    pub fn of(
        frozen: &mut dyn Frozen,
        description: Description,
        scratch: Option<Arc<Path>>,
    ) -> Result<Self, StateError> {
        let mut spool = Spool::new(scratch.clone());
        loop {
            match frozen.read() {
                Ok(Piece::Chunk(chunk)) => spool.push(chunk),
                Ok(Piece::Again) => spool = Spool::new(scratch.clone()),
                Ok(Piece::End) => return Ok(Self::spooled(description, spool, None)),
                Err(StateError::Unwritable(kind)) => {
                    return Ok(Self::unwritable(description, kind));
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(crate) fn spooled(description: Description, spool: Spool, trap: Option<TrapKind>) -> Self {
        Self(Arc::new(Inner {
            description,
            bytes: spool.bytes(),
            source: Mutex::new(Arc::new(move || Box::new(spool.blocks()))),
            map: Mutex::default(),
            trap,
        }))
    }

    /// The description of the module that wrote the snapshot.
    pub fn description(&self) -> &Description {
        &self.0.description
    }

    /// The size in bytes.
    pub fn bytes(&self) -> u64 {
        self.0.bytes
    }

    /// How the module trapped after the last chunk, if the snapshot is incomplete.
    pub fn trap(&self) -> Option<TrapKind> {
        self.0.trap
    }

    /// Reads the snapshot from the beginning.
    pub fn chunks(&self) -> Chunks {
        let source = Arc::clone(&self.0.source.lock());
        source()
    }

    /// Fills an empty map with the pairs of a stored machine.
    pub fn fill(&self, map: Map) -> Result<Map, StateError> {
        let mut import = Import::new(map);
        for chunk in self.chunks() {
            import.write(&chunk?)?;
        }
        Ok(import.finish()?)
    }

    /// Reads the chunks from `copy` from now on, so that the original file can be deleted. `copy` must have the same
    /// chunks.
    pub fn move_to(&self, copy: &Self) {
        let source = Arc::clone(&copy.0.source.lock());
        *self.0.source.lock() = source;
        *self.0.map.lock() = None;
    }
}

impl fmt::Debug for Saved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of {}", self.0.bytes, self.0.description.name)
    }
}
