//! Random commands, activations and rollbacks, also during jobs, beside a model of the rows. `Test` compares the indexes.

use std::collections::BTreeMap;

use rkv_tables::prelude::*;
use rkv_tables::rkv_fsm::testing::Random;
use rkv_tables::{Service, Table, Test};
use serde_json::{Map, Value, json};

use crate::version;

/// With the rows that are added, more than an activation works on.
const LARGE: u32 = 10_020;

fn five() -> u8 {
    5
}

version!(plain {
    #[key]
    id: u32,
    a: u8
});
version!(indexed { #[key] id: u32, #[index] a: u8, b: Option<u8> });
version!(compound (index(both(a, b))) { #[key] id: u32, a: u8, b: Option<u8>, #[index] #[serde(default = "five")] c: u8 });
version!(unique { #[key] id: u32, a: u8, #[unique] b: Option<u8> });
version!(other_default {
    #[key]
    id: u32,
    a: u8,
    #[index]
    #[serde(default)]
    c: u8
});
version!(wide { #[key] id: u32, #[index] a: u16, b: Option<u8> });
version!(converted (version = 2, from = Old) { #[key] id: u32, #[index] a: u16, #[index] b: Option<String> }
    #[data] struct Old { id: u32, a: u16, b: Option<u8> }
    conversion!(|Old { id, a, b }| Self { id, a, b: b.map(|b| b.to_string()) });
);

type Row = Map<String, Value>;

/// What each field has meant to the module that wrote it, or that first gave it a default.
struct World {
    random: Random,
    rows: BTreeMap<u32, Row>,
    defaults: Row,
    is_converted: bool,
    ids: u32,
}

trait Version {
    fn step(&mut self, world: &mut World);
    fn activate(&self, number: u64) -> Option<Box<dyn Version>>;
    fn has_jobs(&self) -> bool;
}

struct Running<S, T>(Test<S>, std::marker::PhantomData<T>);

fn next<S: Service, T: Table<Key = (u32,)>>(test: &Test<impl Service>) -> Option<Box<dyn Version>> {
    Some(Box::new(Running::<S, T>(
        test.activate().ok()?,
        std::marker::PhantomData,
    )))
}

impl<S: Service, T: Table<Key = (u32,)>> Running<S, T> {
    fn fields(&self) -> Row {
        self.0.schema()["types"]["Item"]["properties"]
            .as_object()
            .unwrap()
            .clone()
    }

    fn follow_activation(&self, world: &mut World) {
        if self.0.schema()["tables"]["items"]["version"] == 2
            && !std::mem::replace(&mut world.is_converted, true)
        {
            for b in world.rows.values_mut().filter_map(|row| row.get_mut("b")) {
                *b = b.as_u64().map(|b| b.to_string()).into();
            }
        }
        for (name, field) in self.fields() {
            world
                .defaults
                .entry(name)
                .or_insert(field["default"].clone());
        }
    }

    fn write(&mut self, world: &mut World) {
        let fields = self.fields();
        let done = self.0.run(|tx| {
            for _ in 0..12 {
                // At both ends, so that a job has passed some and not others.
                let id = world.random.below(30) as u32;
                let id = if id < 15 { id } else { world.ids + 20 - id };
                let mut value = |name: &str| match (name, world.random.below(200)) {
                    ("id", _) => json!(id),
                    ("a", it) if fields["a"]["format"] == "uint16" => json!(it * 100),
                    ("b", ..50) => json!(null),
                    ("b", it) if world.is_converted => json!(it.to_string()),
                    (_, it) => json!(it),
                };
                let new: Row = fields
                    .keys()
                    .map(|name| (name.clone(), value(name)))
                    .collect();
                let row: T = serde_json::from_value(new.clone().into()).unwrap();
                if world.random.below(4) == 0 {
                    tx.delete(&row)?;
                    world.rows.remove(&id);
                } else if tx.put(&row).is_ok() {
                    world.rows.entry(id).or_default().extend(new);
                }
            }
            Ok(())
        });
        done.unwrap();
    }

    fn compare(&self, world: &World) {
        let fields = self.fields();
        let expected = |row: &Row| -> Row {
            let value = |name| row.get(name).unwrap_or(&world.defaults[name]).clone();
            fields
                .keys()
                .map(|name| (name.clone(), value(name)))
                .collect()
        };
        for ids in [0..40, world.ids.saturating_sub(40)..u32::MAX] {
            let read: Vec<Value> = self
                .0
                .read(|db| db.range::<T>(ids.clone()).map(|it| json!(it)).collect());
            let model: Vec<Value> = world
                .rows
                .range(ids)
                .map(|(_, row)| expected(row).into())
                .collect();
            assert_eq!(read, model);
        }
    }
}

impl<S: Service, T: Table<Key = (u32,)>> Version for Running<S, T> {
    fn step(&mut self, world: &mut World) {
        self.follow_activation(world);
        self.compare(world);
        self.write(world);
        self.0
            .advance(Duration::from_millis(world.random.below(400)));
        self.compare(world);
    }

    fn activate(&self, number: u64) -> Option<Box<dyn Version>> {
        match number {
            0 => next::<plain::V, plain::Item>(&self.0),
            1 => next::<indexed::V, indexed::Item>(&self.0),
            2 => next::<compound::V, compound::Item>(&self.0),
            3 => next::<unique::V, unique::Item>(&self.0),
            4 => next::<other_default::V, other_default::Item>(&self.0),
            5 => next::<wide::V, wide::Item>(&self.0),
            _ => next::<converted::V, converted::Item>(&self.0),
        }
    }

    fn has_jobs(&self) -> bool {
        self.0.has_jobs()
    }
}

/// Returns the activations that were accepted, those of them during jobs, and the refused ones.
fn history(seed: u64, ids: u32, steps: u64) -> [u32; 3] {
    let row = |id: u32| {
        json!({ "id": id, "a": id % 7 })
            .as_object()
            .unwrap()
            .clone()
    };
    let rows: BTreeMap<u32, Row> = (0..ids).map(|id| (id, row(id))).collect();
    let mut test = Test::<plain::V>::new();
    let typed = |row: &Row| serde_json::from_value::<plain::Item>(row.clone().into()).unwrap();
    test.run(|tx| rows.values().try_for_each(|row| tx.put(&typed(row))))
        .unwrap();
    let mut world = World {
        random: Random::new(seed),
        rows,
        defaults: Row::new(),
        is_converted: false,
        ids,
    };
    let (mut version, mut counts) = (next::<plain::V, plain::Item>(&test).unwrap(), [0; 3]);
    for step in 0..steps {
        // The last two versions have no way back.
        let choices = if step < steps * 2 / 3 { 5 } else { 7 };
        match version.activate(world.random.below(choices)) {
            Some(new) => {
                counts[0] += 1;
                counts[1] += u32::from(version.has_jobs());
                version = new;
            }
            None => counts[2] += 1,
        }
        version.step(&mut world);
    }
    counts
}

#[test]
fn random_accepted_schema_changes_of_a_small_table_never_misread_a_value() {
    let counts: Vec<_> = (0..20).map(|seed| history(seed, 40, 30)).collect();
    let sum = |at: usize| counts.iter().map(|count| count[at]).sum::<u32>();
    assert!(sum(0) > 150 && sum(2) > 150, "{counts:?}");
}

#[test]
#[ignore = "needs much time"]
fn random_accepted_schema_changes_during_background_jobs_never_misread_a_value() {
    let counts: Vec<_> = (0..2).map(|seed| history(seed, LARGE, 18)).collect();
    assert!(counts.iter().all(|count| count[1] >= 3), "{counts:?}");
}
