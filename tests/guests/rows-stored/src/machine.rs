//! The commands and queries.

use std::sync::atomic::{AtomicU64, Ordering};

use rkv_fsm::json::JsonMachine;
use rkv_fsm::stored::bindings::rkv::stored::state as raw;
use rkv_fsm::stored::json::JsonStoredMachine;
use rkv_fsm::stored::{Map, check_adoptable};
use rkv_fsm::{Context, Description, Events, Failure};
use rkv_rows::rules::{eat, refusal};
use rkv_rows::{Command, Rows, Summary};
use serde::Deserialize;

use crate::state::{State, add_timer, timer_key, timers, wake_for_first_timer};

static HIDDEN: AtomicU64 = AtomicU64::new(0);

/// The state machine.
#[derive(Debug)]
pub struct StoredRows;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AnyCommand {
    Hidden,
    BadTimer {
        in_ms: u64,
        traps: u32,
    },
    RefuseAdopt(bool),
    #[serde(untagged)]
    Shared(Command),
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    Summary,
    Panic,
    Write,
}

impl JsonStoredMachine for StoredRows {
    type Command = AnyCommand;
    type Reply = Summary;
    type Query = Query;
    type Answer = Summary;

    fn description() -> Description {
        Rows::description()
    }

    fn adopt(map: &mut Map, _: &Context, before: Option<&Description>) -> Result<(), Failure> {
        check_adoptable(&Self::description(), before)?;
        let state = State::load(map);
        if state.refuses_adopt {
            write_in_vain(map, state);
            return Err(refusal());
        }
        wake_for_first_timer(map);
        Ok(())
    }

    fn execute(
        map: &mut Map,
        now: &Context,
        command: AnyCommand,
        _: &mut Events,
    ) -> Result<Summary, Failure> {
        let mut state = State::load(map);
        state.tally.count(now);
        let mut padding = 0;
        match command {
            AnyCommand::Hidden => state.tally.mix(HIDDEN.fetch_add(1, Ordering::Relaxed) + 1),
            AnyCommand::BadTimer { in_ms, traps } => start_timer(map, now, in_ms, traps),
            AnyCommand::RefuseAdopt(refuses) => state.refuses_adopt = refuses,
            AnyCommand::Shared(command) => match command {
                Command::Note => {}
                Command::Add { rows, bytes } => state.add(map, rows, bytes),
                Command::Remove { rows } => state.remove(map, rows),
                Command::Answer { bytes } => padding = bytes,
                Command::Timer { in_ms } => start_timer(map, now, in_ms, 0),
                Command::BreakWriting(is_broken) => state.is_unwritable = is_broken,
                Command::BreakReading(is_broken) => state.is_unreadable = is_broken,
                Command::Refuse => {
                    write_in_vain(map, state);
                    return Err(refusal());
                }
                Command::Panic => {
                    write_in_vain(map, state);
                    panic!("as asked");
                }
                Command::Eat => {
                    write_in_vain(map, state);
                    eat();
                }
            },
        }
        state.save(map);
        Ok(state.tally.summary(state.rows, padding))
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        let mut state = State::load(map);
        let due: Vec<_> = timers(map)
            .take_while(|(due, _)| *due <= now.steady_ms)
            .collect();
        for &(due, _) in &due {
            map.delete(&timer_key(due));
            state.tally.fire(due, events);
        }
        state.save(map);
        wake_for_first_timer(map);
        assert!(due.iter().all(|(_, wanted)| traps >= *wanted), "as asked");
    }

    fn answer(map: &Map, _: &Context, query: Query) -> Result<Summary, Failure> {
        match query {
            Query::Summary => {}
            Query::Panic => panic!("as asked"),
            Query::Write => raw::set(b"written by a query", b""),
        }
        let state = State::load(map);
        Ok(state.tally.summary(state.rows, 0))
    }
}

fn start_timer(map: &mut Map, now: &Context, in_ms: u64, traps: u32) {
    add_timer(map, now.steady_ms.saturating_add(in_ms), traps);
    wake_for_first_timer(map);
}

/// Writes what the next summary would show if the host did not undo it.
fn write_in_vain(map: &mut Map, mut state: State) {
    state.add(map, 1, None);
    state.save(map);
}
