//! A record in the heap.

use std::sync::Arc;

use crate::record::{Meta, Record};

/// Cheap to clone.
///
/// One allocation with the numbers as varints: a million keys take 60 MB less than with a struct of numbers
/// in the map.
#[derive(Debug, Clone)]
pub(super) struct HeapRecord(Arc<[u8]>);

impl HeapRecord {
    pub(super) fn new(meta: Meta, value: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(value.len() + Meta::MAX_BYTES);
        meta.encode(&mut bytes);
        bytes.extend_from_slice(value);
        Self(bytes.as_slice().into())
    }

    pub(super) fn value(&self) -> &[u8] {
        Meta::decode(&self.0).1
    }
}

impl Record for HeapRecord {
    fn meta(&self) -> Meta {
        Meta::decode(&self.0).0
    }

    fn value_len(&self) -> usize {
        self.value().len()
    }
}
