//! Services on a map in memory.

#![allow(unreachable_pub, reason = "`pub` makes a function a command")]
#![allow(deprecated, reason = "many tests have custom types")]

/// Converts the type `Old` of a [`version`] to its rows.
macro_rules! conversion {
    (|$old:pat_param| $new:expr) => {
        impl From<Old> for Item {
            fn from($old: Old) -> Self {
                $new
            }
        }
    };
}

mod calls;
mod changes;
mod checks;
mod conversions;
mod defaults;
mod end_users;
mod exact_rows;
mod finding;
mod flattened_sources;
mod histories;
mod jobs;
mod layout;
mod losses;
mod operator;
mod other_versions;
mod outboxes;
mod patches;
mod readable;
mod renames;
mod reruns;
mod retries;
mod rows;
mod schedules;
mod shorthands;
mod timers;
mod untagged;
mod untyped;
mod values;

use rkv_tables::rkv_fsm::Context;
use rkv_tables::{Service, Test};
use serde_json::Value;

/// A module with a table `items`, and a service `V` that has it.
macro_rules! version {
    ($module:ident $(($($options:tt)*))? { $($fields:tt)* } $($items:item)*) => {
        #[allow(unused_imports, reason = "not every version has other types")]
        mod $module {
            use rkv_tables::prelude::*;

            use super::*;

            #[table(items $(, $($options)*)?)]
            #[derive(Debug, Default, Clone, PartialEq)]
            pub struct Item { $($fields)* }

            pub struct V;

            #[service(tables(Item))]
            impl V {}

            impl crate::shorthands::Version for V {
                type Item = Item;
            }

            $($items)*
        }
    };
}
use version;

/// Stores a number as a string.
mod as_text {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn read<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
        from: D,
    ) -> Result<T, D::Error> {
        String::deserialize(from)?.parse().map_err(Error::custom)
    }

    pub fn write<S: Serializer>(number: &impl Display, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(number)
    }
}

/// Why `Next` cannot be activated.
fn refusal<Next: Service>(test: &Test<impl Service>) -> String {
    test.activate::<Next>().expect_err("it is refused").message
}

/// Why `Next` is refused, or else the questions of its plan. Empty if `Next` is activated without confirmation.
fn objection<Next: Service>(test: &Test<impl Service>) -> String {
    match test.activate::<Next>() {
        Ok(next) => questions(&next),
        Err(refusal) => refusal.message,
    }
}

fn questions(test: &Test<impl Service>) -> String {
    let questions = test.schema()["questions"].take();
    serde_json::from_value::<Vec<String>>(questions)
        .unwrap_or_default()
        .join("; ")
}

/// The context in which the host sends the messages of an operator.
fn of_operator(test: &Test<impl Service>) -> Context {
    Context {
        caller: Some("\0operator".to_owned()),
        ..test.read(|db| db.context().clone())
    }
}

fn inquire(test: &mut Test<impl Service>, query: Value) -> Value {
    let now = of_operator(test);
    let answer = test.host().query(&now, format!("\0{query}")).unwrap();
    serde_json::from_slice(&answer).unwrap()
}

/// One of the JSON values that the crate keeps for itself, such as `timers`.
fn own_value(test: &mut Test<impl Service>, name: &str) -> Value {
    let value = test
        .host()
        .map()
        .get(format!("\x14\x02{name}\0").as_bytes());
    serde_json::from_slice(&value.unwrap()).unwrap()
}

/// Writes a pair behind the back of the crate.
fn tamper(test: &mut Test<impl Service>, key: &[u8], value: Option<&str>) {
    let (written, _) = test.host().run(|map, _| {
        match value {
            Some(value) => map.set(key, value.as_bytes()),
            None => map.delete(key),
        }
        Ok(())
    });
    written.unwrap();
}
