//! Random rows of random types through random activations and rollbacks, also during jobs, beside a model.
//!
//! Every value reads back equal, each timer runs once or is listed, and the plan announces every loss. `Test` compares the
//! indexes with the rows. The versions are written in Rust, in TypeScript, or in either.

mod service;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use rkv_map::{Map, View};
use rkv_schema::{Outlook, TIMERS_KEY};
use rkv_tables::rkv_fsm::stored::Span;
use rkv_tables::{Service, Test};
use rkv_types::clock::Time;
use service::{Fields, Name, Random, Table, Type, Version, decode, encode};

const TABLES: [Name; 2] = ["a", "b"];
const FIELDS: [Name; 4] = ["p", "q", "r", "s"];

/// The version of a table's rows, and the rows with all fields that any version has written.
type Stored = (u32, BTreeMap<u32, Fields>);

/// The values of [`Version::is_typescript`] from which each activation chooses.
type Languages = &'static [bool];

struct World {
    languages: Languages,
    random: Rng,
    test: Test<Random>,
    active: Version,
    previous: Version,
    model: BTreeMap<Name, Stored>,
    /// How often each kind of thing has happened.
    seen: BTreeMap<&'static str, u32>,
}

fn opened(test: &mut Test<Random>) -> rkv_schema::Service<View> {
    let mut map = Map::default();
    for (key, value) in test.host().map().scan(Span::all()) {
        map.set(&key, Some(&value)).unwrap();
    }
    rkv_schema::Service::open(map.view()).unwrap()
}

fn rows(count: usize) -> String {
    format!("({count} row{})", if count == 1 { "" } else { "s" })
}

fn is_overdue(row: &Fields, now_ms: u64) -> bool {
    row.get("at")
        .is_some_and(|at| at.parse::<u64>().unwrap() <= now_ms)
}

impl World {
    fn new(seed: u64, languages: Languages) -> Self {
        let active = Version::default();
        active.select();
        let (random, test, previous) = (Rng::with_seed(seed), Test::new(), active.clone());
        Self {
            languages,
            random,
            test,
            active,
            previous,
            model: BTreeMap::new(),
            seen: BTreeMap::new(),
        }
    }

    fn see(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    fn now_ms(&self) -> u64 {
        self.test.read(|db| db.now().0)
    }

    /// The active version with one change to the table `name`.
    fn changed(&mut self, name: Name) -> Version {
        let (random, mut next) = (&mut self.random, self.active.clone());
        let (field, new_type) = (
            random.choice(FIELDS).unwrap(),
            random.choice(Type::OF_FIELDS).unwrap(),
        );
        next.dropped.retain(|it| *it != name);
        let Some(table) = next.tables.get_mut(name) else {
            let fields = [("at", Type::Steady), (field, new_type)].into();
            next.tables.insert(
                name,
                Table {
                    version: 1,
                    fields,
                    ..Table::default()
                },
            );
            return next;
        };
        match random.u8(..20) {
            0..6 => drop(table.fields.insert(field, new_type)),
            6..8 => drop(table.fields.remove(field)),
            8..12 if table.indexed.remove(field) => {}
            8..12 => drop(table.indexed.insert(field)),
            12..15 => table.has_timer ^= true,
            15..18 => {
                table.version += 1;
                table
                    .fields
                    .retain(|name, _| *name == "at" || random.u8(..4) > 0);
                table.former = table
                    .fields
                    .iter()
                    .map(|(name, it)| (*name, (*it, *name == field)))
                    .collect();
                table.fields.entry(field).and_modify(|it| *it = Type::Text);
            }
            choice => {
                next.tables.remove(name);
                next.dropped.extend((choice == 19).then_some(name));
            }
        }
        next
    }

    fn activate(&mut self, mut next: Version) {
        // A separate generator, so that each seed has the same history in all languages.
        let mut choice = Rng::with_seed(self.random.get_seed());
        next.is_typescript = *choice.choice(self.languages).unwrap();
        let (before, had_jobs, now_ms) =
            (opened(&mut self.test), self.test.has_jobs(), self.now_ms());
        next.select();
        let Ok(test) = self.test.activate() else {
            self.active.select();
            return self.see("refusal");
        };
        self.test = test;
        self.see(if had_jobs {
            "activation during a job"
        } else {
            "activation"
        });
        let now = Time {
            wall_ms: 0,
            steady_ms: now_ms,
        };
        let outlook = Outlook::between(Some(&before), &opened(&mut self.test), now).unwrap();
        let hazards: Vec<&str> = outlook.hazards().collect();
        for (what, expected) in self.follow(&next, now_ms) {
            assert!(
                hazards.iter().any(|it| it.contains(&expected)),
                "{expected} is not in {hazards:?}"
            );
            self.see(what);
        }
        self.previous = std::mem::replace(&mut self.active, next);
    }

    /// Applies an activation to the model. Returns the hazards that the plan must have.
    fn follow(&mut self, next: &Version, now_ms: u64) -> Vec<(&'static str, String)> {
        let mut hazards = Vec::new();
        for name in &next.dropped {
            let count = self.model.remove(name).map_or(0, |it| it.1.len());
            hazards.extend((count > 0).then(|| {
                (
                    "lost table",
                    format!("deletes the table {name} {}", rows(count)),
                )
            }));
        }
        for (name, table) in &next.tables {
            let (version, stored) = self
                .model
                .entry(name)
                .or_insert((table.version, BTreeMap::new()));
            if std::mem::replace(version, table.version) != table.version {
                for field in FIELDS.iter().filter(|it| !table.former.contains_key(*it)) {
                    let count = stored
                        .values()
                        .filter(|row| row.contains_key(field))
                        .count();
                    hazards.extend((count > 0).then(|| {
                        (
                            "lost field",
                            format!("values of {name}.{field} {}", rows(count)),
                        )
                    }));
                }
                stored
                    .values_mut()
                    .for_each(|row| *row = table.converted(row));
            }
            let is_new =
                table.has_timer && !self.active.tables.get(name).is_some_and(|it| it.has_timer);
            if is_new && stored.values().any(|row| is_overdue(row, now_ms)) {
                hazards.push(("overdue timer", format!("the timer {name}.at")));
            }
        }
        hazards
    }

    fn write(&mut self, ids: &[u32], is_sparse: bool) {
        // The timers that are due run before the command.
        self.pass_time(0);
        let (now_ms, random, mut writes) = (self.now_ms(), &mut self.random, Vec::new());
        for (info, (name, table)) in Random::definition().tables.iter().zip(&self.active.tables) {
            let stored = &mut self.model.get_mut(name).unwrap().1;
            for &id in ids {
                let mut value = |(name, it): (&Name, &Type)| {
                    let is_set = random.u8(..if is_sparse { 200 } else { 2 }) == 0;
                    is_set.then(|| (*name, it.random(random, now_ms)))
                };
                let new: Fields = table.fields.iter().filter_map(&mut value).collect();
                let is_deleted = !is_sparse && random.u8(..5) == 0;
                writes.push((
                    info,
                    info.rows.read_strictly(&encode(id, &new)).unwrap(),
                    is_deleted,
                ));
                let row = stored.entry(id).or_default();
                row.retain(|name, _| !table.fields.contains_key(name));
                row.extend(new);
                if is_deleted {
                    stored.remove(&id);
                }
            }
        }
        let done = self.test.run(|tx| {
            for (info, row, is_deleted) in &writes {
                match is_deleted {
                    true => tx.remove(info, &row.key),
                    false => tx.store(info, row, true)?,
                }
            }
            Ok(())
        });
        done.unwrap();
    }

    fn pass_time(&mut self, ms: u64) {
        self.test.advance(Duration::from_millis(ms));
        for (table, data) in self.test.events() {
            let (id, due_ms): (u32, u64) = serde_json::from_value(data).unwrap();
            let row = self.model.get_mut(&*table).unwrap().1.get_mut(&id).unwrap();
            assert_eq!(
                row.remove("at"),
                Some(due_ms.to_string()),
                "the timer of {table} {id} runs once"
            );
            self.see("timer");
        }
    }

    fn compare(&mut self) {
        let (now_ms, mut pending) = (self.now_ms(), 0);
        for (info, (name, table)) in Random::definition().tables.iter().zip(&self.active.tables) {
            let visible = |(id, row): (&u32, &Fields)| {
                let mut row = row.clone();
                row.retain(|name, _| table.fields.contains_key(name));
                (*id, row)
            };
            let read = |db: &rkv_tables::Db<'_>| -> Vec<_> {
                db.scan(info, None, &[])
                    .unwrap()
                    .map(|it| decode(&it.json, table.fields.keys()))
                    .collect()
            };
            let stored = &self.model[name].1;
            assert!(
                self.test
                    .read(read)
                    .into_iter()
                    .eq(stored.iter().map(visible)),
                "{name}: {table:?}"
            );
            pending += stored
                .values()
                .filter(|row| table.has_timer && is_overdue(row, now_ms))
                .count();
        }
        if pending > 0 && !self.test.has_jobs() {
            let timers: serde_json::Value =
                serde_json::from_slice(&self.test.host().map().get(TIMERS_KEY).unwrap()).unwrap();
            assert!(
                timers["retries"]["count"].as_u64() >= Some(pending as u64),
                "{pending} overdue: {timers}"
            );
            self.see("retry");
        }
    }

    fn step(&mut self, tables: &[Name], last_id: u32) {
        let name = *self.random.choice(tables).unwrap();
        let next = if self.random.u8(..4) == 0 {
            self.previous.clone()
        } else {
            self.changed(name)
        };
        self.activate(next);
        // At both ends of the table, so that a job has passed some rows and not others.
        let ids = [0, 0, 0, last_id, last_id].map(|id| id + self.random.u32(..12));
        self.write(&ids, false);
        let ms = self.random.u64(..if last_id > 0 { 300 } else { 1_500 });
        self.pass_time(ms);
        self.compare();
    }
}

#[test]
fn small_tables_in_rust() {
    small_tables(&[false]);
}

#[test]
fn small_tables_in_typescript() {
    small_tables(&[true]);
}

#[test]
fn small_tables_in_both_languages() {
    small_tables(&[false, true]);
}

#[test]
fn jobs_that_outlast_activations_in_rust() {
    large_table(&[false]);
}

#[test]
fn jobs_that_outlast_activations_in_both_languages() {
    large_table(&[false, true]);
}

fn small_tables(languages: Languages) {
    let mut seen = BTreeMap::<_, u32>::new();
    for seed in 0..25 {
        let mut world = World::new(seed, languages);
        (0..40).for_each(|_| world.step(&TABLES, 0));
        world
            .seen
            .iter()
            .for_each(|(what, count)| *seen.entry(*what).or_default() += count);
    }
    for what in [
        "activation",
        "refusal",
        "timer",
        "retry",
        "lost table",
        "lost field",
        "overdue timer",
    ] {
        assert!(seen.get(what) >= Some(&5), "{what}: {seen:?}");
    }
}

fn large_table(languages: Languages) {
    const ROWS: u32 = 10_020;
    let mut world = World::new(1, languages);
    let fields = [("at", Type::Steady), ("p", Type::Byte), ("q", Type::Wide)].into();
    let mut version = Version::default();
    version.tables.insert(
        "a",
        Table {
            version: 1,
            fields,
            ..Table::default()
        },
    );
    world.activate(version.clone());
    world.write(&(0..ROWS).collect::<Vec<_>>(), true);
    let table = version.tables.get_mut("a").unwrap();
    (table.version, table.has_timer, table.indexed) = (2, true, ["p"].into());
    table.former = table
        .fields
        .iter()
        .map(|(name, it)| (*name, (*it, *name == "p")))
        .collect();
    table.fields.insert("p", Type::Text);
    world.activate(version);
    (0..12).for_each(|_| world.step(&["a"], ROWS - 12));
    assert!(
        world.seen.get("activation during a job") >= Some(&3),
        "{:?}",
        world.seen
    );
}
