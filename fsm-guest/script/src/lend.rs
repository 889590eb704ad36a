//! Lends the tables of the running call to the functions that JavaScript calls.

use std::cell::Cell;
use std::ptr::NonNull;

use rkv_tables::{Db, Tx};

use crate::values::{Thrown, mistake};

/// The access that a function of the author has.
#[derive(Debug)]
pub(crate) enum Access<'a, 'b> {
    /// That of a conversion, whose result must depend only on the old row.
    None,
    Read(&'a Db<'b>),
    Write(&'a mut Tx<'b>),
    /// That of a filter in a transaction, whose writes would disturb the scan.
    Filter(&'a Tx<'b>),
}

impl Access<'_, '_> {
    /// The random seed of the log entry.
    pub(crate) fn seed(&self) -> u64 {
        match self {
            Self::None => 0,
            Self::Read(db) => db.context().seed,
            Self::Write(tx) => tx.context().seed,
            Self::Filter(tx) => tx.context().seed,
        }
    }
}

type Slot = Option<NonNull<Access<'static, 'static>>>;

thread_local!(static LENT: Cell<Slot> = const { Cell::new(None) });

/// Puts the former content back into [`LENT`], also after a panic.
struct Restore(Slot);

impl Drop for Restore {
    fn drop(&mut self) {
        LENT.set(self.0);
    }
}

/// Makes `access` available to [`with_db`] and [`with_tx`] while `run` runs.
pub(crate) fn lend<T>(mut access: Access<'_, '_>, run: impl FnOnce() -> T) -> T {
    let _restore = Restore(LENT.replace(Some(NonNull::from(&mut access).cast())));
    run()
}

fn borrow<T>(work: impl FnOnce(&mut Access<'_, '_>) -> T) -> T {
    let taken = Restore(LENT.take());
    match taken.0 {
        #[expect(unsafe_code, reason = "a reference cannot pass through QuickJS")]
        // SAFETY: The pointer is in the slot only while `lend` holds its target and does not use it. It is taken out for the
        // time of this borrow, so there is no second borrow. `work` is generic over both lifetimes, so it can neither keep a
        // reference nor store a shorter one.
        Some(mut access) => work(unsafe { access.as_mut() }),
        None => work(&mut Access::None),
    }
}

pub(crate) fn with_db<T>(work: impl FnOnce(&Db<'_>) -> Result<T, Thrown>) -> Result<T, Thrown> {
    with_view(|db, _| work(db))
}

/// Like [`with_db`], also with the transaction if there is one.
pub(crate) fn with_view<T>(
    work: impl FnOnce(&Db<'_>, Option<&Tx<'_>>) -> Result<T, Thrown>,
) -> Result<T, Thrown> {
    borrow(|access| match access {
        Access::Read(db) => work(db, None),
        Access::Write(tx) => work(tx, Some(tx)),
        Access::Filter(tx) => work(tx, Some(tx)),
        Access::None => mistake(
            "only commands, queries and timers can use tables, the clock and random numbers",
        ),
    })
}

pub(crate) fn with_tx<T>(work: impl FnOnce(&mut Tx<'_>) -> Result<T, Thrown>) -> Result<T, Thrown> {
    borrow(|access| match access {
        Access::Write(tx) => work(tx),
        Access::Filter(_) => mistake("a filter cannot write: loop over its `toArray()`"),
        _ => mistake("only commands and timers can write"),
    })
}
