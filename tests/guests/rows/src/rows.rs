//! The state and its commands.

use std::collections::{BTreeMap, BTreeSet};

use rkv_fsm::json::JsonMachine;
use rkv_fsm::{Context, Description, Events, Failure};
use serde::{Deserialize, Serialize};

use crate::rules::{Summary, Tally, eat, refusal, row_key, row_value};
use crate::switches::{Unreadable, Unwritable};

/// The state.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Rows {
    tally: Tally,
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

impl Rows {
    fn add(&mut self, rows: u32, bytes: Option<usize>) {
        for _ in 0..rows {
            self.rows.insert(row_key(self.next_row), row_value(bytes));
            self.next_row += 1;
        }
    }

    fn summary(&self, padding: usize) -> Summary {
        self.tally.summary(self.rows.len() as u64, padding)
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
            return Err(refusal());
        }
        self.tally.count(context);
        match command {
            Command::Note | Command::Refuse => {}
            Command::Add { rows, bytes } => self.add(rows, bytes),
            Command::Remove { rows } => (0..rows).for_each(|_| drop(self.rows.pop_first())),
            Command::Answer { bytes } => return Ok(self.summary(bytes)),
            Command::Timer { in_ms } => {
                self.timers.insert(context.steady_ms.saturating_add(in_ms));
            }
            Command::BreakWriting(is_broken) => self.unwritable.0 = is_broken,
            Command::BreakReading(is_broken) => self.unreadable.0 = is_broken,
            Command::Panic => panic!("as asked"),
            Command::Eat => eat(),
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
            self.tally.fire(due, events);
        }
    }
}
