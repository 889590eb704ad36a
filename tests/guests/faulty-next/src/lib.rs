//! The state machine `rkv-faulty` with the same state, and other results of some commands:
//!
//! | command | `rkv-faulty` | this version |
//! | --- | --- | --- |
//! | `refuse` | is refused | returns `accepted` |
//! | `emit 1` | emits one event | emits two |
//! | `emit 7` | emits seven events | does what `break-restore` does |
//! | `who`, also as a query | returns the name of the user | traps |
//! | the timer of `panic-in` | traps | does nothing |

use rkv_faulty::{Faulty, Saved, Saving};
use rkv_fsm::{Context, Description, Events, Failure, Restore, StateMachine};

rkv_fsm::export!(Next);

/// The other version.
#[derive(Debug, Default)]
pub struct Next(Faulty);

impl StateMachine for Next {
    type Snapshot = Saving;
    type Restore = Restoring;

    fn describe() -> Description {
        Description {
            version: concat!(env!("CARGO_PKG_VERSION"), "-next").to_owned(),
            ..Faulty::describe()
        }
    }

    fn apply(
        &mut self,
        context: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        match command.as_slice() {
            b"refuse" => Ok(b"accepted".to_vec()),
            b"emit 1" => self.0.apply(context, b"emit 2".to_vec(), events),
            b"emit 7" => self.0.apply(context, b"break-restore".to_vec(), events),
            b"who" => panic!("panics in this version"),
            _ => self.0.apply(context, command, events),
        }
    }

    fn query(&self, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        assert!(request != b"who", "panics in this version");
        self.0.query(now, request)
    }

    fn next_wake(&self) -> Option<u64> {
        self.0.next_wake()
    }

    fn freeze(&self) -> Saving {
        self.0.freeze()
    }

    fn restore(saved: Description) -> Result<Restoring, Failure> {
        Faulty::restore(saved).map(Restoring)
    }
}

/// Restores a snapshot of either version.
#[derive(Debug)]
pub struct Restoring(Saved);

impl Restore for Restoring {
    type Machine = Next;

    fn write(&mut self, chunk: &[u8]) -> Result<(), Failure> {
        self.0.write(chunk)
    }

    fn finish(self) -> Result<Next, Failure> {
        self.0.finish().map(Next)
    }
}
