//! Machine metadata: the data that the host keeps for a machine besides the module's state, and the rules for
//! updating it.

mod admission;
mod bare_keys;
mod digest;
mod encoding;
mod kept;
mod machine_meta;
mod replies;
mod way_back;

pub use admission::{Handled, reply_of};
pub(crate) use admission::{execute_in, execute_nothing};
pub(crate) use digest::{add_mark, digest_at};
pub use encoding::Header;
pub(crate) use kept::Shelf;
pub use kept::{Cause, KEPT_FOR_MS, KeptState, Place};
pub use machine_meta::{ActiveModule, MachineMeta};
pub(crate) use replies::KnownReplies;
pub use replies::MAX_KEYS;
pub use way_back::{Fate, WayBack};
