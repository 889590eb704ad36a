//! Runs a service in native tests.

use std::fmt;
use std::time::Duration;

use rkv_fsm::Context;
use rkv_fsm::stored::testing::Host;
use rkv_fsm::testing::context;
use rkv_tuple::numbered;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::to_raw_value;

use crate::end_users::NO_CLAIMS;
use crate::failure::MALFORMED;
use crate::key::span_of;
use crate::layout::{self, CATALOG, Catalog, SCHEMA};
use crate::outbox::delivery;
use crate::timers::Timers;
use crate::tx::DueTime;
use crate::verify::{self, Fault};
use crate::{Db, Machine, Result, Service, Steady, Timestamp, Tx, init, refuse};

/// After this many wakes at the same time, the test assumes that a timer keeps rescheduling itself, and panics.
const MAX_WAKES_AT_ONCE: u32 = 100_000;

/// A service on a map in memory, with a clock that the test moves. There is no fuel.
///
/// After each change it compares all indexes with the rows, and panics if they differ.
pub struct Test<S> {
    host: Host<Machine<S>>,
    now: Context,
    claims: String,
    events: Vec<rkv_fsm::Event>,
}

impl<S: Service> Test<S> {
    /// Activates the service with empty tables.
    ///
    /// # Panics
    ///
    /// If the service refuses the activation.
    #[must_use]
    pub fn new() -> Self {
        Self::try_new().expect("an empty map is adopted")
    }

    /// Like [`new`](Self::new), without the panic.
    ///
    /// # Errors
    ///
    /// If the service refuses the activation.
    pub fn try_new() -> Result<Self> {
        let now = Context {
            steady_ms: 0,
            ..context(0)
        };
        let (host, events) = (Host::try_new()?, Vec::new());
        let claims = NO_CLAIMS.to_owned();
        Ok(Self {
            host,
            now,
            claims,
            events,
        })
    }

    /// Makes this user the caller from now on. An end user has a name such as `app:ann`, and a visitor an empty one.
    pub fn user(&mut self, name: &str) -> &mut Self {
        self.now.caller = Some(name.to_owned());
        self.claims(&Value::Object(serde_json::Map::new()))
    }

    /// Gives the present caller these claims.
    pub fn claims(&mut self, claims: &Value) -> &mut Self {
        self.claims = claims.to_string();
        self
    }

    /// Runs a command.
    ///
    /// # Errors
    ///
    /// Those of the command. A panic has the code [`TRAPPED`](rkv_fsm::stored::testing::TRAPPED).
    pub fn run<T>(&mut self, command: impl FnOnce(&mut Tx<'_>) -> Result<T>) -> Result<T> {
        self.tick();
        let now = (&self.now, self.claims.as_str());
        let (result, events) =
            (self.host).run(|map, events| Machine::<S>::transact(map, now, events, command));
        self.events.extend(events);
        self.check();
        result
    }

    /// Runs a query.
    pub fn read<T>(&self, query: impl FnOnce(&Db<'_>) -> T) -> T {
        Machine::<S>::read(self.host.map(), (&self.now, &self.claims), query)
    }

    /// Moves the clock, and runs the timers and jobs at their times.
    ///
    /// # Panics
    ///
    /// If a timer is due again and again without any time in between.
    pub fn advance(&mut self, time: Duration) {
        let (Steady(end_ms), mut at_once) = (Steady(self.now.steady_ms) + time, 0);
        while let Some(due_ms) = self.next_work_ms().filter(|due| *due <= end_ms) {
            at_once = if due_ms > self.now.steady_ms {
                0
            } else {
                at_once + 1
            };
            assert!(at_once < MAX_WAKES_AT_ONCE, "a timer is always due");
            self.move_to(due_ms);
            self.tick();
        }
        self.move_to(end_ms);
        self.check();
    }

    /// The exceptions of the first timers that wait for a retry, for a front end whose language has exceptions.
    #[doc(hidden)]
    pub fn timer_exceptions(&self) -> Vec<String> {
        self.read(crate::timers::exceptions)
    }

    /// Sets the wall clock and leaves the steady clock alone, as an outage does. Only set it back before the first timer.
    pub fn set_timestamp(&mut self, time: Timestamp) -> &mut Self {
        self.now.time_ms = time.unix_ms().max(0).unsigned_abs();
        self
    }

    /// Takes the keys and data of the events that were emitted since the last call of this method.
    pub fn events(&mut self) -> Vec<(String, Value)> {
        let parsed = self.events.drain(..).map(|event| {
            let data = serde_json::from_slice(&event.data).unwrap_or_default();
            (String::from_utf8_lossy(&event.key).into_owned(), data)
        });
        parsed.collect()
    }

    /// The data of the messages in an outbox, in the order in which they were sent.
    ///
    /// # Panics
    ///
    /// If the service has no such outbox.
    #[must_use]
    pub fn messages(&self, outbox: &str) -> Vec<Value> {
        let all = self
            .read(|db| delivery::waiting(db, outbox))
            .unwrap_or_else(|error| panic!("{}", error.message));
        all.iter()
            .map(|it| serde_json::from_str(it.get()).unwrap_or_default())
            .collect()
    }

    /// Acknowledges the oldest message of an outbox, and passes `reply` to the outbox's function, if it has one.
    ///
    /// # Errors
    ///
    /// If there is no message, and those of the function.
    pub fn acknowledge(&mut self, outbox: &str, reply: &impl Serialize) -> Result<()> {
        let reply = to_raw_value(reply).or_else(|error| refuse(MALFORMED, error.to_string()))?;
        self.run(|tx| delivery::acknowledge_first(tx, outbox, &reply))
    }

    /// Rejects the oldest message of an outbox, and passes `error` to the outbox's function `failed`.
    ///
    /// # Errors
    ///
    /// If there is no message or no such function, and those of the function.
    pub fn fail(&mut self, outbox: &str, error: &str) -> Result<()> {
        self.run(|tx| delivery::reject_first(tx, outbox, error))
    }

    /// Activates another version on a copy of the tables. That is also how a rollback works.
    ///
    /// # Errors
    ///
    /// If that version cannot use the rows.
    pub fn activate<Next: Service>(&self) -> Result<Test<Next>> {
        let next = Test {
            host: self.host.activate(&self.now)?,
            now: self.now.clone(),
            claims: self.claims.clone(),
            events: self.events.clone(),
        };
        next.check();
        Ok(next)
    }

    /// The schema that the host publishes, with the `changes` and `warnings` of the last activation.
    #[must_use]
    pub fn schema(&self) -> Value {
        layout::read(self.host.map(), SCHEMA)
    }

    /// Whether an index is being built, or rows are being converted or deleted.
    #[must_use]
    pub fn has_jobs(&self) -> bool {
        let catalog: Catalog = layout::read(self.host.map(), CATALOG);
        !catalog.jobs.is_empty()
    }

    /// The underlying host, for JSON commands, the raw pairs of the map, and the quota.
    pub fn host(&mut self) -> &mut Host<Machine<S>> {
        &mut self.host
    }

    /// The time of the next wake, skipping those that would only look at the wall clock.
    fn next_work_ms(&self) -> Option<u64> {
        if !init::waiting(self.host.map()).is_empty() {
            return self.host.wake_ms();
        }
        let work_ms = self.read(|db| {
            let timer_ms = Timers::read(db).next_ms(db, DueTime::steady_ms);
            timer_ms.into_iter().chain(db.catalog.jobs_ms).min()
        });
        self.host
            .wake_ms()
            .map(|ms| ms.max(work_ms.unwrap_or_default()))
    }

    fn move_to(&mut self, steady_ms: u64) {
        let passed = steady_ms.saturating_sub(self.now.steady_ms);
        self.now.steady_ms += passed;
        self.now.time_ms = self.now.time_ms.saturating_add(passed);
    }

    /// Begins the next log entry.
    fn tick(&mut self) {
        self.now.index += 1;
        self.now.seed = context(self.now.index).seed;
        let now = Context {
            caller: None,
            ..self.now.clone()
        };
        self.events.extend(self.host.tick(now));
    }

    fn check(&self) {
        self.read(|db| {
            let pairs = |id| db.map().scan(span_of(&numbered(id)));
            for table in S::definition()
                .tables
                .iter()
                .filter(|table| !table.layout.indexes.is_empty())
            {
                let place = db.place(table);
                let mut faults: Vec<Fault> = pairs(place.id)
                    .flat_map(|(key, row)| verify::row(db, table, &key, &row))
                    .collect();
                for (at, index) in table.layout.indexes.iter().enumerate() {
                    let entries = pairs(db.index_id(table, index));
                    faults.extend(
                        entries.filter_map(|(key, _)| verify::index_entry(db, table, at, &key)),
                    );
                }
                if let Some(fault) = faults.iter().find(|fault| !fault.is_unreadable) {
                    panic!("{}", fault.message);
                }
            }
        });
    }
}

impl<S: Service> Default for Test<S> {
    fn default() -> Self {
        Self::new()
    }
}

impl<S> fmt::Debug for Test<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Test").finish_non_exhaustive()
    }
}
