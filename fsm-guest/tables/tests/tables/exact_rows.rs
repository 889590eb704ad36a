//! Rows of scalars are stored without being read back.

use rkv_tables::prelude::*;
use rkv_tables::{Bytes, Table, Uuid};

use crate::readable::Email;

#[table(scalars)]
#[derive(Debug, PartialEq)]
struct Scalars {
    #[key]
    id: i128,
    #[serde(rename = "wide", default)]
    count: u128,
    text: String,
    times: Vec<Timestamp>,
    due: Option<Steady>,
    bytes: Option<Bytes>,
    uuid: Uuid,
}

#[test]
fn a_row_of_scalars_skips_the_read_back_check_and_round_trips_exactly() {
    const { assert!(Scalars::IS_EXACT) };
    let times = ["0000-01-01T00:00:00Z", "9999-12-31T23:59:59.999Z"];
    for (id, count, bytes) in [(i128::MIN, u128::MAX, 0), (i128::MAX, 0, 256)] {
        let row = Scalars {
            id,
            count,
            text: "\0\"\\\u{7f}\u{2028}\u{10ffff}".to_owned(),
            times: times.map(|it| it.parse().unwrap()).into(),
            due: Some(Steady(count as u64)),
            bytes: Some(Bytes((0..=255).take(bytes).collect())),
            uuid: "ffffffff-0000-0000-0000-0123456789ab".parse().unwrap(),
        };
        let json = serde_json::to_vec(&row).unwrap();
        assert_eq!(serde_json::from_slice::<Scalars>(&json).unwrap(), row);
    }
}

#[test]
fn rows_with_nested_options_cfg_attr_or_shadowed_types_are_still_round_trip_checked() {
    #[table(items)]
    struct Nested {
        #[key]
        id: u8,
        value: Option<Option<u8>>,
    }
    #[table(items)]
    #[derive(PartialEq)]
    struct Hidden {
        #[key]
        id: u8,
        #[cfg_attr(test, serde(skip))]
        value: u8,
    }
    type String = Email;
    #[table(items)]
    struct Shadowed {
        #[key]
        id: String,
    }
    const { assert!(!Nested::IS_EXACT && !Hidden::IS_EXACT && !Shadowed::IS_EXACT) };
}
