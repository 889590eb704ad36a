//! The trait of a stored machine.

use super::Map;
use crate::{Context, Description, Events, Failure, failure};

/// A replicated state machine whose state is a [`Map`].
///
/// Every node runs the same commands and must reach the same state, so only use the arguments. The
/// component's memory may be new at any call: keep nothing in globals. A [`Failure`] or a panic undoes
/// the writes and events of the call.
pub trait StoredMachine: 'static {
    /// Describes the state machine. Must always return the same.
    fn describe() -> Description;

    /// Takes over the map, at an activation. `before` describes the module that has written it, and is
    /// none for an empty map. The default is [`check_adoptable`].
    ///
    /// # Errors
    ///
    /// If this module cannot use the map. The old module then stays active.
    fn adopt(_map: &mut Map, _now: &Context, before: Option<&Description>) -> Result<(), Failure> {
        check_adoptable(&Self::describe(), before)
    }

    /// Runs one command and returns the response to the client. The command is never empty.
    ///
    /// # Errors
    ///
    /// If the command is refused.
    fn apply(
        map: &mut Map,
        now: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure>;

    /// Does what is due, at the time of [`Map::wake_at`] or soon after it, and before any command of
    /// that time or later.
    ///
    /// After a panic it runs again at once, with `traps` 1 and then 2: take a smaller step, or set a
    /// timer aside. After the third panic the machine's clock stands still until the next activation.
    fn wake(_map: &mut Map, _now: &Context, _traps: u32, _events: &mut Events) {}

    /// Runs a query. `now` is the context of the newest applied entry.
    ///
    /// # Errors
    ///
    /// If the query is refused.
    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure>;
}

/// Accepts an empty map, and that of a module with the name of `own` and a schema that `own` reads.
///
/// # Errors
///
/// [`failure::FOREIGN_SNAPSHOT`].
pub fn check_adoptable(own: &Description, before: Option<&Description>) -> Result<(), Failure> {
    match before {
        Some(before) if crate::check_readable(own, before).is_err() => Err(Failure {
            code: failure::FOREIGN_SNAPSHOT,
            message: format!(
                "{} reads no state of {} with schema {}",
                own.name, before.name, before.schema
            ),
        }),
        _ => Ok(()),
    }
}

/// Exports a [`StoredMachine`] as a component of the world `stored`:
/// `rkv_fsm::export_stored!(Machine);`, once per crate, at its top level.
///
/// Expands to nothing on other targets than wasm32, so the crate can have native tests.
#[macro_export]
macro_rules! export_stored {
    ($machine:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            type Component = $crate::stored::export::Exports<$machine>;
            $crate::stored::bindings::export_stored_component!(Component with_types_in $crate::stored::bindings);
        };
    };
}
