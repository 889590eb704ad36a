//! Partial updates.

use rkv_tables::Test;
use rkv_tables::failure::{DUPLICATE, MALFORMED, NOT_FOUND};
use rkv_tables::prelude::*;
use serde_json::{Value, json};

use crate::shorthands::*;

#[table(lots)]
struct Lot {
    #[key]
    id: u32,
    #[unique]
    title: String,
    note: Option<String>,
    price: u32,
    owner: String,
}

#[data]
struct Editable {
    id: u32,
    title: String,
    note: Option<String>,
    #[serde(default)]
    price: u8,
}

struct Auction;

#[service(tables(Lot))]
impl Auction {
    pub fn edit(tx: &mut Tx, id: u32, changes: Partial<Editable>) -> Result<Lot> {
        tx.patch::<Lot>(id, &changes)
    }
}

fn lot(id: u32, title: &str) -> Value {
    json!({"id": id, "title": title, "note": "old", "price": 5, "owner": "ann"})
}

fn auction() -> Test<Auction> {
    let mut test = Test::<Auction>::new();
    test.put("lots", json!([lot(1, "vase"), lot(2, "lamp")]))
        .unwrap();
    test
}

#[test]
fn a_patch_keeps_omitted_fields_and_clears_fields_set_to_null() {
    let (mut test, mut expected) = (auction(), lot(1, "vase"));
    for (field, value) in [
        ("title", json!("urn")),
        ("price", json!(9)),
        ("note", json!(null)),
        ("id", json!(1)),
    ] {
        let edited = test.call("edit", json!({"id": 1, "changes": {field: value}}));
        expected[field] = value;
        assert_eq!(edited.unwrap(), expected);
        assert_eq!(json!(test.row::<Lot>(1)), expected);
    }
    assert_eq!(
        test.call("edit", json!({"id": 1, "changes": {}})).unwrap(),
        expected
    );
}

#[test]
fn an_invalid_patch_is_refused_and_leaves_the_row_unchanged() {
    let mut test = auction();
    for (id, changes, code, reason) in [
        (1, json!({"titel": "a"}), MALFORMED, "unknown field `titel`"),
        (
            1,
            json!({"owner": "bob"}),
            MALFORMED,
            "unknown field `owner`",
        ),
        (1, json!({"id": 3}), MALFORMED, "changes the key"),
        (1, json!({"title": null}), MALFORMED, "title"),
        (1, json!({"price": 256}), MALFORMED, "256"),
        (1, json!({"title": "lamp"}), DUPLICATE, "lamp"),
        (3, json!({}), NOT_FOUND, "lots"),
    ] {
        let edited = test.call("edit", json!({"id": id, "changes": changes}));
        edited.assert_refused_with(code, reason);
        assert_eq!(json!(test.row::<Lot>(1)), lot(1, "vase"));
    }
}

#[test]
fn a_patch_distinguishes_a_null_field_from_an_omitted_one() {
    let changes = Partial::<Editable>::parse(r#"{"note": null}"#).unwrap();
    assert!(changes.has("note") && !changes.has("title"));
}

#[test]
fn the_schema_of_a_patch_has_no_required_fields_or_defaults() {
    let schema = auction().schema();
    let changes = &schema["commands"]["edit"]["arguments"]["properties"]["changes"];
    assert_eq!(changes["properties"]["price"]["type"], "integer");
    assert_eq!(changes.get("required"), None);
    assert_eq!(changes["properties"]["price"].get("default"), None);
}
