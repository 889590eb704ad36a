//! Keys, indexes, ranges and transactions.

use std::ops::Bound::{Excluded, Unbounded};

use rkv_tables::Test;
use rkv_tables::failure::{DUPLICATE, MALFORMED, NOT_FOUND, TOO_LONG};
use rkv_tables::prelude::*;
use rkv_tables::rkv_fsm::stored::testing::TRAPPED;
use serde_json::json;

use crate::shorthands::*;
use crate::version;

#[data]
#[derive(Debug, Clone, Copy, PartialEq)]
#[serde(rename_all = "snake_case")]
enum Size {
    Small,
    Large,
}

#[data]
#[derive(Debug, Clone, PartialEq)]
struct Code(String);

#[table(parts, index(kind(size, weight)), changes)]
#[derive(Debug, Clone, PartialEq)]
struct Part {
    #[key]
    name: String,
    #[key]
    number: i64,
    size: Size,
    weight: u8,
    #[unique]
    code: Option<Code>,
}

#[table(unlisted)]
struct Unlisted {
    #[key]
    id: u8,
}

struct Shop;

#[service(tables(Part), events(noted = u8))]
impl Shop {}

fn part(name: &str, number: i64) -> Part {
    let size = if number < 0 { Size::Small } else { Size::Large };
    Part {
        name: name.to_owned(),
        number,
        size,
        weight: number.unsigned_abs() as u8,
        code: None,
    }
}

fn shop() -> Test<Shop> {
    let mut test = Test::<Shop>::new();
    let keys = [
        ("a", 256),
        ("a", -1),
        ("a", 2),
        ("a", i64::MIN),
        ("a\0", 3),
        ("ab", 4),
    ];
    for (name, number) in keys {
        test.run(|tx| tx.insert(&part(name, number))).unwrap();
    }
    test.events();
    test
}

fn numbers(parts: impl IntoIterator<Item = Part>) -> Vec<i64> {
    parts.into_iter().map(|part| part.number).collect()
}

#[test]
fn rows_are_found_by_a_prefix_and_a_range_in_either_direction() {
    shop().read(|db| {
        let of_a = || db.find(Part::BY_KEY, "a").unwrap();
        assert_eq!(numbers(of_a()), [i64::MIN, -1, 2, 256]);
        assert_eq!(numbers(of_a().range(-1..256).backwards()), [2, -1]);
        assert_eq!(
            numbers(of_a().range(..=256).range((Excluded(-1), Unbounded))),
            [2, 256]
        );
        assert_eq!(
            numbers(db.range::<Part>((Excluded("a".to_owned()), Unbounded))),
            [3, 4]
        );
        assert_eq!(db.range::<Part>(..).count(), 6);
        let large = db.find(Part::BY_KIND, Size::Large).unwrap();
        assert_eq!(numbers(large.range(1..)), [2, 3, 4]);
        assert_eq!(
            numbers(db.find(Part::BY_KIND, (Size::Small, 1)).unwrap()),
            [-1]
        );
        assert_eq!(db.find(Part::BY_CODE, ()).unwrap().count(), 0);
        assert_eq!(db.get(("ab", 4)), Some(part("ab", 4)));
        let missing = db.require::<Part>(("ab", 5)).unwrap_err();
        assert_eq!(
            (missing.code, &*missing.message),
            (NOT_FOUND, r#"parts has no row ["ab",5]"#)
        );
    });
}

#[test]
fn pages_have_each_row_once_and_a_cursor_cannot_leave_its_range() {
    shop().read(|db| {
        let of_a = || db.find(Part::BY_KEY, "a").unwrap();
        let first = of_a().page(None, 3).unwrap();
        let second = of_a().page(first.next.clone(), 3).unwrap();
        assert_eq!(
            (numbers(first.items), numbers(second.items)),
            (vec![i64::MIN, -1, 2], vec![256])
        );
        assert_eq!(second.next, None);
        assert_eq!(
            numbers(of_a().backwards().page(first.next, 9).unwrap().items),
            [-1, i64::MIN]
        );
        assert_eq!(of_a().page(None, 4).unwrap().next, None);
        let of_ab = || db.find(Part::BY_KEY, "ab").unwrap();
        let genuine = of_a().page(None, 1).unwrap().next;
        let refused = db.find(Part::BY_KIND, ()).unwrap().page(genuine.clone(), 9);
        assert_eq!(refused.unwrap_err().code, MALFORMED);
        let tag = &String::from(genuine.unwrap())[..8];
        for forged in ["", "00", "026100", "ffff"] {
            let cursor = || Some(serde_json::from_value(json!(format!("{tag}{forged}"))).unwrap());
            let pages = [
                of_ab().page(cursor(), 9),
                of_ab().backwards().page(cursor(), 9),
            ];
            assert_eq!(
                numbers(pages.into_iter().flat_map(|page| page.unwrap().items)),
                [4]
            );
        }
    });
    for wrong in ["0", "zz", "é", "+1"] {
        assert!(serde_json::from_value::<Cursor>(json!(wrong)).is_err());
    }
}

#[test]
fn a_refused_write_changes_nothing_even_if_the_command_goes_on() {
    let coded = |name, code: &str| Part {
        code: Some(Code(code.to_owned())),
        ..part(name, 9)
    };
    let refusals = shop().run(|tx| {
        tx.insert(&coded("x", "1"))?;
        tx.put(&coded("x", "1"))?;
        tx.put(&coded("y", "1\0"))?;
        let long = "l".repeat(4_096);
        let refused = [
            tx.insert(&part("a", 2)),
            tx.put(&coded("z", "1")),
            tx.put(&part(&long, 1)),
            tx.put(&coded("z", &long)),
        ];
        assert_eq!(tx.range::<Part>(..).count(), 8);
        tx.delete(&coded("x", "another"))?;
        tx.put(&coded("z", "1"))?;
        Ok(refused.map(|it| it.unwrap_err().code))
    });
    assert_eq!(refusals, Ok([DUPLICATE, DUPLICATE, TOO_LONG, TOO_LONG]));
}

#[test]
fn an_error_or_a_panic_undoes_rows_events_and_ids() {
    let mut test = shop();
    for panics in [false, true] {
        let failed = test.run(|tx| {
            tx.put(&part("new", tx.now().0 as i64))?;
            tx.emit(Shop::NOTED, "x", &1);
            tx.next_id();
            assert!(!panics);
            refuse::<()>(10, "no")
        });
        assert_eq!(failed.unwrap_err().code, if panics { TRAPPED } else { 10 });
    }
    assert_eq!(test.read(|db| db.range::<Part>(..).count()), 6);
    assert_eq!(test.events(), []);
    assert_eq!(test.run(|tx| Ok([tx.next_id(), tx.next_id()])), Ok([1, 2]));
    let unlisted = test.run(|tx| tx.put(&Unlisted { id: 1 })).unwrap_err();
    unlisted
        .message
        .assert_contains("Unlisted` to `#[service(tables(..))]`");
}

#[test]
fn row_writes_and_deletes_emit_events_in_order() {
    let mut test = shop();
    let done = test.run(|tx| {
        tx.put(&part("a", 2))?;
        tx.emit(Shop::NOTED, 7, &1);
        tx.delete(&part("a", -1))?;
        tx.delete(&part("none", 0))
    });
    done.unwrap();
    let row = json!({ "name": "a", "number": 2, "size": "large", "weight": 2, "code": null });
    let expected = [
        ("parts/a/2", json!({ "key": ["a", 2], "row": row })),
        ("noted/7", json!(1)),
        ("parts/a/-1", json!({ "key": ["a", -1], "row": null })),
    ];
    assert_eq!(
        test.events(),
        expected.map(|(key, data)| (key.to_owned(), data))
    );
}

#[test]
fn a_failed_nested_transaction_rolls_back_only_its_own_writes() {
    let mut test = shop();
    let done = test.run(|tx| {
        tx.attempt(|tx| tx.put(&part("kept", 1)))?;
        let outer = tx.attempt(|tx| {
            tx.attempt(|tx| tx.delete(&part("kept", 1)))?;
            assert!(
                tx.attempt(|tx| tx.put(&part("x", 1)).and(refuse::<()>(10, "inner")))
                    .is_err()
            );
            assert_eq!(tx.range::<Part>(..).count(), 6);
            tx.next_id();
            refuse::<()>(11, "outer")
        });
        Ok((
            outer.unwrap_err().code,
            tx.range::<Part>(..).count(),
            tx.next_id(),
        ))
    });
    assert_eq!(done, Ok((11, 7, 1)));
    assert_eq!(test.events().len(), 1);
}

version!(numbered (unique(seat(hall, row))) { #[key] pub id: u64, pub hall: u8, pub row: Option<u8> });

#[test]
fn id_counters_can_be_set_and_a_table_counter_skips_past_existing_ids() {
    use numbered::Item;
    let with_id = |id| Item {
        id,
        ..Item::default()
    };
    let done = Test::<numbered::V>::new().run(|tx| {
        [1, 40]
            .into_iter()
            .try_for_each(|id| tx.insert(&with_id(id)))?;
        let stuck = with_id(tx.next_id());
        tx.insert(&stuck).assert_refused("`rkv machine counter`");
        let first = tx.next_id_of::<Item>();
        tx.delete(&with_id(40))?;
        let second = tx.next_id_of::<Item>();
        tx.set_last_id_of::<Item>(99);
        tx.set_last_id(7);
        Ok([first, second, tx.next_id_of::<Item>(), tx.next_id()])
    });
    assert_eq!(done, Ok([41, 42, 100, 8]));
}

#[test]
fn a_composite_index_includes_rows_whose_second_field_is_null() {
    use numbered::Item;
    let mut test = Test::<numbered::V>::new();
    let rows = [(1, None), (2, None), (3, Some(0)), (4, Some(5))];
    let put = |tx: &mut Tx, (id, row)| tx.put(&Item { id, hall: 1, row });
    test.run(|tx| rows.into_iter().try_for_each(|row| put(tx, row)))
        .unwrap();
    assert_eq!(
        test.run(|tx| put(tx, (5, Some(5)))).unwrap_err().code,
        DUPLICATE
    );
    test.read(|db| {
        let of_hall = || db.find(Item::BY_SEAT, 1).unwrap();
        assert_eq!(of_hall().map(|it| it.id).collect::<Vec<_>>(), [1, 2, 3, 4]);
        assert_eq!(
            of_hall().range(..5).map(|it| it.id).collect::<Vec<_>>(),
            [3]
        );
    });
}
