//! Dates, decimals, UUIDs, bytes and wide integers.

use std::collections::BTreeSet;

use rkv_tables::prelude::*;
use rkv_tables::{Bytes, Test, Uuid};

use crate::shorthands::*;
use crate::{refusal, version};

version!(narrow { #[key] pub id: i64 });
version!(wide (changes) { #[key] pub id: i128, #[index] pub at: Option<Timestamp>, #[index] pub data: Option<Bytes>, #[unique] pub uuid: Option<Uuid> });

#[test]
fn wide_integers_timestamps_and_bytes_work_as_primary_or_index_keys() {
    let test = narrow::V::with_rows([narrow::Item { id: -5 }]);
    let mut test = test.activate::<wide::V>().unwrap();
    let rows = [
        (i128::MAX, "2027-01-01T00:00:00+01:00", 0),
        (i128::MIN, "2026-12-31T23:30:00Z", 255),
    ];
    for (id, at, byte) in rows {
        let (at, data) = (at.parse().ok(), Some(Bytes(vec![byte])));
        let done = test.run(|tx| {
            let uuid = Some(tx.uuid());
            tx.put(&wide::Item { id, at, data, uuid })
        });
        done.unwrap();
    }
    assert_eq!(test.events()[0].0, format!("items/{}", i128::MAX));
    test.read(|db| {
        let ids =
            |rows: &mut dyn Iterator<Item = wide::Item>| rows.map(|row| row.id).collect::<Vec<_>>();
        assert_eq!(ids(&mut db.range(..)), [i128::MIN, -5, i128::MAX]);
        assert_eq!(
            ids(&mut db.find(wide::Item::BY_AT, ()).unwrap()),
            [i128::MAX, i128::MIN]
        );
        assert_eq!(
            ids(&mut db.find(wide::Item::BY_DATA, Bytes(vec![255])).unwrap()),
            [i128::MIN]
        );
    });
    refusal::<narrow::V>(&test).assert_contains("the key of items");
}

#[test]
fn uuids_differ_within_and_between_commands() {
    let mut test = Test::<narrow::V>::new();
    let some = |_| {
        test.run(|tx| Ok([(); 50].map(|()| tx.uuid().to_string())))
            .unwrap()
    };
    let all: BTreeSet<String> = (0..50).flat_map(some).collect();
    assert_eq!(all.len(), 2_500);
    assert!(
        all.iter()
            .all(|uuid| &uuid[14..15] == "4" && "89ab".contains(&uuid[19..20]))
    );
}

#[test]
fn generated_secrets_are_unique_and_url_safe() {
    let mut test = Test::<narrow::V>::new();
    let some = |_| test.run(|tx| Ok([tx.secret(), tx.secret()])).unwrap();
    let all: BTreeSet<String> = (0..50).flat_map(some).collect();
    assert_eq!(all.len(), 100);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    assert!(
        all.iter()
            .all(|secret| secret.len() == 43 && secret.bytes().all(is_plain))
    );
}

#[test]
fn adding_months_keeps_the_day_or_clamps_to_the_end_of_the_month() {
    let time: Timestamp = "2028-01-31T08:30:00Z".parse().unwrap();
    for (moved, expected) in [
        (time.add_months(1), "2028-02-29T08:30"),
        (time.add_months(13), "2029-02-28T08:30"),
        (time.add_months(-1), "2027-12-31T08:30"),
        (time.start_of_month(), "2028-01-01T00:00"),
        (time - Duration::from_secs(9 * 3_600), "2028-01-30T23:30"),
    ] {
        assert_eq!(moved.to_string(), format!("{expected}:00.000Z"));
    }
}

#[cfg(feature = "decimal")]
#[test]
fn decimals_are_exact_and_sort_by_value() {
    version!(priced { #[key] pub price: Decimal });
    let decimal = |text: &str| text.parse::<Decimal>().unwrap();
    assert_eq!(decimal("0.1") + decimal("0.2"), decimal("0.3"));
    let rounded = ["2.675", "-2.665", "7", "-0.001"].map(|text| decimal(text).round(2).to_string());
    assert_eq!(rounded, ["2.68", "-2.67", "7.00", "0.00"]);
    for wrong in [
        "1_0",
        "1e3",
        "0.00000000000000000000000000001",
        "99999999999999999999999999999",
    ] {
        assert!(wrong.parse::<Decimal>().is_err(), "{wrong}");
    }
    let test = priced::V::with_json(
        ["10", "9.50", "-1", "9.5"].map(|price| serde_json::json!({"price": price})),
    );
    let prices: Vec<String> = test.read(|db| {
        db.range::<priced::Item>(..)
            .map(|row| row.price.to_string())
            .collect()
    });
    assert_eq!(prices, ["-1", "9.5", "10"]);
}
