//! Schedules. Each is a row with a timer, so it is retried, listed, exported and restored as other timers are.

use std::any::Any;
use std::fmt;

use rkv_tuple::cron::Cron;

use crate::definition::{BuiltIn, Definition, Layout, Routine, Row, RowType, TableInfo};
use crate::typed::{key_of, parse, table_of, untyped};
use crate::{Result, Table, Timestamp, Tx, row, table};

/// The runs of a schedule.
#[table(_schedules)]
struct ScheduleState {
    #[key]
    name: String,
    cron: String,
    /// When the last run has succeeded.
    last: Option<Timestamp>,
    #[timer(run)]
    next: Option<Timestamp>,
}

/// The declaration of a schedule.
pub struct Schedule {
    /// The name of the schedule.
    pub name: &'static str,
    /// An expression that [`Cron`] accepts.
    pub cron: &'static str,
    /// The author's function.
    pub run: Routine,
}

impl Schedule {
    fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let cron: Cron = self.cron.parse().expect("the front end has checked it");
        Timestamp::from_unix_ms(cron.after(time.unix_ms())?)
    }
}

/// The schedules of a service. They are the [`RowType`] of a table whose layout is [`Schedules::LAYOUT`].
#[derive(Debug)]
pub struct Schedules(pub &'static [Schedule]);

impl Schedules {
    /// The layout of the table.
    pub const LAYOUT: &'static Layout = ScheduleState::LAYOUT;
}

impl BuiltIn for Schedules {
    const ROWS: &'static dyn RowType = table_of::<ScheduleState>().rows;
}

/// The table of the schedules, and their declarations.
pub(crate) fn of(definition: &Definition) -> Option<(&'static TableInfo, &'static [Schedule])> {
    let of_table = |table: &'static TableInfo| {
        Some((
            table,
            (table.rows as &dyn Any).downcast_ref::<Schedules>()?.0,
        ))
    };
    definition.tables.iter().find_map(of_table)
}

fn run(tx: &mut Tx<'_>, mut state: ScheduleState) -> Result<()> {
    let (table, all) = of(tx.definition).expect("its timer is running");
    let Some(schedule) = all.iter().find(|schedule| schedule.name == state.name) else {
        tx.remove(table, &key_of(&state));
        return Ok(());
    };
    // Counting from the present makes one run of all that an outage has missed.
    (state.last, state.next) = (Some(tx.timestamp()), schedule.after(tx.timestamp()));
    tx.store(table, &untyped(&state), true)?;
    (schedule.run)(tx)
}

/// The row that an import writes if it keeps the other rows. The effects of later runs stay, so a schedule must not go back.
pub(crate) fn merged(table: &TableInfo, row: Row, old: Option<&[u8]>) -> Row {
    let old = old.filter(|_| (table.rows as &dyn Any).is::<Schedules>());
    old.and_then(|old| table.rows.read(old).ok()).unwrap_or(row)
}

/// Gives each declared schedule a row and a next run, and deletes the other rows.
pub(crate) fn restart(tx: &mut Tx<'_>) {
    let Some((table, all)) = of(tx.definition) else {
        return;
    };
    let rows = tx
        .scan(table, None, &[])
        .expect("a key is never being built");
    let mut states: Vec<ScheduleState> = rows
        .map(|found| row::expect(table.layout, &found.key, parse(&found.json)))
        .collect();
    for schedule in all {
        let old = states
            .extract_if(.., |state| state.name == schedule.name)
            .next();
        let (now, last) = (tx.timestamp(), old.as_ref().and_then(|old| old.last));
        // A run that is due or failing still takes place under a new expression.
        let next = old.and_then(|old| {
            old.next
                .filter(|next| old.cron == schedule.cron || *next <= now)
        });
        let state = ScheduleState {
            name: schedule.name.to_owned(),
            cron: schedule.cron.to_owned(),
            last,
            next: next.or_else(|| schedule.after(now)),
        };
        tx.store(table, &untyped(&state), true)
            .expect("a name is short");
    }
    for state in &states {
        tx.remove(table, &key_of(state));
    }
}

impl fmt::Debug for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schedule").field(&self.name).finish()
    }
}
