//! State machines with JSON commands, for use with `curl` and from any language.
//!
//! Implement [`JsonMachine`], and the type is a [`StateMachine`], too. Invalid JSON is refused with
//! [`failure::MALFORMED`]. Snapshots are those of [`serde_state`](crate::serde_state).
//!
//! ```
//! use rkv_fsm::json::JsonMachine;
//! use rkv_fsm::{Context, Description, Events, Failure, StateMachine, testing};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Counter(u64);
//!
//! #[derive(Deserialize)]
//! #[serde(rename_all = "snake_case", deny_unknown_fields)]
//! enum Command {
//!     Add { amount: u32 },
//! }
//!
//! #[derive(Deserialize)]
//! #[serde(rename_all = "snake_case")]
//! enum Query {
//!     Count,
//! }
//!
//! impl JsonMachine for Counter {
//!     type Command = Command;
//!     type Reply = u64;
//!     type Query = Query;
//!     type Answer = u64;
//!
//!     fn description() -> Description {
//!         Description {
//!             name: "counter".to_owned(),
//!             version: env!("CARGO_PKG_VERSION").to_owned(),
//!             schema: 1,
//!             reads_schemas: vec![1],
//!             protocols: vec![],
//!         }
//!     }
//!
//!     fn execute(&mut self, _: &Context, command: Command, _: &mut Events) -> Result<u64, Failure> {
//!         let Command::Add { amount } = command;
//!         self.0 = self.0.saturating_add(amount.into());
//!         Ok(self.0)
//!     }
//!
//!     fn answer(&self, _: &Context, Query::Count: Query) -> Result<u64, Failure> {
//!         Ok(self.0)
//!     }
//! }
//!
//! rkv_fsm::export!(Counter);
//!
//! let mut counter = Counter::default();
//! let outcome = testing::apply(&mut counter, testing::context(1), br#"{"add":{"amount":5}}"#);
//! assert_eq!(outcome.response.unwrap(), b"5");
//! assert_eq!(counter.query(&testing::context(1), br#""count""#.to_vec()).unwrap(), b"5");
//! ```

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::machine::foreign;
use crate::serde_state::{Decoding, Encoded};
use crate::{Context, Description, Events, Failure, StateMachine, failure};

/// Maximum length of a parser's error message, which can quote the whole input.
const MAX_MESSAGE_CHARS: usize = 200;

/// A state machine with JSON commands, whose state is a serde type.
///
/// The rules of [`StateMachine`] apply here, too. The state must be suitable for
/// [`serde_state`](crate::serde_state).
pub trait JsonMachine: Default + Serialize + DeserializeOwned + 'static {
    /// Commands.
    type Command: DeserializeOwned;
    /// The reply to a command. Keys of maps must be strings.
    type Reply: Serialize;
    /// Queries.
    type Query: DeserializeOwned;
    /// The answer to a query. Keys of maps must be strings.
    type Answer: Serialize;

    /// Describes the state machine. Must always return the same.
    fn description() -> Description;

    /// Runs one command.
    ///
    /// # Errors
    ///
    /// If the command is refused. The state must then be unchanged. The events are dropped.
    fn execute(
        &mut self,
        context: &Context,
        command: Self::Command,
        events: &mut Events,
    ) -> Result<Self::Reply, Failure>;

    /// Runs a query. `now` is the context of the newest command.
    ///
    /// # Errors
    ///
    /// If the query is refused.
    fn answer(&self, now: &Context, query: Self::Query) -> Result<Self::Answer, Failure>;

    /// As [`StateMachine::next_wake`].
    fn next_wake(&self) -> Option<u64> {
        None
    }

    /// As [`StateMachine::wake`].
    fn wake(&mut self, _now: &Context, _events: &mut Events) {}

    /// Converts the snapshot of a state machine `saved` with another schema. Implement this if
    /// `reads_schemas` has other schemas; [`decode`](crate::serde_state::decode) reads the former
    /// type of the state.
    ///
    /// # Errors
    ///
    /// If the snapshot is invalid.
    fn migrate(saved: &Description, _snapshot: &[u8]) -> Result<Self, Failure> {
        Err(foreign(&Self::description(), saved))
    }
}

impl<M: JsonMachine> StateMachine for M {
    type Snapshot = Encoded;
    type Restore = Decoding<M>;

    fn describe() -> Description {
        Self::description()
    }

    fn apply(
        &mut self,
        context: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        let reply = self.execute(context, read("command", &command)?, events)?;
        Ok(write(&reply))
    }

    fn query(&self, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let answer = self.answer(now, read("query", &request)?)?;
        Ok(write(&answer))
    }

    fn next_wake(&self) -> Option<u64> {
        JsonMachine::next_wake(self)
    }

    fn wake(&mut self, now: &Context, events: &mut Events) {
        JsonMachine::wake(self, now, events);
    }

    fn freeze(&self) -> Encoded {
        Encoded::new(self)
    }

    fn restore(saved: Description) -> Result<Decoding<M>, Failure> {
        Decoding::new(saved, M::migrate)
    }
}

pub(crate) fn read<T: DeserializeOwned>(what: &str, json: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(json).map_err(|error| {
        let reason = error.to_string();
        let line = reason
            .chars()
            .map(|char| if char.is_control() { ' ' } else { char });
        Failure {
            code: failure::MALFORMED,
            message: format!("not a {what}: ")
                .chars()
                .chain(line.take(MAX_MESSAGE_CHARS))
                .collect(),
        }
    })
}

/// Panics if the value cannot be encoded. The command has already changed the state, and only a trap undoes that.
pub(crate) fn write(value: &impl Serialize) -> Vec<u8> {
    match serde_json::to_vec(value) {
        Ok(json) => json,
        Err(error) => panic!("a type that cannot be written as JSON: {error}"),
    }
}
