//! The pairs as format 6 stores them. These pairs are also the test vectors of `docs/reference/services.md`.

use rkv_tables::Test;
use rkv_tables::rkv_fsm::stored::Span;

use crate::shorthands::*;
use crate::{tamper, version};

version!(stock { #[key] pub shelf: i64, #[key] pub item: String, #[index] pub sold: bool, #[serde(default)] pub count: u64 });

const PAIRS: [(&[u8], &str); 4] = [
    (
        b"\x15\x01\x13\xfe\x02a\0\xffb\0",
        r#"{"shelf":-1,"item":"a\u0000b","sold":true,"count":0}"#,
    ),
    (
        b"\x15\x01\x16\x01\x00\x02bolt\0",
        r#"{"shelf":256,"item":"bolt","sold":false,"count":5}"#,
    ),
    (b"\x15\x02\x26\x16\x01\x00\x02bolt\0", ""),
    (b"\x15\x02\x27\x13\xfe\x02a\0\xffb\0", ""),
];

const CATALOG: &str = r#"{"tables":{"items":{"id":1,"indexes":{"sold":2}}},"last_id":2}"#;
const SHAPES: &str = include_str!("shapes.json");

fn rows() -> [stock::Item; 2] {
    let row = |shelf, item: &str, sold, count| stock::Item {
        shelf,
        item: item.to_owned(),
        sold,
        count,
    };
    [row(-1, "a\0b", true, 0), row(256, "bolt", false, 5)]
}

#[test]
fn rows_and_index_entries_are_stored_in_the_published_byte_format() {
    let mut test = stock::V::with_rows(rows());
    let map = test.host().map();
    let pairs: Vec<_> = map.scan(Span::prefix([0x15])).collect();
    assert_eq!(
        pairs,
        PAIRS.map(|(key, value)| (key.to_vec(), value.into()))
    );
    let own = |key: &[u8]| String::from_utf8(map.get(key).unwrap()).unwrap();
    assert_eq!(own(b"\x14\x02catalog\0"), CATALOG);
    // Modules of format 6 ignore the fields that have been added since.
    let added = r#","type_names":{"count":"u64","item":"String","shelf":"i64","sold":"bool"}"#;
    let shapes = own(b"\x14\x02shapes\0").replace(added, "");
    assert_eq!(shapes.replace(r#""name":"items","#, ""), SHAPES.trim());
}

#[test]
fn data_stored_in_format_6_is_readable_without_a_migration() {
    let mut test = Test::<stock::V>::new();
    let own: [(&[u8], &str); 2] = [
        (b"\x14\x02catalog\0", CATALOG),
        (b"\x14\x02shapes\0", SHAPES),
    ];
    for (key, value) in PAIRS.into_iter().chain(own) {
        tamper(&mut test, key, Some(value));
    }
    let test = test.activate::<stock::V>().unwrap();
    assert_eq!(test.schema()["changes"], serde_json::json!([]));
    assert_eq!(
        test.read(|db| db.range(..).collect::<Vec<stock::Item>>()),
        rows()
    );
}
