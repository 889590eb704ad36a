//! The state and its commands.

use std::collections::{BTreeMap, BTreeSet};
use std::hint::black_box;

use rkv_fsm::json::JsonMachine;
use rkv_fsm::{Context, Description, Events, Failure};
use serde::{Deserialize, Serialize};

use crate::switches::{Unreadable, Unwritable};

/// The code of the command `"refuse"`.
pub const REFUSED: u32 = 1_000;

/// The size of a value, unless the command names another.
const VALUE_BYTES: usize = 8;

/// The state.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Rows {
    count: u64,
    hash: u64,
    fired: u64,
    timers: BTreeSet<u64>,
    /// The number in the key of the next row.
    next_row: u64,
    rows: BTreeMap<String, String>,
    // Last, so that a snapshot fails after most of its work.
    unwritable: Unwritable,
    unreadable: Unreadable,
}

/// A command.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs, reason = "the crate's documentation has a table of them")]
pub enum Command {
    Note,
    Add { rows: u32, bytes: Option<usize> },
    Remove { rows: u32 },
    Answer { bytes: usize },
    Timer { in_ms: u64 },
    BreakWriting(bool),
    BreakReading(bool),
    Refuse,
    Panic,
    Eat,
}

/// A query.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    /// Returns the [`Summary`].
    Summary,
    /// Traps.
    Panic,
}

/// The reply to a command, and the answer to a query.
#[derive(Debug, Serialize)]
pub struct Summary {
    count: u64,
    hash: u64,
    rows: usize,
    fired: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    padding: String,
}

impl Rows {
    /// A step of FNV-1a on a whole word. The rotation lets high bits reach low ones.
    fn mix(&mut self, word: u64) {
        let product = (self.hash ^ word).wrapping_mul(0x0100_0000_01b3);
        self.hash = product.rotate_left(23);
    }

    fn count(&mut self, context: &Context) {
        self.count += 1;
        for word in [context.index, context.seed, context.steady_ms] {
            self.mix(word);
        }
        for byte in context.caller.as_deref().unwrap_or_default().bytes() {
            self.mix(byte.into());
        }
    }

    fn add(&mut self, rows: u32, bytes: usize) {
        for _ in 0..rows {
            // Keys with a long common prefix, as real tables have, make a restore expensive.
            let key = format!("customers/europe/orders/{:010}", self.next_row);
            self.rows.insert(key, "v".repeat(bytes));
            self.next_row += 1;
        }
    }

    fn summary(&self, padding: usize) -> Summary {
        Summary {
            count: self.count,
            hash: self.hash,
            rows: self.rows.len(),
            fired: self.fired,
            padding: "p".repeat(padding),
        }
    }
}

impl JsonMachine for Rows {
    type Command = Command;
    type Reply = Summary;
    type Query = Query;
    type Answer = Summary;

    fn description() -> Description {
        Description {
            name: "rows".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            schema: 1,
            reads_schemas: vec![1],
            protocols: Vec::new(),
        }
    }

    fn execute(
        &mut self,
        context: &Context,
        command: Command,
        _: &mut Events,
    ) -> Result<Summary, Failure> {
        if matches!(command, Command::Refuse) {
            return Err(Failure {
                code: REFUSED,
                message: "refused as asked".to_owned(),
            });
        }
        self.count(context);
        match command {
            Command::Note | Command::Refuse => {}
            Command::Add { rows, bytes } => self.add(rows, bytes.unwrap_or(VALUE_BYTES)),
            Command::Remove { rows } => (0..rows).for_each(|_| drop(self.rows.pop_first())),
            Command::Answer { bytes } => return Ok(self.summary(bytes)),
            Command::Timer { in_ms } => {
                self.timers.insert(context.steady_ms.saturating_add(in_ms));
            }
            Command::BreakWriting(is_broken) => self.unwritable.0 = is_broken,
            Command::BreakReading(is_broken) => self.unreadable.0 = is_broken,
            Command::Panic => panic!("as asked"),
            // The pages are not touched, so this is fast under any limit.
            Command::Eat => loop {
                std::mem::forget(black_box(Vec::<u8>::with_capacity(1 << 20)));
            },
        }
        Ok(self.summary(0))
    }

    fn answer(&self, _: &Context, query: Query) -> Result<Summary, Failure> {
        match query {
            Query::Summary => Ok(self.summary(0)),
            Query::Panic => panic!("as asked"),
        }
    }

    fn next_wake(&self) -> Option<u64> {
        self.timers.first().copied()
    }

    fn wake(&mut self, now: &Context, events: &mut Events) {
        while let Some(due) = self.timers.first().copied()
            && due <= now.steady_ms
        {
            self.timers.remove(&due);
            self.fired += 1;
            self.mix(due);
            events.emit("fired", due.to_string());
        }
    }
}
