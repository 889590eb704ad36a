//! Random rows and patches of random types through random activations and rollbacks, also during jobs, beside a model.
//!
//! Every value reads back equal, each index finds its rows, each timer runs once or is listed, and the plan announces every
//! loss. The versions are written in Rust, in TypeScript, or in either.

mod indexes;
mod pairs;
mod service;
mod types;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use rkv_map::{Map, View};
use rkv_schema::{ActivationPlan, TIMERS_KEY};
use rkv_tables::rkv_fsm::stored::Span;
use rkv_tables::untyped::TableInfo;
use rkv_tables::{Db, Service, Test};
use rkv_types::clock::Time;
use service::{Field, Fields, Name, Presence, Random, Table, Version, decode, encode, expected};
use types::{TYPES, Type};

const TABLES: [Name; 2] = ["a", "b"];
const FIELDS: [Name; 4] = ["p", "q", "r", "s"];

/// The version of a table's rows, and the rows with all fields that any version has written.
type Stored = (u32, BTreeMap<u32, Fields>);

/// The values of [`Version::is_typescript`] from which each activation chooses.
type Languages = &'static [bool];

struct World {
    languages: Languages,
    random: Rng,
    /// For lists, indexes and patches, so that these choices do not shift the others.
    aside: Rng,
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
    let at = row.get("at").and_then(|value| value.parse::<u64>().ok());
    at.is_some_and(|at| at <= now_ms)
}

/// All rows, as the active version reads them.
fn read_all(test: &Test<Random>, info: &'static TableInfo, table: &Table) -> Vec<(u32, Fields)> {
    let read = |json: &[u8]| decode(&info.rows.read(json).unwrap().json, &table.fields);
    let all = |db: &Db<'_>| {
        db.scan(info, None, &[])
            .unwrap()
            .map(|found| read(&found.json))
            .collect()
    };
    test.read(all)
}

impl World {
    fn new(seed: u64, languages: Languages) -> Self {
        let active = Version::default();
        Random::select(active.definition());
        let (random, test, previous) = (Rng::with_seed(seed), Test::new(), active.clone());
        Self {
            languages,
            random,
            aside: Rng::with_seed(!seed),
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
        let field = random.choice(FIELDS).unwrap();
        let presence = match random.u8(..7) {
            0..4 => Presence::Optional,
            4..6 => Presence::Default,
            _ => Presence::Required,
        };
        let mut new = Field::new(random.choice(TYPES).unwrap(), presence);
        if self.aside.u8(..6) == 0 {
            new.of = Type::named("List");
        }
        next.dropped.retain(|dropped| *dropped != name);
        let Some(table) = next.tables.get_mut(name) else {
            let fields = [("at", Field::optional("Steady")), (field, new)];
            next.tables.insert(name, Table::new(fields));
            return next;
        };
        match random.u8(..30) {
            0..6 => drop(table.fields.insert(field, new)),
            6..8 => drop(table.fields.remove(field)),
            8..12 if table.indexed.remove(field) => {}
            8..12 => drop(table.indexed.insert(field)),
            12..15 => table.has_timer ^= true,
            15..18 => {
                let is_read = |name: &Name, _: &mut Field| *name == "at" || random.u8(..4) > 0;
                table.fields.retain(is_read);
                table.convert(field);
            }
            choice @ 20.. => {
                let others = table.fields.iter_mut().filter(|it| *it.0 != "at");
                match (random.choice(Vec::from_iter(others)), choice) {
                    (Some((_, it)), 20..22) => it.is_renamed ^= true,
                    (Some((_, it)), 22..25) => it.of = it.of.wider().unwrap_or(it.of),
                    (Some((_, it)), _) => it.presence = presence,
                    (None, _) => {}
                }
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
        Random::select(next.definition());
        let Ok(test) = self.test.activate() else {
            Random::select(self.active.definition());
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
        let outlook = ActivationPlan::between(Some(&before), &opened(&mut self.test), now)
            .unwrap()
            .outlook;
        let hazards: Vec<&str> = outlook.hazards().collect();
        for (what, expected) in self.follow(&next, now_ms) {
            assert!(
                hazards.iter().any(|hazard| hazard.contains(&expected)),
                "{expected} is not in {hazards:?}"
            );
            self.see(what);
        }
        self.see_index_changes(&next);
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
                        .filter(|row| row.get(field).is_some_and(|value| value != "null"))
                        .count();
                    hazards.extend((count > 0).then(|| {
                        (
                            "lost field",
                            format!("values of {name}.{field} {}", rows(count)),
                        )
                    }));
                }
                for row in stored.values_mut() {
                    *row = table.converted(expected(&table.former, row));
                }
            } else if let Some(before) = self.active.tables.get(name) {
                for (field, new) in &table.fields {
                    let Some(old) = before.fields.get(field) else {
                        continue;
                    };
                    if stored.values().any(|row| !row.contains_key(field)) {
                        assert_eq!(old.if_missing(), new.if_missing(), "{name}.{field}");
                    }
                    let changes = [
                        ("new type", old.of.name != new.of.name),
                        ("new name", old.is_renamed != new.is_renamed),
                        ("new presence", old.presence != new.presence),
                    ];
                    for (what, is_seen) in changes {
                        *self.seen.entry(what).or_default() += u32::from(is_seen);
                    }
                }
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
                let value = |(&name, it): (&Name, &Field)| {
                    let is_set = random.u8(..if is_sparse { 200 } else { 2 }) == 0;
                    (is_set || it.presence == Presence::Required).then(|| match name {
                        "at" => (name, (now_ms + random.u64(..3_000)).to_string()),
                        _ => (name, random.choice(it.of.samples()).unwrap().to_owned()),
                    })
                };
                let mut new: Fields = table.fields.iter().filter_map(value).collect();
                let is_deleted = !is_sparse && random.u8(..5) == 0;
                let row = info.rows.read_strictly(&encode(id, &new, &table.fields));
                let mut patch = None;
                if let Some(old) = stored.get(&id).filter(|_| !is_deleted && self.aside.bool()) {
                    for (&name, field) in &table.fields {
                        match self.aside.u8(..4) {
                            0 => drop(new.remove(name)),
                            1 if field.presence == Presence::Optional => {
                                drop(new.insert(name, "null".to_owned()))
                            }
                            _ => {}
                        }
                    }
                    patch = Some(encode(id, &new, &table.fields));
                    new = old.clone().into_iter().chain(new).collect();
                    *self.seen.entry("patch").or_default() += 1;
                }
                writes.push((info, row.unwrap(), is_deleted, patch));
                stored
                    .entry(id)
                    .or_default()
                    .extend(expected(&table.fields, &new));
                if is_deleted {
                    stored.remove(&id);
                }
            }
        }
        let done = self.test.run(|tx| {
            for (info, row, is_deleted, patch) in &writes {
                match patch {
                    Some(fields) => {
                        let row = tx.patched(info, &row.key, fields.as_bytes())?;
                        tx.store(info, &row, true)?;
                    }
                    None if *is_deleted => tx.remove(info, &row.key),
                    None => tx.store(info, row, true)?,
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
            // Clearing the time writes the row, with the defaults of this version.
            row.extend(expected(&self.active.tables[&*table].fields, row));
            self.see("timer");
        }
    }

    fn compare(&mut self) {
        let (now_ms, mut pending) = (self.now_ms(), 0);
        for (info, (name, table)) in Random::definition().tables.iter().zip(&self.active.tables) {
            let stored = &self.model[name].1;
            let visible = stored
                .iter()
                .map(|(id, row)| (*id, expected(&table.fields, row)));
            let mut read = read_all(&self.test, info, table).into_iter();
            visible.for_each(|row| assert_eq!(read.next(), Some(row), "{name}: {table:?}"));
            assert_eq!(read.next(), None, "{name}: {table:?}");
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
            let mut next = self.changed(name);
            self.change_index(&mut next, name);
            next
        };
        self.activate(next);
        // At both ends of the table, so that a job has passed some rows and not others.
        let ids = [0, 0, 0, last_id, last_id].map(|id| id + self.random.u32(..12));
        self.write(&ids, false);
        let ms = self.random.u64(..if last_id > 0 { 300 } else { 1_500 });
        self.pass_time(ms);
        self.compare();
        self.compare_indexes();
    }
}

#[test]
#[ignore = "needs much time"]
fn random_schema_changes_on_small_tables_match_the_model_in_rust() {
    small_tables(&[false]);
}

#[test]
#[ignore = "needs much time"]
fn random_schema_changes_on_small_tables_match_the_model_in_typescript() {
    small_tables(&[true]);
}

#[test]
fn random_schema_changes_on_small_tables_match_the_model_in_both_languages() {
    small_tables(&[false, true]);
}

#[test]
#[ignore = "needs much time"]
fn random_schema_changes_during_background_jobs_match_the_model_in_rust() {
    large_table(&[false]);
}

#[test]
#[ignore = "needs much time"]
fn random_schema_changes_during_background_jobs_match_the_model_in_both_languages() {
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
        "new type",
        "new name",
        "new presence",
        "patch",
        "found null",
        "found items",
        "nulls added",
        "nulls removed",
        "list index added",
        "list index removed",
    ] {
        assert!(seen.get(what) >= Some(&5), "{what}: {seen:?}");
    }
}

fn large_table(languages: Languages) {
    const ROWS: u32 = 10_020;
    let mut world = World::new(1, languages);
    let fields = [("at", "Steady"), ("p", "U8"), ("q", "WiderI128")];
    let mut version = Version::default();
    let table = Table::new(fields.map(|(name, it)| (name, Field::optional(it))));
    version.tables.insert("a", table);
    world.activate(version.clone());
    world.write(&(0..ROWS).collect::<Vec<_>>(), true);
    let table = version.tables.get_mut("a").unwrap();
    (table.has_timer, table.indexed) = (true, ["p"].into());
    table.convert("p");
    world.activate(version);
    (0..12).for_each(|_| world.step(&["a"], ROWS - 12));
    assert!(
        world.seen.get("activation during a job") >= Some(&3),
        "{:?}",
        world.seen
    );
}
