//! The limits on the size of an answer.

use rkv_kv_api::Refusal;

/// The maximum size of an answer, in bytes of keys and values. The host allows twice as much.
pub(crate) const MAX_ANSWER_BYTES: usize = 32 << 20;

/// The size of an answer that cannot be split into pages. The host traps above 64 MiB.
#[derive(Debug, Default)]
pub(crate) struct AnswerSize(usize);

impl AnswerSize {
    const MAX_BYTES: usize = 60 << 20;
    /// The encoding of an item, beside its key and its value.
    const ITEM_BYTES: usize = 32;

    /// Counts an item with this many bytes of key and value, and refuses it if the answer would be too large.
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.0 += Self::ITEM_BYTES + bytes;
        if self.0 > Self::MAX_BYTES {
            return Err(Refusal::AnswerTooLarge);
        }
        Ok(())
    }
}
