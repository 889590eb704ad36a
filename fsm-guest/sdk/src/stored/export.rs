//! Connects the exports of a component with its stored machine.

#![allow(
    missing_debug_implementations,
    reason = "only the bindings use these types"
)]

use std::cell::RefCell;
use std::marker::PhantomData;
use std::sync::Once;

use super::bindings::exports::rkv::stored::machine::{self, Done};
use super::bindings::portable::exports::rkv::stored::transfer;
use super::imported::Backend;
use super::transfer::Reading;
use super::{Map, Portable, Restore, StoredMachine};
use crate::{Chunks, Context, Description, Event, Events, Failure, Snapshot};

/// Starts every exported call, because the host may use a new instance for any call.
pub(crate) fn enter() -> Map {
    static HOOK: Once = Once::new();
    HOOK.call_once(crate::export::log_panics);
    Map(Backend)
}

/// The exports of a component.
pub struct Exports<M>(PhantomData<M>);

impl<M: StoredMachine> machine::Guest for Exports<M> {
    fn describe() -> Description {
        M::describe()
    }

    fn adopt(now: Context, before: Option<Description>) -> Result<(), Failure> {
        M::adopt(&mut enter(), &now, before.as_ref())
    }

    fn apply(now: Context, command: Vec<u8>) -> Result<Done, Failure> {
        let mut events = Events::default();
        let response = M::apply(&mut enter(), &now, command, &mut events)?;
        Ok(Done {
            response,
            events: events.0,
        })
    }

    fn wake(now: Context, traps: u32) -> Vec<Event> {
        let mut events = Events::default();
        M::wake(&mut enter(), &now, traps, &mut events);
        events.0
    }

    fn query(now: Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        M::query(&enter(), &now, request)
    }
}

impl<M: Portable> transfer::Guest for Exports<M> {
    type Snapshot = OpenSnapshot<M>;
    type Restore = OpenRestore<M>;
}

/// A snapshot that the host reads.
pub struct OpenSnapshot<M: Portable>(RefCell<Chunks<Reading<M>>>);

impl<M: Portable> transfer::GuestSnapshot for OpenSnapshot<M> {
    fn new() -> Self {
        Self(RefCell::new(Chunks::new(Reading::new(enter()))))
    }

    fn read(&self, max_bytes: u32) -> Vec<u8> {
        self.0.borrow_mut().read(max_bytes.max(1) as usize)
    }
}

/// A restore in progress. After a failure, it keeps the error and returns it from all later calls.
pub struct OpenRestore<M: Portable>(RefCell<Result<M::Restore, Failure>>);

impl<M: Portable> transfer::GuestRestore for OpenRestore<M> {
    fn new(saved: Description) -> Self {
        enter();
        Self(RefCell::new(M::restore(saved)))
    }

    fn write(&self, chunk: Vec<u8>) -> Result<(), Failure> {
        let mut state = self.0.borrow_mut();
        let restore = state.as_mut().map_err(|failure| failure.clone())?;
        let written = restore.write(&mut enter(), &chunk);
        written.inspect_err(|failure| *state = Err(failure.clone()))
    }

    fn finish(this: transfer::Restore) -> Result<(), Failure> {
        this.into_inner::<Self>()
            .0
            .into_inner()?
            .finish(&mut enter())
    }
}
