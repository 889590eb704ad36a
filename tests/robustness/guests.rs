//! The state machines of the scenarios.

use bytes::Bytes;
use rkv_tests::guest;

/// `fsm-guest/examples/quota`, whose state is compatible with the bundled store in both directions.
pub(crate) fn quota() -> Bytes {
    guest("rkv-quota")
}

/// `fsm-guest/examples/ledger`: accounts and transfers. An account is never overdrawn.
pub(crate) fn ledger() -> Bytes {
    guest("rkv-example-ledger")
}

/// `fsm-guest/examples/queue`: jobs that workers take until they are done.
pub(crate) fn queue() -> Bytes {
    guest("rkv-example-queue")
}

/// `fsm-guest/faulty`, which fails on command.
pub(crate) fn faulty() -> Bytes {
    guest("rkv-faulty")
}

/// `fsm-guest/faulty-next`, whose state is compatible with [`faulty`] in both directions.
pub(crate) fn faulty_next() -> Bytes {
    guest("rkv-faulty-next")
}
