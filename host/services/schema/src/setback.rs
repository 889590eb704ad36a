//! The effects of a return to the rollback state on the rows, timers and messages of a service.
//!
//! The host compares the two states without running a module, so the plan also exists if the active module is broken.

use std::collections::BTreeSet;

use rkv_types::clock::Time;

use crate::changed_pairs::{VisitChange, compare};
use crate::export::counter_key;
use crate::schedules::is_due;
use crate::timers::{ahead_ms, timers_of};
use crate::{Error, Pairs, Service, get, parse, rows};

/// The work of one plan, in the units of [`compare`]: at most 512 MiB or four million pairs.
const BUDGET: usize = 512 << 20;

/// The effects of a return to the rollback state, as lines for a person.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Setback {
    /// The changes, with their numbers.
    pub effects: Vec<String>,
    /// Effects that can repeat outside the cluster, and the parts of the state that were not compared.
    pub warnings: Vec<String>,
}

impl Setback {
    /// Compares the present state with the rollback state `kept`. `now` is the time of the last command. `is_ancestor` is
    /// false if the present state did not grow out of `kept`, as after a reset or an earlier return.
    ///
    /// # Errors
    /// If the pairs cannot be read.
    pub fn between<P: Pairs>(
        present: &Service<P>,
        kept: &Service<P>,
        now: Time,
        is_ancestor: bool,
    ) -> Result<Self, Error> {
        let states = [present, kept];
        let mut plan = Plan {
            states,
            is_ancestor,
            budget: BUDGET,
            skipped: 0,
            setback: Self::default(),
        };
        let names = states
            .into_iter()
            .flat_map(|state| state.catalog.tables.keys());
        let names = names.filter(|name| !present.schema.is_schedules(&kept.schema, name));
        let names: BTreeSet<&str> = names.map(String::as_str).collect();
        let (outboxes, tables): (Vec<&str>, Vec<&str>) = names
            .into_iter()
            .partition(|stored| states.iter().any(|state| state.is_outbox(stored)));
        // Messages and timers come first, because large tables can use up the budget.
        for stored in outboxes {
            plan.outbox(stored)?;
        }
        let mut overdue = plan.schedules(now)?;
        for stored in &tables {
            overdue += plan.timers(stored, now)?;
        }
        for stored in tables {
            plan.table(stored)?;
        }
        let mut setback = plan.setback;
        if overdue > 0 && can_change_ids(states) {
            setback.warnings.push(
                "a timer that runs again sends its messages with NEW ids, because one of the two modules was built with an \
                 older SDK. A receiver cannot recognise these duplicates, and may charge or mail twice: stop the relays \
                 first, and check the outboxes before you start them again"
                    .to_owned(),
            );
        } else if overdue > 0 && states.iter().all(|state| !state.schema.outboxes.is_empty()) {
            setback.effects.push(
                "a timer that runs again repeats the ids of its messages only if both versions send these in the same order, and \
                 choose the same ids. Otherwise stop the relays first"
                    .to_owned(),
            );
        }
        if plan.skipped > 0 {
            setback.warnings.push(format!(
                "the state is too large to compare in full. Tables, timers and outboxes that may have more changes than \
                 listed: {}",
                plan.skipped
            ));
        }
        Ok(setback)
    }
}

/// Whether both modules send messages, and one of them does not derive the ids of a timer's messages from the timer.
pub(crate) fn can_change_ids<P>(states: [&Service<P>; 2]) -> bool {
    let mut outboxes = states
        .into_iter()
        .flat_map(|state| state.schema.outboxes.values());
    states.iter().all(|state| !state.schema.outboxes.is_empty())
        && outboxes.any(|outbox| outbox["stable_ids"] != true)
}

impl<P: Pairs> Service<P> {
    fn is_outbox(&self, stored: &str) -> bool {
        let name = self.declared_name(stored);
        name.is_some_and(|name| self.schema.outboxes.contains_key(name))
    }

    fn table_id(&self, stored: &str) -> Option<u32> {
        self.catalog.tables.get(stored).map(|place| place.id)
    }

    fn timers_of(&self, stored: &str) -> Vec<(&str, &str, u32)> {
        let name = self.declared_name(stored);
        let table = name.and_then(|name| self.schema.tables.get(name));
        let found = table.zip(self.catalog.tables.get(stored));
        found.map_or_else(Vec::new, |(table, place)| timers_of(table, place))
    }

    /// The number of the last message that was sent to an outbox.
    fn last_number(&self, stored: &str) -> Result<u64, Error> {
        let Some(id) = self.table_id(stored) else {
            return Ok(0);
        };
        let value = get(&self.pairs, &counter_key(id))?;
        Ok(parse("a counter", value.as_deref().unwrap_or(b"0"))?)
    }
}

/// In each pair of this type, the present state comes first.
struct Plan<'a, P> {
    states: [&'a Service<P>; 2],
    is_ancestor: bool,
    budget: usize,
    /// The number of comparisons that the budget has cut short.
    skipped: u64,
    setback: Setback,
}

impl<P: Pairs> Plan<'_, P> {
    /// Returns whether the comparison is complete.
    fn compare(&mut self, ids: [Option<u32>; 2], visit: VisitChange<'_>) -> Result<bool, Error> {
        let sides = [0, 1].map(|side| (&self.states[side].pairs, ids[side]));
        let is_complete = compare(sides, &mut self.budget, visit)?;
        self.skipped += u64::from(!is_complete);
        Ok(is_complete)
    }

    fn name_of(&self, stored: &str) -> String {
        let name = self
            .states
            .iter()
            .find_map(|state| state.declared_name(stored));
        name.unwrap_or(stored).to_owned()
    }

    /// Adds a line for each number above 0. The `{}` of a text becomes the number with its noun.
    fn add(&mut self, subject: &str, noun: &str, counts: [(u64, &str); 3]) {
        for (count, text) in counts.into_iter().filter(|(count, _)| *count > 0) {
            let plural = if count == 1 { "" } else { "s" };
            let text = text.replace("{}", &format!("{count} {noun}{plural}"));
            self.setback.effects.push(format!("{subject}: {text}"));
        }
    }

    fn table(&mut self, stored: &str) -> Result<(), Error> {
        let (mut deleted, mut restored, mut changed) = (0, 0, 0);
        let ids = self.states.map(|state| state.table_id(stored));
        self.compare(ids, &mut |_, rows| match rows {
            [Some(_), None] => deleted += 1,
            [None, _] => restored += 1,
            [Some(_), Some(_)] => changed += 1,
        })?;
        let counts = [
            (deleted, "removes {}"),
            (restored, "brings back {}"),
            (changed, "reverts {}"),
        ];
        self.add(&format!("table {}", self.name_of(stored)), "row", counts);
        Ok(())
    }

    /// Returns the number of schedules that run at once.
    fn schedules(&mut self, now: Time) -> Result<u64, Error> {
        let [present, kept] = self.states;
        let changes = present.schema.rescheduled(&kept.schema);
        self.setback.effects.extend(changes.into_values());
        let (runs, mut overdue) = (present.schedules()?, 0);
        for (name, schedule) in kept
            .schedules()?
            .iter()
            .filter(|(_, schedule)| is_due(schedule, now))
        {
            let text = if runs.get(name).is_some_and(|run| run.last > schedule.last) {
                "runs AGAIN at once, although it has run since"
            } else {
                "runs at once"
            };
            self.setback
                .effects
                .push(format!("schedule {name}: {text}"));
            overdue += 1;
        }
        Ok(overdue)
    }

    /// Returns the number of rows whose timers run at once.
    fn timers(&mut self, stored: &str, now: Time) -> Result<u64, Error> {
        let timers = self.states.map(|state| state.timers_of(stored));
        let names: BTreeSet<&str> = timers.iter().flatten().map(|timer| timer.0).collect();
        let mut all_overdue = 0;
        for timer in names {
            let found = [0, 1].map(|side| timers[side].iter().find(|other| other.0 == timer));
            let (mut overdue, mut later, mut lost) = (0, 0, 0);
            let ids = found.map(|timer| timer.map(|&(_, _, id)| id));
            self.compare(ids, &mut |entry, values| match values {
                [None, _] if ahead_ms(entry, now) == Some(0) => overdue += 1,
                [None, _] => later += 1,
                [Some(_), None] => lost += 1,
                // Only the time of a retry differs.
                [Some(_), Some(_)] => {}
            })?;
            // A timer that was cancelled before its time leaves the same trace as a timer that has run.
            let runs = match (found[0], self.is_ancestor) {
                (None, _) => "runs at once for {}",
                (Some(_), true) => {
                    "runs AGAIN at once for {}, where it has run or was cancelled since"
                }
                (Some(_), false) => "runs at once for {}, where it may have run already",
            };
            let counts = [
                (overdue, runs),
                (later, "returns to its earlier setting for {}"),
                (lost, "loses its present setting for {}"),
            ];
            let name = found[0].or(found[1]).map_or(timer, |timer| timer.1);
            let subject = format!("timer {}.{name}", self.name_of(stored));
            self.add(&subject, "row", counts);
            all_overdue += overdue;
        }
        Ok(all_overdue)
    }

    fn outbox(&mut self, stored: &str) -> Result<(), Error> {
        let (mut discarded, mut repeated) = (0, 0);
        let id_of = |row: &[u8]| rows::parse(row).get("id").map(|id| id.get().to_owned());
        let ids = self.states.map(|state| state.table_id(stored));
        let is_complete = self.compare(ids, &mut |_, messages| {
            // An attempt changes the row of a message. Unrelated states can give one number to different messages.
            let [present, kept] = messages.map(|row| row.map(id_of));
            if present != kept {
                discarded += u64::from(present.is_some());
                repeated += u64::from(kept.is_some());
            }
        })?;
        // An acknowledged message leaves no row, so only the counter shows that it existed.
        let [present, kept] = self.states.map(|state| state.last_number(stored));
        let sent = present?.saturating_sub(kept?);
        let delivered = if self.is_ancestor && is_complete {
            sent.saturating_sub(discarded)
        } else {
            0
        };
        let repeats = if self.is_ancestor {
            "delivers {} AGAIN, already acknowledged or deleted, under the same id"
        } else {
            "delivers {} of the rollback state, perhaps again, under the same id"
        };
        let counts = [
            (repeated, repeats),
            (delivered, "cannot recall {} sent and delivered since"),
            (discarded, "discards {} not yet acknowledged"),
        ];
        let subject = format!("outbox {}", self.name_of(stored));
        self.add(&subject, "message", counts);
        Ok(())
    }
}
