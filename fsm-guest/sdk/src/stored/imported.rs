//! The map of the host.

use super::bindings::rkv::stored::state;
use super::{Page, Space, Span};

#[derive(Debug)]
pub(super) struct Backend;

impl Backend {
    pub(super) fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        state::get(key)
    }

    pub(super) fn set(&mut self, key: &[u8], value: &[u8]) {
        state::set(key, value);
    }

    pub(super) fn delete(&mut self, key: &[u8]) {
        state::delete(key);
    }

    pub(super) fn scan(
        &self,
        keys: &Span,
        backwards: bool,
        max_pairs: u32,
        max_bytes: u32,
    ) -> Page {
        state::scan(keys, backwards, max_pairs, max_bytes)
    }

    pub(super) fn count(&self, keys: &Span, at_most: u64) -> u64 {
        state::count(keys, at_most)
    }

    pub(super) fn usage(&self) -> Space {
        state::usage()
    }

    pub(super) fn wake_at(&mut self, steady_ms: Option<u64>) {
        state::wake_at(steady_ms);
    }
}
