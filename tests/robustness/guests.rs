//! The modules that the scenarios run.

use bytes::Bytes;
use rkv_tests::guest;

/// Modules that can replace the bundled store, and be replaced by it: `tests/guests/quota-memory`, a memory machine, and
/// the store itself with another sha256, which takes over the map.
pub(crate) fn stores() -> Vec<Bytes> {
    vec![guest("rkv-quota-memory"), guest("next-store")]
}

/// `fsm-guest/examples/ledger`: accounts and transfers. An account is never overdrawn.
pub(crate) fn ledger() -> Bytes {
    guest("rkv-example-ledger")
}

/// The same ledger in TypeScript.
pub(crate) fn script_ledger() -> Bytes {
    guest("ledger-ts")
}

/// `fsm-guest/examples/queue`: jobs that workers take until they are done.
pub(crate) fn queue() -> Bytes {
    guest("rkv-example-queue")
}

/// `tests/guests/faulty`, which fails on command.
pub(crate) fn faulty() -> Bytes {
    guest("rkv-faulty")
}

/// `tests/guests/faulty-next`, whose state is compatible with [`faulty`] in both directions.
pub(crate) fn faulty_next() -> Bytes {
    guest("rkv-faulty-next")
}
