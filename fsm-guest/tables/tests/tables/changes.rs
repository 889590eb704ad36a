//! The table of changes in `docs/services/schema-changes.md`, a test for each row.

use rkv_tables::Test;
use rkv_tables::prelude::*;
use rkv_tables::rkv_fsm::stored::{Map, Span};
use serde_json::json;

use crate::shorthands::*;
use crate::{own_value, refusal, tamper, version};

version!(base { #[key] pub id: u32, pub count: u16 });

fn base() -> Test<base::V> {
    base::V::with_rows([(1, 5), (2, 5), (3, 7)].map(|(id, count)| base::Item { id, count }))
}

fn seven() -> u8 {
    7
}

version!(more { #[key] pub id: u32, pub count: u16, pub note: Option<String>, #[serde(default = "seven")] pub level: u8 });

#[test]
fn a_new_field_reads_as_its_default_in_old_rows_and_its_values_survive_a_rollback() {
    let mut new = base().activate::<more::V>().unwrap();
    assert_eq!(
        new.schema()["changes"],
        json!(["new field items.level", "new field items.note"])
    );
    let mut row: more::Item = new.read(|db| db.require(1)).unwrap();
    assert_eq!((row.count, &row.note, row.level), (5, &None, 7));
    (row.note, row.level) = (Some("kept".to_owned()), 9);
    new.store(&row);

    let mut old = new.activate::<base::V>().unwrap();
    old.store(&base::Item { id: 1, count: 6 });
    let again = old.activate::<more::V>().unwrap();
    assert_eq!(
        again.read(|db| db.get(1)),
        Some(more::Item { count: 6, ..row })
    );
}

version!(bare { #[key] pub id: u32 });
version!(defaulted { #[key] pub id: u32, #[serde(default)] pub count: u16 });

#[test]
fn a_removed_field_can_be_restored_with_its_values_unless_required_and_missing_from_a_row() {
    let mut test = base().activate::<bare::V>().unwrap();
    assert_eq!(
        test.schema()["way_back"],
        json!([
            "once a row is added without items.count, a rollback is refused until that row is deleted"
        ])
    );
    let back = test.activate::<base::V>().unwrap();
    assert_eq!(back.row::<base::Item>(3).count, 7);
    test.store_all([1, 9].map(|id| bare::Item { id }));
    refusal::<base::V>(&test)
        .assert_contains("items.count is required, and stored rows may lack it");
    refusal::<base::V>(&test).assert_starts_with("the row [9] of items lacks count");
    let back = test.activate::<defaulted::V>().unwrap();
    let rows: Vec<defaulted::Item> = back.read(|db| db.range(..).collect());
    assert_eq!(
        Vec::from_iter(rows.iter().map(|row| row.count)),
        [5, 5, 7, 0]
    );
}

version!(wider { #[key] pub id: u64, pub count: i32 });
version!(signed { #[key] pub id: u32, pub count: i16 });
version!(optional { #[key] pub id: u32, pub count: Option<u16> });
version!(two { #[key] pub id: u32, pub state: State } #[data] #[derive(Debug, Default, Clone, PartialEq)] pub enum State { #[default] On, Dim(u8) });
version!(three { #[key] pub id: u32, pub state: State } #[data] #[derive(Debug, Default, Clone, PartialEq)] pub enum State { Off, /** Documented. */ #[default] On, Dim(u16) });

#[test]
fn widening_a_type_needs_no_conversion_and_rollback_requires_all_rows_to_fit() {
    let mut wide = base().activate::<wider::V>().unwrap();
    assert_eq!(
        wide.read(|db| db.get(3)),
        Some(wider::Item { id: 3, count: 7 })
    );
    (wide.schema()["way_back"].to_string()).assert_contains("a value outside `u16` in items.count");
    let large = wider::Item {
        id: 1 << 32,
        count: 1,
    };
    wide.store(&large);
    refusal::<base::V>(&wide)
        .assert_starts_with("the row [4294967296] of items has 4294967296 in id");
    wide.run(|tx| tx.delete(&large)).unwrap();
    // The last row is on the third page.
    let row = |id: u64| wider::Item {
        id,
        count: if id < 2_500 { 7 } else { -1 },
    };
    wide.store_all((3..=2_500).map(row));
    refusal::<base::V>(&wide).assert_starts_with("the row [2500] of items has -1 in count");
    wide.store(&wider::Item {
        id: 2_500,
        count: 65_535,
    });
    let back = wide.activate::<base::V>().unwrap();
    assert_eq!(back.row::<base::Item>(2_500).count, 65_535);
    refusal::<signed::V>(&back).assert_contains("`u16`, which `i16`");

    let mut test = base().activate::<optional::V>().unwrap();
    test.activate::<base::V>().unwrap();
    test.store(&optional::Item { id: 2, count: None });
    refusal::<base::V>(&test).assert_starts_with("the row [2] of items has null in count");
}

#[test]
fn a_new_variant_blocks_a_rollback_only_while_a_row_has_it() {
    let mut test = Test::<two::V>::new().activate::<three::V>().unwrap();
    assert_eq!(
        test.schema()["way_back"],
        json!([
            "once a row has the value `Off` in items.state, a rollback is refused until that row is changed",
            "once a row has a value outside `u8` in items.state.Dim, a rollback is refused until that row is changed"
        ])
    );
    for (state, cause) in [
        (three::State::Off, r#""Off" in state,"#),
        (three::State::Dim(256), "256 in state.Dim,"),
    ] {
        test.store(&three::Item { id: 1, state });
        refusal::<two::V>(&test).assert_starts_with(&format!("the row [1] of items has {cause}"));
    }
    test.store(&three::Item {
        id: 1,
        state: three::State::Dim(255),
    });
    let back = test.activate::<two::V>().unwrap();
    assert_eq!(back.row::<two::Item>(1).state, two::State::Dim(255));
    assert_eq!(back.schema()["way_back"], json!([]));
}

#[test]
fn the_plan_warns_that_a_type_change_blocks_rollback_to_a_module_of_an_older_sdk() {
    let mut test = base();
    let mut schema = own_value(&mut test, "schema");
    schema.as_object_mut().unwrap().remove("way_back").unwrap();
    tamper(&mut test, b"\x14\x02schema\0", Some(&schema.to_string()));
    let way_back = test.activate::<optional::V>().unwrap().schema()["way_back"].to_string();
    way_back.assert_contains("the new type of items.count blocks a rollback at once");
}

macro_rules! with_lines {
    ($module:ident, $($field:tt)*) => {
        version!($module { #[key] pub id: u32, pub lines: Vec<Line> }
            #[data] #[derive(Debug, Clone, PartialEq)] pub struct Line { pub x: u8, $($field)* }
        );
    };
}
with_lines!(short_lines,);
with_lines!(noted_lines, pub y: Option<String>);
with_lines!(counted_lines, #[serde(default = "seven")] pub y: u8);

#[test]
fn a_nested_field_can_be_removed_only_while_all_its_values_are_the_default() {
    let mut test = Test::<noted_lines::V>::new();
    let row = |y: Option<&str>| noted_lines::Item {
        id: 1,
        lines: vec![noted_lines::Line {
            x: 1,
            y: y.map(str::to_owned),
        }],
    };
    test.store(&row(Some("a")));
    refusal::<short_lines::V>(&test)
        .assert_starts_with(r#"the row [1] of items has "a" in lines[0].y"#);
    test.store(&row(None));
    let back = test.activate::<short_lines::V>().unwrap();
    let later = back.activate::<counted_lines::V>().unwrap();
    assert_eq!(
        later.row::<counted_lines::Item>(1).lines,
        [counted_lines::Line { x: 1, y: 7 }]
    );
}

version!(indexed { #[key] pub id: u32, #[index] pub count: u16 });
version!(unique { #[key] pub id: u32, #[unique] pub count: u16 });

#[test]
fn an_index_of_a_small_table_is_built_or_dropped_during_the_activation() {
    let mut test = base().activate::<indexed::V>().unwrap();
    let with_count = |test: &Test<indexed::V>, count: u16| {
        test.read(|db| db.find(indexed::Item::BY_COUNT, count).unwrap().count())
    };
    assert_eq!(with_count(&test, 5), 2);
    let mut back = test.activate::<base::V>().unwrap();
    let pairs = |map: &Map| map.count(&Span::all(), 99);
    assert_eq!(pairs(test.host().map()) - pairs(back.host().map()), 3);
    back.store(&base::Item { id: 1, count: 7 });
    assert_eq!(with_count(&back.activate().unwrap(), 7), 2);
}

version!(dated { #[key] pub id: u32, pub end: Option<Steady> });
version!(timed { #[key] pub id: u32, #[timer(end)] pub end: Option<Steady> } fn end(tx: &mut Tx, row: Item) -> Result<()> { tx.delete(&row) });

#[test]
fn a_timer_added_by_a_new_version_fires_for_existing_rows() {
    let test = dated::V::with_json([json!({"id": 1, "end": 5})]);
    let mut test = test.activate::<timed::V>().unwrap();
    test.advance(Duration::from_millis(5));
    assert_eq!(test.read(|db| db.range::<timed::Item>(..).count()), 0);
}

#[test]
fn a_new_or_existing_index_cannot_become_unique_while_rows_have_duplicates() {
    let reason = "items.count cannot be unique: several rows have [5]";
    assert_eq!(refusal::<unique::V>(&base()), reason);
    let mut test = base().activate::<indexed::V>().unwrap();
    assert_eq!(refusal::<unique::V>(&test), reason);
    test.run(|tx| tx.delete(&indexed::Item { id: 2, count: 0 }))
        .unwrap();
    for mut test in [
        test.activate::<unique::V>().unwrap(),
        test.activate::<base::V>().unwrap().activate().unwrap(),
    ] {
        assert!(
            test.run(|tx| tx.put(&unique::Item { id: 2, count: 7 }))
                .is_err()
        );
        let mut back = test.activate::<indexed::V>().unwrap();
        back.store(&indexed::Item { id: 2, count: 7 });
    }
}

version!(misread { #[key] pub id: u32, pub count: String, pub new: u8, #[serde(default)] pub level: u8, pub note: Option<String> });
version!(renamed { #[key] pub id: u32, pub amount: Option<u16> });
version!(same_name { #[key] pub id: u32, #[serde(rename = "count")] pub amount: u16 });
version!(nested { #[key] pub id: u32, pub at: Vec<At> } #[data] #[derive(Debug, Clone, PartialEq)] pub struct At { x: u8, next: Option<Box<At>> });
version!(deeper { #[key] pub id: u32, pub at: Vec<At> } #[data] #[derive(Debug, Clone, PartialEq)] pub struct At { x: u8, y: Option<u8>, next: Option<Box<At>> });
version!(required { #[key] pub id: u32, pub at: Vec<At> } #[data] #[derive(Debug, Clone, PartialEq)] pub struct At { x: u8, y: u8, next: Option<Box<At>> });
version!(floating { #[key] pub id: u32, pub count: u16, pub at: Option<At> } #[data] #[derive(Debug, Clone, PartialEq)] pub struct At { x: f64 });

#[test]
fn a_schema_change_that_would_misread_rows_is_refused_with_all_reasons() {
    let all = refusal::<misread::V>(&base().activate::<more::V>().unwrap());
    for reason in [
        "items.count is stored as `u16`, which `string` does not read",
        "items.level would read as 0 instead of 7",
        "items.new is required",
        "`#[table(items, version = 2, from = Old)]`",
    ] {
        assert!(all.contains(reason), "{all}");
    }
    refusal::<renamed::V>(&base()).assert_contains("loses count and gains amount");
    assert_eq!(
        base().activate::<same_name::V>().unwrap().schema()["changes"],
        json!([])
    );
    let nested = Test::<nested::V>::new().activate::<nested::V>().unwrap();
    let deeper = nested.activate::<deeper::V>().unwrap();
    refusal::<nested::V>(&deeper)
        .assert_starts_with("items.at[].y is stored, and the new type lacks it;");
    refusal::<required::V>(&nested)
        .assert_starts_with("items.at[].y is required, and stored rows lack it;");
    refusal::<floating::V>(&base()).assert_contains("use `Finite`");
}

macro_rules! converted {
    ($module:ident, $old:ty, $($mark:meta)?, $id:expr) => {
        version!($module (version = 2, from = Old) { #[key] pub id: u32, $(#[$mark])? pub count: String }
            #[data] pub struct Old { id: u32, count: $old }
            conversion!(|old| Self { id: old.id + $id, count: format!("{} pieces", old.count) });
        );
    };
}
converted!(converted, u16, index, 0);
converted!(wrong_old, u8, , 0);
converted!(moving, u16, , 1);
version!(without_from (version = 2) { #[key] pub id: u32, pub count: String });
version!(third (version = 3) { #[key] pub id: u32, pub count: String });

#[test]
fn a_conversion_function_migrates_rows_and_blocks_rollback() {
    let test = base()
        .activate::<indexed::V>()
        .unwrap()
        .activate::<converted::V>()
        .unwrap();
    let found = test.read(|db| {
        db.find(converted::Item::BY_COUNT, "5 pieces")
            .map(Iterator::count)
    });
    assert_eq!(found, Ok(2));
    refusal::<base::V>(&test).assert_contains("items is stored in version 2");
    assert_eq!(
        test.schema()["way_back"],
        json!(["the conversion of items to version 2 blocks a rollback at once"])
    );
    test.activate::<without_from::V>().unwrap();
    refusal::<without_from::V>(&base()).assert_contains("needs `from = Old`");
    refusal::<third::V>(&base()).assert_contains("only versions 1 and 2");
    refusal::<wrong_old::V>(&base()).assert_contains("in `from`, items.count is stored as `u16`");
    refusal::<moving::V>(&base()).assert_contains("changes `id`, which is part of the key");
}

version!(rekeyed { #[key] pub id: u32, #[key] pub count: u16 });
version!(retyped { #[key] pub id: String, pub count: u16 });

#[test]
fn changing_the_primary_key_of_a_table_is_refused() {
    for reason in [
        refusal::<rekeyed::V>(&base()),
        refusal::<retyped::V>(&base()),
    ] {
        reason.assert_contains("the key of items is (id)");
    }
}

struct Without;

#[service]
impl Without {}

struct Dropping;

#[service(drop(items))]
impl Dropping {}

struct Foreign;

#[service(name = "other")]
impl Foreign {}

#[test]
fn the_rows_of_a_removed_table_stay_until_it_is_dropped() {
    let count = |test: Test<indexed::V>| {
        test.read(|db| db.find(indexed::Item::BY_COUNT, ()).unwrap().count())
    };
    let without = base()
        .activate::<indexed::V>()
        .unwrap()
        .activate::<Without>()
        .unwrap();
    assert_eq!(count(without.activate().unwrap()), 3);
    let mut dropped = without.activate::<Dropping>().unwrap();
    assert_eq!(dropped.host().map().count(&Span::prefix([0x15]), 9), 0);
    assert_eq!(count(dropped.activate().unwrap()), 0);
    dropped.activate::<retyped::V>().unwrap();
    refusal::<Foreign>(&without).assert_contains("other reads no state of");
}
