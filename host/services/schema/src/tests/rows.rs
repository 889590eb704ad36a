//! Listing, filtering and exporting rows.

use super::*;

const PAIRS: [(u32, &str, &str); 11] = [
    (0, r#"["id"]"#, "9"),
    (
        1,
        r#"[-1,"anna"]"#,
        r#"{"shelf":-1,"item":"anna","old_note":"x"}"#,
    ),
    (
        1,
        r#"[2,"a"]"#,
        r#"{"shelf":2,"item":"a","count":1,"price":"10"}"#,
    ),
    (1, r#"[2,"a\u0000b"]"#, "broken"),
    (
        1,
        r#"[18446744073709551615,"ann"]"#,
        r#"{"shelf":18446744073709551615,"item":"ann","price":"9.50"}"#,
    ),
    (2, "[1]", "{\"id\":[\n1]}"),
    (3, r#"["a",2,"a"]"#, ""),
    (3, r#"["a\u0000b",2,"a\u0000b"]"#, ""),
    (3, r#"["ann",18446744073709551615,"ann"]"#, ""),
    (3, r#"["anna",-1,"anna"]"#, ""),
    (9, "[1]", "{}"),
];

fn stock() -> Service<View> {
    let mut schema = handwritten();
    schema["tables"]["stock"]["indexes"] = json!({ "item": { "fields": ["item"] } });
    schema["tables"]["stock"]["stored_fields"] = json!({ "note": "old_note" });
    let fields = &mut schema["types"]["Stock"]["properties"];
    fields["note"] = json!({ "type": "string", "nullable": true });
    fields["price"] = json!({ "type": "string", "format": "decimal", "nullable": true });
    service(&schema, CATALOG, &PAIRS)
}

/// The items of the matching rows, read one page for each row.
fn items(index: Option<&str>, prefix: &str, filters: &[&str]) -> Result<Vec<String>, String> {
    let mut selection = Selection {
        index: index.map(Into::into),
        prefix: prefix.to_owned(),
        filters: filters.iter().map(|filter| (*filter).to_owned()).collect(),
        ..Selection::default()
    };
    let (service, mut items) = (stock(), Vec::new());
    let count = json!(
        service
            .page("stock", &selection)
            .map_err(|error| error.to_string())?
    )["count"]
        .clone();
    selection.limit = Some(1);
    loop {
        let page = json!(service.page("stock", &selection).unwrap());
        items.extend(page["items"][0]["item"].as_str().map(str::to_owned));
        let Some(next) = page["next"].as_str() else {
            break;
        };
        selection.after = next.to_owned();
    }
    assert_eq!(count, items.len());
    Ok(items)
}

#[test]
fn rows_are_selected_by_prefix_index_and_filters() {
    for (index, prefix, filters, expected) in [
        (None, "", &[][..], "anna a a\0b ann"),
        (None, r#"[2,"a"]"#, &[], "a"),
        (None, "-1", &[], "anna"),
        (Some("item"), "", &[], "a a\0b ann anna"),
        (Some("item"), "ann", &[], "ann"),
        (Some("item"), "", &["item^=an", "shelf > 2"], "ann"),
        (None, "", &["shelf=2", "item=\"a\""], "a"),
        (None, "", &["shelf=2", "shelf=-1"], ""),
        (None, "", &["count=7"], "anna ann"),
        (None, "", &["price<10"], "ann"),
        (None, "", &["price!=10.00"], "anna a\0b ann"),
        (None, "", &["note!=null"], "anna"),
    ] {
        assert_eq!(
            items(index, prefix, filters).unwrap().join(" "),
            expected,
            "{prefix} {filters:?}"
        );
    }
}

#[test]
fn an_invalid_prefix_index_or_filter_gives_an_explanatory_error() {
    for wrong in [r#"["a"]"#, "a", "[1,2]", r#"[1,"a",2]"#, "[1.5]", "[1"] {
        assert!(
            items(None, wrong, &[])
                .unwrap_err()
                .contains("[shelf: integer, item: string]"),
            "{wrong}"
        );
    }
    for (index, filter, reason) in [
        (Some("items"), "shelf=1", "Its indexes: item"),
        (
            None,
            "shelve=1",
            "has the fields shelf, item, count, note, price",
        ),
        (None, "shelf", "expected a field, one of"),
        (None, "item==a", "expected a field, one of"),
        (None, "shelf=one", "the type integer"),
    ] {
        assert!(
            items(index, "", &[filter]).unwrap_err().contains(reason),
            "{filter}"
        );
    }
    assert_eq!(
        stock().key("stock", r#"[256,"a"]"#).unwrap(),
        b"\x16\x01\x00\x02a\0"
    );
    assert!(
        stock()
            .key("stock", "256")
            .unwrap_err()
            .to_string()
            .contains("too few")
    );
}

#[test]
fn an_export_contains_every_row_with_exact_numbers_and_default_values() {
    let mut out = Vec::new();
    stock().export(None, &mut out).unwrap();
    let text = String::from_utf8(out).unwrap();
    let expected = [
        r#"{"table":"stock","row":{"count":7,"item":"anna","note":"x","price":null,"shelf":-1}}"#,
        r#"{"table":"stock","row":{"count":1,"item":"a","note":null,"price":"10","shelf":2}}"#,
        r#"{"table":"stock","row":{"$damaged":"broken","item":"a\u0000b","shelf":2}}"#,
        r#"{"table":"stock","row":{"count":7,"item":"ann","note":null,"price":"9.50","shelf":18446744073709551615}}"#,
        r#"{"table":"old","row":{"$v":1,"id":[ 1]}}"#,
        r#"{"counter":null,"last":9}"#,
        r#"{"end":true}"#,
    ];
    assert!(text.starts_with(r#"{"rkv_export":1,"#) && text.contains(r#""hidden":["old"]"#));
    assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), expected);
}

#[test]
fn exporting_one_table_includes_the_services_id_counter_but_no_other_table() {
    let mut out = Vec::new();
    stock().export(Some("stock"), &mut out).unwrap();
    let text = String::from_utf8(out).unwrap();
    assert!(text.contains(r#"{"counter":null,"last":9}"#) && !text.contains(r#""old""#));
}

#[test]
fn a_filter_finds_a_variant_that_is_stored_under_its_former_name() {
    let mut schema = handwritten();
    schema["types"]["Stock"]["properties"]["state"] =
        json!({ "oneOf": [{ "type": "string", "enum": ["Active"], "x-aliases": ["On"] }] });
    let selection = Selection {
        filters: vec!["state=Active".to_owned()],
        limit: Some(1),
        ..Selection::default()
    };
    let service = service(&schema, CATALOG, &[(1, r#"[1,"a"]"#, r#"{"state":"On"}"#)]);
    let page = json!(service.page("stock", &selection).unwrap());
    assert_eq!(page["items"][0]["state"], "Active");
}
