//! The rows of a custom type are read and written again: the first ones by the activation, and the others by a job.

use rkv_tables::Test;
use rkv_tables::prelude::*;
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::{objection, own_value, questions, version};

/// The last row is beyond those that an activation reads.
const LAST: u32 = 12_000;

/// The versions differ only in the code that reads an address, which no schema shows.
macro_rules! contacts {
    ($module:ident, |$text:ident| $address:expr) => {
        version!($module { #[key] pub id: u32, pub contact: Contact }
            #[data] #[derive(Debug, Default, Clone, PartialEq)]
            pub struct Contact { #[serde(flatten)] pub mail: Option<Mail> }
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Mail { email: Email }
            #[data] #[derive(Debug, Clone, PartialEq)] #[serde(try_from = "String")]
            pub struct Email(String);
            impl TryFrom<String> for Email {
                type Error = &'static str;
                fn try_from($text: String) -> Result<Self, Self::Error> { $address.map(Self).ok_or("not an address") }
            }
        );
    };
}
contacts!(lenient, |text| (!text.is_empty()).then_some(text));
contacts!(strict, |text| text
    .contains('@')
    .then(|| text.to_lowercase()));
version!(converted (version = 2, from = strict::Item) { #[key] pub id: u32, pub contact: strict::Contact }
    impl From<strict::Item> for Item {
        fn from(old: strict::Item) -> Self { Self { id: old.id, contact: old.contact } }
    }
);

/// Rows with a valid address, and then the row `last` with `email`.
fn with_rows(last: u32, email: &str) -> Test<lenient::V> {
    let row = |id| json!({"id": id, "contact": {"email": if id < last { "a@b" } else { email }}});
    lenient::V::with_json((0..=last).map(row))
}

fn jobs(test: &mut Test<impl rkv_tables::Service>) -> Value {
    test.advance(Duration::from_secs(5));
    own_value(test, "catalog")["jobs"].take()
}

#[test]
fn an_activation_names_a_row_that_would_lose_a_value_and_asks_for_confirmation_only_once() {
    assert_eq!(objection::<strict::V>(&with_rows(2, "c@d")), "");
    for email in ["lost", "Changed@b"] {
        let asked = with_rows(2, email).activate::<strict::V>().unwrap();
        let expected = format!(
            "in the row [2] of items, and possibly in others, `contact.email` would be lost or changed, and is \"{email}\" now"
        );
        assert_eq!(questions(&asked), expected);
        assert_eq!(objection::<strict::V>(&asked), "");
        assert_eq!(objection::<converted::V>(&asked), expected);
    }
}

#[test]
fn the_check_job_of_a_large_table_fails_at_a_row_that_would_lose_a_value() {
    let mut test = with_rows(LAST, "lost").activate::<strict::V>().unwrap();
    assert_eq!(questions(&test), "");
    assert_eq!(jobs(&mut test)[0]["state"], "failed");
    assert!(test.row::<strict::Item>(LAST - 1).contact.mail.is_some());

    let mut confirmed = test.activate::<strict::V>().unwrap();
    questions(&confirmed).assert_starts_with("in the row [12000] of items");
    assert_eq!(jobs(&mut confirmed), Value::Null);
    assert_eq!(confirmed.row::<strict::Item>(LAST).contact.mail, None);

    test.store(&strict::Item {
        id: LAST,
        ..strict::Item::default()
    });
    test.operate(json!({"resume": {}})).unwrap();
    assert_eq!(jobs(&mut test), Value::Null);
}

#[test]
fn the_conversion_job_of_a_large_table_fails_at_a_row_that_would_lose_a_value() {
    let mut test = with_rows(LAST, "lost").activate::<converted::V>().unwrap();
    assert_eq!(questions(&test), "");
    assert_eq!(jobs(&mut test)[0]["state"], "failed");
    let mut confirmed = test.activate::<converted::V>().unwrap();
    questions(&confirmed).assert_starts_with("in the row [12000] of items");
    assert_eq!(jobs(&mut confirmed), Value::Null);
}

#[test]
#[should_panic(expected = "the row [12000] of items cannot be read: `contact.email` would be lost")]
fn a_call_does_not_read_a_part_of_a_row_that_the_job_has_not_reached() {
    let test = with_rows(LAST, "lost").activate::<strict::V>().unwrap();
    test.read(|db| db.get::<strict::Item>(LAST));
}

#[test]
#[should_panic(expected = "the row [12000] of items cannot be read: `contact.email` would be lost")]
fn a_call_does_not_convert_a_part_of_a_row() {
    let test = with_rows(LAST, "lost").activate::<converted::V>().unwrap();
    test.read(|db| db.get::<converted::Item>(LAST));
}

#[test]
fn reactivation_skips_the_background_row_check_for_types_that_cannot_lose_data() {
    version!(plain { #[key] pub id: u32, pub lines: Vec<Line>, pub any: std::collections::BTreeMap<String, Value> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        #[serde(tag = "kind")]
        pub enum Line { Priced { at: Timestamp, #[serde(default)] count: (u8, Finite) } }
    );
    let test = plain::V::with_json((0..=LAST).map(|id| json!({"id": id, "lines": [], "any": {}})));
    let mut next = test.activate::<plain::V>().unwrap();
    assert_eq!(own_value(&mut next, "catalog")["jobs"], Value::Null);
}
