//! The counter and its commands.

use std::hint::black_box;

use rkv_fsm::{Context, Description, Events, Failure, StateMachine};

use crate::saved::{Saved, Saving};

/// Error code of the command `refuse`.
pub const REFUSED: u32 = 1;
/// Error code of unknown commands and queries.
pub const UNKNOWN: u32 = 2;

const MIB: usize = 1 << 20;

/// The count, and which faults are enabled.
#[derive(Debug, Default)]
pub struct Faulty {
    pub(crate) count: u64,
    pub(crate) unsaved: u64,
    pub(crate) snapshot_broken: bool,
    pub(crate) restore_refused: bool,
    pub(crate) restore_traps: bool,
    pub(crate) wakes_always: bool,
    /// The steady time in ms at which it panics. 0: never.
    pub(crate) panics_at: u64,
    pub(crate) kept: Vec<Vec<u8>>,
}

impl StateMachine for Faulty {
    type Snapshot = Saving;
    type Restore = Saved;

    fn describe() -> Description {
        Description {
            name: "faulty".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            schema: 1,
            reads_schemas: vec![1],
            protocols: vec!["rkv:faulty@1".to_owned()],
        }
    }

    fn apply(
        &mut self,
        context: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        let text = String::from_utf8_lossy(&command);
        let (name, argument) = text.split_once(' ').unwrap_or((&text, "0"));
        let number = argument.parse().unwrap_or(0);
        let mut response = Vec::new();
        match name {
            "add" => {
                self.unsaved += 1;
                self.count += 1;
                response = self.count.to_string().into_bytes();
            }
            "refuse" => return Err(failure(REFUSED, "refused as asked")),
            "panic" => {
                self.count += 1;
                panic!("panics as asked");
            }
            "spin" => spin(),
            "recurse" => response = recurse(1).to_string().into_bytes(),
            "eat" => loop {
                self.kept.push(touched(MIB));
            },
            "keep" => self.kept.extend((0..number).map(|_| touched(MIB))),
            "keep-and-add" => {
                self.kept.extend((0..number).map(|_| touched(MIB)));
                self.count += 1;
            }
            "answer" => response = vec![b'x'; number],
            "emit" => (0..number).for_each(|number| events.emit("emitted", number.to_string())),
            "address" => response = format!("{:p}", black_box(Box::new(0_u64))).into_bytes(),
            "break-snapshot" => self.snapshot_broken = true,
            "break-restore" => self.restore_refused = true,
            "trap-restore" => self.restore_traps = true,
            "free" => free(number),
            "panic-in" => self.panics_at = context.steady_ms + number as u64,
            "wake-always" => self.wakes_always = true,
            "who" => response = caller(context),
            _ => return Err(failure(UNKNOWN, "not a command")),
        }
        Ok(response)
    }

    fn query(&self, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        match request.as_slice() {
            b"get" => Ok(self.count.to_string().into_bytes()),
            b"unsaved" => Ok(self.unsaved.to_string().into_bytes()),
            b"who" => Ok(caller(now)),
            b"panic" => panic!("panics as asked"),
            b"spin" => spin(),
            b"recurse" => Ok(recurse(1).to_string().into_bytes()),
            b"free" => {
                free(1_000_000);
                Ok(Vec::new())
            }
            _ => Err(failure(UNKNOWN, "not a query")),
        }
    }

    fn next_wake(&self) -> Option<u64> {
        let panics_at = (self.panics_at > 0).then_some(self.panics_at);
        if self.wakes_always {
            Some(0)
        } else {
            panics_at
        }
    }

    fn wake(&mut self, now: &Context, _: &mut Events) {
        assert!(
            self.panics_at == 0 || now.steady_ms < self.panics_at,
            "panics at its time as asked"
        );
    }

    fn freeze(&self) -> Saving {
        Saving::of(self)
    }

    fn restore(_: Description) -> Result<Saved, Failure> {
        Ok(Saved::default())
    }
}

fn caller(context: &Context) -> Vec<u8> {
    let caller = context.caller.as_deref();
    caller.unwrap_or("nobody").as_bytes().to_vec()
}

pub(crate) fn failure(code: u32, message: &str) -> Failure {
    Failure {
        code,
        message: message.to_owned(),
    }
}

fn spin() -> ! {
    let mut turns = 0_u64;
    loop {
        turns = black_box(turns.wrapping_add(1));
    }
}

/// The array prevents the compiler from turning the recursion into a loop.
#[expect(unconditional_recursion, reason = "as asked")]
fn recurse(depth: u64) -> u64 {
    let frame = black_box([depth; 16]);
    recurse(frame[15] + 1) + black_box(frame)[0]
}

/// Makes a linked list and drops it, one call for each item.
fn free(length: usize) {
    struct Item(#[expect(dead_code, reason = "only dropped")] Option<Box<Item>>);
    let list = (0..length).fold(None, |next, _| Some(Box::new(Item(next))));
    drop(black_box(list));
}

/// Allocates memory and writes to it.
fn touched(bytes: usize) -> Vec<u8> {
    black_box(vec![1; bytes])
}
