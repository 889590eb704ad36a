//! A service as a stored machine.

use std::marker::PhantomData;

use rkv_fsm::stored::{Map, StoredMachine, check_adoptable};
use rkv_fsm::{Context, Description, Events, log};

use crate::call::{self, Function};
use crate::db::Access;
use crate::end_users::{NO_CLAIMS, caller_of};
use crate::failure::BUILDING;
use crate::layout::{self, CATALOG, Catalog, Import, json};
use crate::timers::{self, Timers};
use crate::{Db, Result, Service, Tx, adopt, init, jobs, operator, outbox, refuse};

const PROTOCOL: &str = "rkv:tables@1";

/// The stored machine of a service. `#[service]` exports it.
#[derive(Debug)]
pub struct Machine<S>(PhantomData<S>);

impl<S: Service> Machine<S> {
    pub(crate) fn transact<T>(
        map: &mut Map,
        (now, claims): (&Context, &str),
        events: &mut Events,
        run: impl FnOnce(&mut Tx<'_>) -> T,
    ) -> T {
        let catalog = layout::catalog(map);
        let mut tx = Tx::new(map, now, S::definition(), &catalog).with_claims(claims);
        let result = run(&mut tx);
        tx.finish(events);
        result
    }

    pub(crate) fn read<T>(
        map: &Map,
        (now, claims): (&Context, &str),
        run: impl FnOnce(&Db<'_>) -> T,
    ) -> T {
        let catalog = layout::catalog(map);
        let db = Db::new(Access::Read(map), now, S::definition(), &catalog);
        run(&Db { claims, ..db })
    }
}

impl<S: Service> StoredMachine for Machine<S> {
    fn describe() -> Description {
        let protocols = S::definition()
            .protocols
            .iter()
            .chain([&PROTOCOL, &operator::PROTOCOL]);
        Description {
            name: S::definition().name.to_owned(),
            version: S::definition().version.to_owned(),
            // The version of the map's layout. Each table has its own version.
            schema: 1,
            reads_schemas: vec![1],
            protocols: protocols.map(|&name| name.to_owned()).collect(),
        }
    }

    fn adopt(map: &mut Map, now: &Context, before: Option<&Description>) -> Result<()> {
        check_adoptable(&Self::describe(), before)?;
        adopt::adopt(map, now, S::definition(), S::init(), S::allowed())
    }

    fn apply(
        map: &mut Map,
        now: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>> {
        if operator::is_calling(now) {
            return operator::apply(map, now, S::definition(), &command, events);
        }
        let calls = (S::definition().commands, outbox::calls::COMMANDS);
        let (needed, now) = caller_of(now);
        let (function, arguments, claims) = call::find(
            S::definition(),
            calls,
            (needed, S::allowed()),
            "command",
            &command,
        )?;
        Self::transact(map, (&now, claims), events, |tx| {
            expect_all_rows(tx)?;
            match function {
                Function::Own(run) => run(tx, arguments),
                Function::OfOutbox(run, table) => {
                    outbox::operator::expect_no_import(tx, table)?;
                    run(tx, table, arguments)
                }
            }
        })
    }

    /// Runs due timers and one step of a job. The host undoes a call that traps and repeats it, and pauses the clock
    /// after the third trap. An undone call cannot record which row trapped, so the second attempt repeats only part of
    /// the work, and the third runs no code of the author and only reduces the step size. This narrows the cause down
    /// to one row, which is set aside.
    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        if S::init().is_some() {
            init::emit_waiting(map, events);
        }
        let definition = S::definition();
        let mut catalog: Catalog = layout::read(map, CATALOG);
        let mut tx = Tx::new(map, now, definition, &catalog).of_timers();
        let is_job_due = catalog.jobs_ms.is_some_and(|ms| ms <= now.steady_ms);
        let has_room = timers::within_quota(&mut tx, |tx| {
            let mut timers = Timers::read(tx);
            let due = timers.due(tx);
            let part = match is_job_due {
                true => &due[..],
                false => &due[..due.len() / 2],
            };
            match traps {
                0 => timers.run(tx, &due),
                1 if is_job_due || !part.is_empty() => timers.run_part(tx, part, due.len()),
                _ if part.is_empty() => timers.slow_down(tx, &due),
                _ => timers.slow_down(tx, part),
            }
            timers.save(tx);
        });
        tx.finish(events);
        if is_job_due && traps < 2 {
            match traps {
                0 => jobs::step(map, now, definition, &mut catalog),
                _ => jobs::slow_down(map, &mut catalog),
            }
            jobs::plan(map, now, definition, &mut catalog);
            map.set(CATALOG, &json(&catalog));
            if has_room {
                // The job has another time now, and may have added entries of a timer.
                let tx = &mut Tx::new(map, now, definition, &catalog);
                Timers::read(tx).save(tx);
            }
        }
        if !has_room {
            log::warn(
                "the quota is full, so this run of the timers is undone: delete data, or raise the quota",
            );
            catalog.wake(map, Some(now.steady_ms + timers::FULL_PAUSE_MS));
        }
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>> {
        if operator::is_calling(now) {
            return Self::read(map, (now, NO_CLAIMS), |db| operator::query(db, &request));
        }
        let calls = (S::definition().queries, outbox::calls::QUERIES);
        let (needed, now) = caller_of(now);
        let (function, arguments, claims) = call::find(
            S::definition(),
            calls,
            (needed, S::allowed()),
            "query",
            &request,
        )?;
        Self::read(map, (&now, claims), |db| {
            expect_all_rows(db)?;
            match function {
                Function::Own(run) => run(db, arguments),
                Function::OfOutbox(run, table) => run(db, table, arguments),
            }
        })
    }
}

/// Fails while an import replaces the rows, so that no function of the service sees only some of them.
fn expect_all_rows(db: &Db<'_>) -> Result<()> {
    match db.catalog.import {
        Some(Import::Replace) => refuse(
            BUILDING,
            "an import is replacing the rows: if it was interrupted, repeat it, or end it with `rkv machine retry`",
        ),
        _ => Ok(()),
    }
}
