//! State machines of this workspace.

use bytes::Bytes;

/// The component of a package, such as `rkv-example-ledger`, as `rkv-prepare` has built it.
pub fn guest(package: &str) -> Bytes {
    rkv_guest_tools::guest(package).into()
}
