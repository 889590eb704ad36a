//! Parameters and results of calls into a module.

use rkv_types::Failure;
use rkv_types::clock::Time;

/// What a state machine can use besides its state and the command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Context {
    /// The index of the entry. For a query, of the last applied entry.
    pub index: u64,
    /// The entry's term.
    pub term: u64,
    /// The time of the entry. Never decreases.
    pub time: Time,
    /// The index of the entry at which the state was last set back by a reset, a rollback or a
    /// restore. 0 if it never was.
    pub state_since: u64,
    /// Random bits that are the same on every node.
    pub seed: u64,
}

/// A command with its context.
#[derive(Debug, Clone, Copy)]
pub struct ApplyEntry<'a> {
    /// The context of the command.
    pub context: Context,
    /// The user who sent the command, if authentication is on.
    pub caller: Option<&'a str>,
    /// The module's own encoding. Empty for a tick.
    pub command: &'a [u8],
    /// Secret bits of this entry on which its random bytes depend, besides the machine's secret and the index.
    pub salt: Option<u128>,
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The answer to the client.
    pub response: Result<Vec<u8>, Failure>,
    /// Events for listeners.
    pub events: Vec<Event>,
}

/// An event for listeners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// What the event is about.
    pub key: Vec<u8>,
    /// The module's own encoding.
    pub data: Vec<u8>,
}
