//! Filters, and indexes on nulls and lists. `Test` also compares the indexes with the rows after each command.

use rkv_tables::failure::{BUILDING, DUPLICATE, MALFORMED};
use rkv_tables::prelude::*;
use rkv_tables::{Index, Prefix, Service, Table, Test};
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::version;

version!(bare { #[key] pub id: u32, pub owner: Option<u32>, pub tags: Vec<String> });
version!(plain { #[key] pub id: u32, #[index] pub owner: Option<u32>, #[index] pub tags: Vec<String> });
version!(nulls { #[key] pub id: u32, #[index(nulls)] pub owner: Option<u32>, #[index(nulls)] pub tags: Vec<String> });
version!(composite (index(both(owner, tags)), nulls(both)) { #[key] pub id: u32, pub owner: Option<u32>, pub tags: Vec<String> });
version!(unique { #[key] pub id: u32, #[unique(nulls)] pub tags: Option<Vec<String>> });

fn put(test: &mut Test<impl Service>, rows: Value) -> Result<()> {
    test.put("items", rows)?;
    test.run(|_| Ok(()))
}

fn filled<S: Service>() -> Test<S> {
    let mut test = Test::<S>::new();
    let rows = json!([
        {"id": 1, "owner": 7, "tags": ["b", "a", "b"]},
        {"id": 2, "owner": null, "tags": ["b"]},
        {"id": 3, "owner": 7, "tags": []},
    ]);
    put(&mut test, rows).unwrap();
    test
}

fn ids<T: Table, Key, Rest>(
    test: &Test<impl Service>,
    index: Index<T, Key>,
    prefix: impl Prefix<Key, Rest>,
) -> Result<Vec<u64>> {
    let id = |row: T| json!(row)["id"].as_u64().unwrap();
    test.read(|db| Ok(db.find(index, prefix)?.map(id).collect()))
}

#[test]
fn filtered_pages_are_full_and_have_no_gaps() {
    let test = bare::V::with_json((0..30).map(|id| json!({"id": id, "tags": []})));
    let keep = |row: &bare::Item| row.id % 7 < 2 && row.id < 25;
    for (limit, is_backwards) in [(1, false), (3, false), (3, true), (4, true), (50, false)] {
        let (mut expected, mut found, mut after) =
            (vec![0, 1, 7, 8, 14, 15, 21, 22], Vec::new(), None);
        for _ in 0..10 {
            let page = test.read(|db| {
                let rows = db.range::<bare::Item>(..);
                let rows = if is_backwards { rows.backwards() } else { rows };
                rows.filter(keep).page(after.take(), limit).unwrap()
            });
            assert_eq!(page.items.len(), limit.min(expected.len() - found.len()));
            found.extend(page.items.iter().map(|item| item.id));
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        if is_backwards {
            expected.reverse();
        }
        assert_eq!((found, after.is_none()), (expected, true));
    }
    assert_eq!(
        test.read(|db| db.range::<bare::Item>(..).filter(keep).count()),
        8
    );
}

#[test]
fn an_index_on_a_list_has_one_entry_for_each_distinct_item() {
    let mut test = filled::<plain::V>();
    assert_eq!(ids(&test, plain::Item::BY_TAGS, "b"), Ok(vec![1, 2]));
    assert_eq!(ids(&test, plain::Item::BY_TAGS, ()), Ok(vec![1, 1, 2]));
    put(&mut test, json!([{"id": 1, "tags": ["c", "b"]}])).unwrap();
    assert_eq!(ids(&test, plain::Item::BY_TAGS, ()), Ok(vec![1, 2, 1]));
    test.delete("items", "1501").unwrap();
    assert_eq!(ids(&test, plain::Item::BY_TAGS, ()), Ok(vec![2]));
}

#[test]
fn indexing_of_nulls_can_be_turned_on_and_off_between_versions() {
    let lacks_nulls = |test: &Test<plain::V>| {
        ids(test, plain::Item::BY_OWNER, None).assert_refused_with(MALFORMED, "`#[index(nulls)]`");
        assert_eq!(ids(test, plain::Item::BY_OWNER, ()), Ok(vec![1, 3]));
    };
    let test = filled::<plain::V>();
    lacks_nulls(&test);
    let test = test.activate::<nulls::V>().unwrap();
    assert_eq!(
        test.schema()["tables"]["items"]["indexes"]["owner"]["nulls"],
        true
    );
    assert_eq!(ids(&test, nulls::Item::BY_OWNER, None), Ok(vec![2]));
    assert_eq!(
        ids(&test, nulls::Item::BY_OWNER, Some(7_u32)),
        Ok(vec![1, 3])
    );
    assert_eq!(ids(&test, nulls::Item::BY_OWNER, ()), Ok(vec![2, 1, 3]));
    assert_eq!(ids(&test, nulls::Item::BY_TAGS, None), Ok(vec![3]));
    lacks_nulls(&test.activate().unwrap());
}

#[test]
fn a_composite_index_finds_rows_by_null_values_and_list_items() {
    let test = filled::<bare::V>().activate::<composite::V>().unwrap();
    let index = || composite::Item::BY_BOTH;
    assert_eq!(ids(&test, index(), ()), Ok(vec![2, 3, 1, 1]));
    assert_eq!(ids(&test, index(), (7_u32, "b")), Ok(vec![1]));
    assert_eq!(ids(&test, index(), (None, "b")), Ok(vec![2]));
    assert_eq!(ids(&test, index(), (7_u32, None)), Ok(vec![3]));
}

#[test]
fn a_unique_list_index_refuses_an_item_of_another_row_but_allows_many_nulls() {
    let mut test = Test::<unique::V>::new();
    let rows = json!([{"id": 1, "tags": ["a", "b", "a"]}, {"id": 2, "tags": []}, {"id": 3}]);
    let checked = test.check_put("items", rows.clone());
    assert_eq!(
        checked["claims"],
        json!([
            ["key [1]", "tags [\"a\"]", "tags [\"b\"]"],
            ["key [2]"],
            ["key [3]"]
        ])
    );
    put(&mut test, rows).unwrap();
    assert_eq!(ids(&test, unique::Item::BY_TAGS, None), Ok(vec![2, 3]));
    let taken = json!([{"id": 2, "tags": ["0", "b"]}]);
    let checked = test.check_put("items", taken.clone());
    checked["error"].assert_contains("cannot have it");
    assert_eq!(put(&mut test, taken.clone()).unwrap_err().code, DUPLICATE);
    put(&mut test, json!([{"id": 1, "tags": ["a"]}])).unwrap();
    put(&mut test, taken).unwrap();
    assert_eq!(ids(&test, unique::Item::BY_TAGS, ()), Ok(vec![3, 2, 1, 2]));
}

#[test]
fn a_job_builds_list_and_null_indexes_correctly_while_rows_change() {
    let row = |id| bare::Item {
        id,
        owner: None,
        tags: vec!["a".to_owned(), "b".to_owned()],
    };
    let test = bare::V::with_rows((0..10_001).map(row));
    let mut test = test.activate::<nulls::V>().unwrap();
    test.advance(Duration::from_millis(100));
    assert_eq!(
        ids(&test, nulls::Item::BY_TAGS, "a").unwrap_err().code,
        BUILDING
    );
    let rows = [0, 10_000].map(|id| json!({"id": id, "owner": 7, "tags": ["b", "c"]}));
    put(&mut test, json!(rows)).unwrap();
    test.advance(Duration::from_secs(10));
    let counts = ["a", "b", "c"].map(|tag| ids(&test, nulls::Item::BY_TAGS, tag).unwrap().len());
    assert_eq!(counts, [9_999, 10_001, 2]);
    assert_eq!(
        ids(&test, nulls::Item::BY_OWNER, None).unwrap().len(),
        9_999
    );
}
