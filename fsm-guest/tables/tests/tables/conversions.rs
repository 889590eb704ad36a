//! A conversion converts all fields of all rows, or does not happen.

use std::sync::atomic::{AtomicBool, Ordering};

use rkv_tables::Test;
use rkv_tables::failure::BUILDING;
use rkv_tables::prelude::*;
use serde_json::json;

use crate::shorthands::*;
use crate::{inquire, refusal, version};

/// The number of rows that an activation tries.
const TRIED: u32 = 10_000;
const LONG: Duration = Duration::from_secs(10);

version!(euros { #[key] pub id: u32, #[index] pub amount: u32, #[unique] pub code: Option<u32>, pub note: Option<String> });

macro_rules! converted {
    ($module:ident, $note:ident, $convert:expr) => {
        version!($module (version = 2, from = Old) { #[key] pub id: u32, #[index] pub amount: u32, #[unique] pub code: Option<u32> }
            #[data] pub struct Old { id: u32, amount: u32, code: Option<u32>, $note: Option<String> }
            conversion!(|Old { id, amount, code, .. }| ($convert)(Self { id, amount, code }));
        );
    };
}
converted!(cents, note, |row: Item| Item {
    amount: row.amount * 100,
    code: row.code.map(|code| code + 1),
    ..row
});
converted!(typo, memo, |row| row);
converted!(merging, note, |row: Item| Item {
    code: row.code.map(|_| 0),
    ..row
});
converted!(moving, note, |row: Item| Item {
    id: row.id + row.amount,
    ..row
});

/// Only the three rows after the first `plain` have an amount and a code.
fn table(plain: u32) -> Test<euros::V> {
    let row = |id: u32| euros::Item {
        id,
        amount: if id < plain { 0 } else { 49 },
        code: id.checked_sub(plain),
        note: None,
    };
    euros::V::with_rows((0..plain + 3).map(row))
}

#[test]
fn indexed_fields_are_converted_in_every_row() {
    for plain in [0, TRIED + 500] {
        let mut test = table(plain).activate::<cents::V>().unwrap();
        let last: cents::Item = test.read(|db| db.require(plain + 2)).unwrap();
        assert_eq!((last.amount, last.code), (4_900, Some(3)));
        test.run(|tx| tx.delete(&last)).unwrap();
        test.advance(LONG);
        let count =
            |amount| test.read(|db| db.find(cents::Item::BY_AMOUNT, amount).unwrap().count());
        assert_eq!((count(49), count(4_900), test.has_jobs()), (0, 2, false));
        let coded = test.read(|db| db.find(cents::Item::BY_CODE, 1).unwrap().next());
        assert_eq!(coded.map(|row| row.id), Some(plain));
    }
}

#[test]
fn a_conversion_that_reads_a_field_no_row_has_is_refused_and_unread_fields_are_reported() {
    version!(forgetful (version = 2, from = Old) { #[key] pub id: u32 }
        #[data] pub struct Old { id: u32, amount: u32 }
        conversion!(|old| Self { id: old.id });
    );
    refusal::<typo::V>(&table(0))
        .assert_contains("reads memo, which no row has, and would lose note");
    let schema = table(0).activate::<forgetful::V>().unwrap().schema();
    assert_eq!(schema["lost_fields"], json!({"items": ["code", "note"]}));
}

#[test]
#[ignore = "needs much time"]
fn a_conversion_that_duplicates_a_unique_value_or_changes_a_key_is_refused_or_fails() {
    assert_eq!(
        refusal::<merging::V>(&table(0)),
        "items.code cannot be unique: several rows have [0]"
    );
    let large = table(TRIED);

    let mut test = large.activate::<merging::V>().unwrap();
    assert_eq!(test.job_state(), "failed");
    let new = merging::Item {
        id: 1,
        amount: 0,
        code: Some(7),
    };
    assert_eq!(test.run(|tx| tx.put(&new)).unwrap_err().code, BUILDING);
    let fixed = [1, 2].map(|offset| json!({"id": TRIED + offset, "amount": 0, "code": offset}));
    test.put("items", json!(fixed)).unwrap();
    test.operate(json!({"resume": {}})).unwrap();
    test.advance(LONG);
    test.store(&new);
    let misspelled = json!([{"id": 1, "amount": 0, "nite": "", "$v": 1}]);
    let refused = test.put("items", misspelled);
    assert!(refused.unwrap_err().message.ends_with("`nite`"));

    let mut test = large.activate::<moving::V>().unwrap();
    assert_eq!(test.job_state(), "failed");
    let mut fixed = test.activate::<cents::V>().unwrap();
    fixed.advance(LONG);
    assert_eq!(fixed.row::<cents::Item>(TRIED).amount, 4_900);
}

#[test]
#[ignore = "needs much time"]
fn replacing_a_conversion_with_one_that_drops_a_field_reports_the_loss_only_once() {
    version!(second (version = 2, from = Old) { #[key] pub id: u32, #[index] pub amount: u32, #[unique] pub code: Option<u32> }
        #[data] pub struct Old { id: u32, amount: u32, code: Option<u32> }
        conversion!(|Old { id, amount, code }| Self { id, amount, code });
    );
    let first = table(TRIED).activate::<cents::V>().unwrap();
    let second = first.activate::<second::V>().unwrap();
    assert_eq!(second.schema()["lost_fields"], json!({"items": ["note"]}));
    assert_eq!(
        second.activate::<second::V>().unwrap().schema()["lost_fields"],
        json!({})
    );
}

/// False during the activation, after which `Test` converts all rows to check the indexes.
static PANICS: AtomicBool = AtomicBool::new(false);

converted!(panicking, note, |row: Item| {
    assert!(row.amount == 0 || !PANICS.load(Ordering::Relaxed));
    row
});

#[test]
fn an_operator_finds_and_fixes_the_rows_whose_conversion_panics() {
    let mut test = table(TRIED).activate::<panicking::V>().unwrap();
    PANICS.store(true, Ordering::Relaxed);
    test.advance(LONG);
    let key = |id: u32| format!("16{id:04x}");
    let after = format!("1501{}", key(TRIED - 5));
    let faults = |test: &mut Test<_>| {
        inquire(test, json!({"verify": {"table": "items", "after": after}}))["faults"].take()
    };
    let message = "the row [10000] of items cannot be read: its conversion has trapped. After the repair, run `rkv machine retry`";
    assert_eq!(
        faults(&mut test),
        json!([{"message": message, "index": null}])
    );
    let of_index = inquire(
        &mut test,
        json!({"verify": {"table": "items", "index": "code"}}),
    );
    assert_eq!(
        (&of_index["checked"], &of_index["faults"]),
        (&json!(3), &json!([]))
    );

    test.delete("items", &key(TRIED)).unwrap();
    assert_eq!(faults(&mut test), json!([]));
    let fixed = [1, 2].map(|offset| json!({"id": TRIED + offset, "amount": 7}));
    test.put("items", json!(fixed)).unwrap();
    test.operate(json!({"resume": {}})).unwrap();
    test.advance(LONG);
    assert!(!test.has_jobs());
    let count =
        |amount| test.read(|db| db.find(panicking::Item::BY_AMOUNT, amount).unwrap().count());
    assert_eq!((count(7), count(49)), (2, 0));
}

#[test]
fn an_operator_put_of_an_old_version_row_with_an_unknown_nested_field_is_refused() {
    version!(nested (version = 2, from = Old) { #[key] pub id: u32, pub shelf: u8 }
        #[data] pub struct Old { id: u32, place: Place }
        #[data] pub struct Place { shelf: u8 }
        conversion!(|Old { id, place }| Self { id, shelf: place.shelf });
    );
    let mut test = Test::<nested::V>::new();
    let put =
        |place| json!({"put": {"table": "items", "rows": [{"$v": 1, "id": 1, "place": place}]}});
    test.operate(put(json!({"shelf": 1}))).unwrap();
    let refused = test.operate(put(json!({"shelf": 1, "slot": "a"})));
    let message = refused.unwrap_err().message;
    assert!(message.ends_with("unknown field `place.slot`"), "{message}");
}
