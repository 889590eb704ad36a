//! Notices when a runtime may have seeded itself.
//!
//! A library that takes a seed on first use does so in different calls on different nodes, and shifts the later random bytes of
//! that call. Such a request comes from a call stack that never asks again.
//!
//! The stack only raises the suspicion, and the bytes must not depend on it: an interpreter takes other paths once it is warm,
//! Go unwinds its stack to grow it, and a corrected module must get the same bytes in a replay.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;
use wasmtime::{AsContext, WasmBacktrace};

/// The interface through which a module asks for random bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Secure = 1,
    Insecure = 2,
}

/// The source and the size of a request for random bytes.
pub(super) type Request = (Source, usize);

/// The frames that identify a stack. Adapters take about four of them.
const FRAMES: usize = 12;

/// The most stacks that are remembered.
const MAX_STACKS: usize = 4_096;

/// The most requests of one call that are looked at. Walking a deep stack takes longer than its fuel says.
const MAX_REQUESTS: u32 = 1_024;

/// The hash of the innermost frames of a call stack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Stack(u64);

impl Stack {
    pub(super) fn capture(store: impl AsContext) -> Self {
        let mut hasher = DefaultHasher::new();
        for frame in WasmBacktrace::capture(store).frames().iter().take(FRAMES) {
            (frame.func_index(), frame.module_offset()).hash(&mut hasher);
        }
        Self(hasher.finish())
    }
}

/// The stacks of a module that have asked twice in one instance, and so take no seed. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct OrdinaryStacks(Arc<Mutex<HashSet<Stack>>>);

/// The stacks from which one instance has asked for random bytes.
#[derive(Debug)]
pub(super) struct Seeding {
    ordinary: OrdinaryStacks,
    seen: HashSet<Stack>,
    /// The stacks that have asked for the first time in this call, each with its request and the number of that request.
    newcomers: Vec<(Stack, Request, u64)>,
    requests: u32,
}

impl Seeding {
    pub(super) fn new(ordinary: OrdinaryStacks) -> Self {
        Self {
            ordinary,
            seen: HashSet::new(),
            newcomers: Vec::new(),
            requests: 0,
        }
    }

    pub(super) fn begin_call(&mut self) {
        self.newcomers.clear();
        self.requests = 0;
    }

    pub(super) fn has_room(&self) -> bool {
        self.requests < MAX_REQUESTS && self.seen.len() < MAX_STACKS
    }

    /// `number` counts the requests of this kind in the call, from 1.
    pub(super) fn note(&mut self, stack: Stack, request: Request, number: u64) {
        self.requests += 1;
        if self.seen.insert(stack) {
            self.newcomers.push((stack, request, number));
            return;
        }
        self.newcomers.retain(|(newcomer, ..)| *newcomer != stack);
        let mut ordinary = self.ordinary.0.lock();
        if ordinary.len() < MAX_STACKS {
            ordinary.insert(stack);
        }
    }

    /// Whether a request that may have been for a seed has shifted another one. `total` counts the requests of a kind.
    pub(super) fn may_have_shifted(&self, total: impl Fn(Request) -> u64) -> bool {
        self.newcomers.iter().any(|(stack, request, number)| {
            total(*request) > *number && !self.ordinary.0.lock().contains(stack)
        })
    }
}
