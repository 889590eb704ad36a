//! A state machine for tests: a counter with commands that cause faults. Commands and queries are
//! text.
//!
//! | command | effect |
//! | --- | --- |
//! | `add` | adds one; the response is the new count, in decimal |
//! | `refuse` | is refused with the code [`REFUSED`] |
//! | `panic` | adds one, then traps; the host must undo the addition |
//! | `spin` | loops forever |
//! | `recurse` | recurses until the stack overflows |
//! | `eat` | allocates memory until that fails, then traps |
//! | `keep N` | allocates N MiB that are not part of snapshots |
//! | `keep-and-add N` | the same, and adds 1 to the count |
//! | `answer N` | returns N bytes |
//! | `emit N` | emits N events with the key `emitted` and their number, from 0, as data |
//! | `address` | returns the address of an allocation, which can differ between nodes |
//! | `break-snapshot` | from now on, reading the second chunk of a snapshot traps |
//! | `break-restore` | from now on, restoring a snapshot fails |
//! | `trap-restore` | from now on, restoring a snapshot traps |
//! | `free N` | makes a linked list of N boxes and drops it, which recurses without the stack in linear memory |
//! | `panic-in MS` | what is due in MS ms of steady time traps |
//! | `wake-always` | from now on, `wake-ms` is 0: the state machine is always due |
//! | `who` | returns the name of the user who sends it, or `nobody` |
//!
//! Queries: `get` returns the count; `unsaved` the `add` commands of this instance, which no snapshot has;
//! `who` as above; `panic`, `spin`, `recurse` and `free` (a million boxes) as above.

mod faulty;
mod saved;

pub use faulty::{Faulty, REFUSED, UNKNOWN};
pub use saved::{BAD_SNAPSHOT, Saved, Saving};

#[cfg(feature = "component")]
rkv_fsm::export!(Faulty);
