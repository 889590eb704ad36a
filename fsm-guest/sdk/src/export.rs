//! Connects the exports of a component with its state machine.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;

use crate::bindings::exports::rkv::fsm::state_machine::{
    Guest, GuestRestore, GuestSnapshot, Restore as RestoreHandle,
};
use crate::machine::apply_entry;
use crate::{Applied, Context, Description, Entry, Failure, Restore, Snapshot, StateMachine, log};

/// Exports a [`StateMachine`] as a component: `rkv_fsm::export!(Machine);`, once per crate, at its
/// top level.
///
/// Expands to nothing on other targets than wasm32, where the exports would not link, so the crate
/// can have native tests.
#[macro_export]
macro_rules! export {
    ($machine:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            ::std::thread_local! {
                static MACHINE: ::std::cell::RefCell<$machine> = {
                    $crate::export::log_panics();
                    ::std::cell::RefCell::new(::std::default::Default::default())
                };
            }

            struct Global;

            impl $crate::export::Instance for Global {
                type Machine = $machine;

                fn with<T>(run: impl FnOnce(&::std::cell::RefCell<$machine>) -> T) -> T {
                    MACHINE.with(run)
                }
            }

            type Component = $crate::export::Exports<Global>;
    $crate::bindings::export_component!(Component with_types_in $crate::bindings);
        };
    };
}

/// Writes panics to the node's log. A panic is a trap, and the host turns that into an error of the
/// command.
pub fn log_panics() {
    std::panic::set_hook(Box::new(|panic| log::error(&panic.to_string())));
}

/// Access to the state machine of a component. Only [`export!`](crate::export!) implements it.
pub trait Instance: 'static {
    /// The state machine.
    type Machine: StateMachine;

    /// Calls `run` with the state machine. It is never borrowed already, because a component has
    /// one thread and cannot be called during another call.
    fn with<T>(run: impl FnOnce(&RefCell<Self::Machine>) -> T) -> T;
}

/// The exports of a component.
pub struct Exports<I>(PhantomData<I>);

impl<I> fmt::Debug for Exports<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Exports")
    }
}

impl<I: Instance> Guest for Exports<I> {
    type Snapshot = OpenSnapshot<I>;
    type Restore = OpenRestore<I>;

    fn describe() -> Description {
        I::Machine::describe()
    }

    fn apply(batch: Vec<Entry>) -> Applied {
        I::with(|machine| {
            let machine = &mut *machine.borrow_mut();
            let entries = batch.into_iter();
            Applied {
                outcomes: entries.map(|entry| apply_entry(machine, entry)).collect(),
                wake_ms: machine.next_wake(),
            }
        })
    }

    fn query(now: Context, batch: Vec<Vec<u8>>) -> Vec<Result<Vec<u8>, Failure>> {
        I::with(|machine| {
            let machine = machine.borrow();
            batch
                .into_iter()
                .map(|request| machine.query(&now, request))
                .collect()
        })
    }
}

/// A snapshot that the host reads.
pub struct OpenSnapshot<I: Instance>(RefCell<<I::Machine as StateMachine>::Snapshot>);

impl<I: Instance> fmt::Debug for OpenSnapshot<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenSnapshot")
    }
}

impl<I: Instance> GuestSnapshot for OpenSnapshot<I> {
    fn new() -> Self {
        Self(RefCell::new(I::with(|machine| machine.borrow().freeze())))
    }

    fn read(&self, max_bytes: u32) -> Vec<u8> {
        self.0.borrow_mut().read(max_bytes.max(1) as usize)
    }
}

/// A restore in progress. After a failure, it keeps the error and returns it from all later calls.
pub struct OpenRestore<I: Instance>(
    RefCell<Result<<I::Machine as StateMachine>::Restore, Failure>>,
);

impl<I: Instance> fmt::Debug for OpenRestore<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenRestore")
    }
}

impl<I: Instance> GuestRestore for OpenRestore<I> {
    fn new(saved: Description) -> Self {
        Self(RefCell::new(I::Machine::restore(saved)))
    }

    fn write(&self, chunk: Vec<u8>) -> Result<(), Failure> {
        let mut state = self.0.borrow_mut();
        let written = match &mut *state {
            Ok(restore) => restore.write(&chunk),
            Err(failure) => Err(failure.clone()),
        };
        if let Err(failure) = &written {
            *state = Err(failure.clone());
        }
        written
    }

    fn finish(this: RestoreHandle) -> Result<(), Failure> {
        let restored = this.into_inner::<Self>().0.into_inner()?.finish()?;
        I::with(|machine| *machine.borrow_mut() = restored);
        Ok(())
    }
}
