//! Declares schedules and `init`.

use rkv_tables::Tx;
use rkv_tables::untyped::tuple::cron::Cron;
use rkv_tables::untyped::{Routine, Schedule, Schedules, TableInfo};

use super::{kept, name_of};
use crate::data::Data;
use crate::engine::{self, Arguments, leak};
use crate::lend::Access;
use crate::values::{Thrown, mistake};

/// The name, the expression and the callback of a schedule.
pub(super) type ScheduleOptions = (String, String, u32);

fn checked(text: String) -> Result<String, Thrown> {
    match text.parse::<Cron>() {
        Ok(_) => Ok(text),
        Err(reason) => mistake(format!("{text:?}: {reason}")),
    }
}

/// Checks an expression at the line of its `cron(..)`.
pub(super) fn check(mut arguments: Arguments) -> Result<Data, Thrown> {
    checked(arguments.text()?).map(Data::Text)
}

pub(super) fn routine(name: String, callback: u32) -> Routine {
    leak(move |tx: &mut Tx<'_>| {
        engine::seed(tx.context().seed, &[name.as_bytes()]);
        engine::call((callback, &name), Access::Write(tx), &Data::Null, |_| {
            Ok(Data::Null)
        })
        .map(drop)
    })
}

/// The table for the runs of these schedules, unless there are none.
pub(super) fn table(all: Vec<ScheduleOptions>) -> Result<Option<TableInfo>, Thrown> {
    let schedule = |(name, cron, callback): ScheduleOptions| {
        Ok(Schedule {
            run: routine(format!("the schedule {name}"), callback),
            name: name_of(name)?,
            cron: kept(checked(cron)?),
        })
    };
    let all = all
        .into_iter()
        .map(schedule)
        .collect::<Result<Vec<_>, Thrown>>()?;
    Ok((!all.is_empty()).then(|| TableInfo {
        layout: Schedules::LAYOUT,
        rows: leak(Schedules(all.leak())),
    }))
}
