//! The pairs of a map as the chunks of a snapshot.

use rkv_map::{Export, View};

use crate::{CHUNK_BYTES, Frozen, Piece, Saved, StateError};

/// A map as a frozen state, whose chunks are its pairs.
pub fn frozen_map(view: View) -> Box<dyn Frozen> {
    Box::new(Export::new(view))
}

impl Frozen for Export {
    fn read(&mut self) -> Result<Piece, StateError> {
        let chunk = Export::read(self, CHUNK_BYTES as usize)?;
        Ok(chunk.map_or(Piece::End, Piece::Chunk))
    }

    fn stored_as(&self, _: Saved) {}

    fn map(&self) -> Option<View> {
        Some(self.view().clone())
    }
}
