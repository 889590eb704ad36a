//! Temporary storage for blocks of bytes, in memory and in a temporary file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rkv_map::{blocking, start_write_back};

/// The number of bytes that stay in memory. Later blocks go to an anonymous file, which is never
/// synced.
const MEMORY_BYTES: u64 = 4 << 20;

/// The bytes of the file that [`Spool::write_back_last`] leaves to the OS. A small file is usually deleted before it reaches
/// the disk.
const CACHED_BYTES: u64 = 16 << 20;

/// A list of blocks. Clones share the blocks, and only the original may add more.
#[derive(Debug, Clone, Default)]
pub(crate) struct Spool {
    folder: Option<Arc<Path>>,
    file: Option<Arc<File>>,
    blocks: Vec<Block>,
    /// The size of all blocks.
    bytes: u64,
    /// The size of the blocks in the file.
    written: u64,
}

#[derive(Debug, Clone)]
enum Block {
    Memory(Bytes),
    File { offset: u64, size: usize, crc: u32 },
}

impl Spool {
    pub(crate) fn new(folder: Option<Arc<Path>>) -> Self {
        Self {
            folder,
            ..Self::default()
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a block. If the disk fails or is full, this block and all later ones stay in memory.
    pub(crate) fn push(&mut self, block: Vec<u8>) {
        self.bytes += block.len() as u64;
        let written = self.write(&block).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot write a temporary file: its content stays in memory");
            self.folder = None;
            None
        });
        let block = written.unwrap_or_else(|| Block::Memory(block.into_boxed_slice().into()));
        self.blocks.push(block);
    }

    /// Starts writing the last block to the disk. For a spool that grows while commands are committed, and lives long.
    pub(crate) fn write_back_last(&self) {
        if let (Some(file), Some(&Block::File { offset, .. })) = (&self.file, self.blocks.last())
            && offset >= CACHED_BYTES
        {
            start_write_back(file, offset);
        }
    }

    /// Writes a block to the file. `None` if the block should stay in memory.
    fn write(&mut self, block: &[u8]) -> io::Result<Option<Block>> {
        let Some(folder) = self.folder.as_ref().filter(|_| self.bytes > MEMORY_BYTES) else {
            return Ok(None);
        };
        let file = match &self.file {
            Some(file) => file,
            None => self
                .file
                .insert(Arc::new(blocking(|| tempfile::tempfile_in(folder))?)),
        };
        let offset = self.written;
        blocking(|| file.write_all_at(block, offset))?;
        self.written += block.len() as u64;
        Ok(Some(Block::File {
            offset,
            size: block.len(),
            crc: crc32fast::hash(block),
        }))
    }

    /// The blocks so far, in their order.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = io::Result<Bytes>> + Send + use<> {
        let file = self.file.clone();
        let blocks = self.blocks.clone().into_iter();
        blocks.map(move |block| match block {
            Block::Memory(bytes) => Ok(bytes),
            Block::File { offset, size, crc } => {
                let mut bytes = vec![0; size];
                let file = file.as_ref().ok_or(io::ErrorKind::NotFound)?;
                blocking(|| file.read_exact_at(&mut bytes, offset))?;
                if crc32fast::hash(&bytes) != crc {
                    return Err(io::Error::other("a temporary file is damaged"));
                }
                Ok(bytes.into())
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(folder: &Path) -> (Spool, Vec<Vec<u8>>) {
        let blocks: Vec<Vec<u8>> = (0..7).map(|number| vec![number; 1 << 20]).collect();
        let mut spool = Spool::new(Some(folder.into()));
        blocks.iter().for_each(|block| spool.push(block.clone()));
        (spool, blocks)
    }

    fn read(spool: &Spool) -> io::Result<Vec<Vec<u8>>> {
        spool.blocks().map(|block| Ok(block?.to_vec())).collect()
    }

    #[test]
    fn blocks_beyond_the_memory_limit_spill_to_an_unnamed_temporary_file() {
        let folder = tempfile::tempdir().unwrap();
        let (spool, blocks) = filled(folder.path());
        assert_eq!(spool.written, 3 << 20);
        assert!(read(&spool).unwrap() == blocks);
        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn blocks_stay_readable_if_the_spool_file_cannot_be_created() {
        let folder = tempfile::tempdir().unwrap();
        let (spool, blocks) = filled(&folder.path().join("missing"));
        assert!(read(&spool).unwrap() == blocks);
    }

    #[test]
    fn reading_a_corrupted_spool_file_fails() {
        let folder = tempfile::tempdir().unwrap();
        let (spool, _) = filled(folder.path());
        spool.file.as_ref().unwrap().write_all_at(b"x", 7).unwrap();
        assert!(read(&spool).is_err());
    }
}
