//! Listing rows by an index on a list, and by an index with nulls.

use super::*;

/// The ids of the selected rows, read one page for each row.
fn ids(nulls: bool, prefix: &str, filters: &[&str]) -> Result<Vec<u64>, String> {
    let tags = json!({ "type": "array", "items": { "type": "integer" }, "nullable": true });
    let schema = json!({ "tables": { "t": {
        "key": ["id"],
        "row": { "properties": { "id": { "type": "integer" }, "tags": tags } },
        "indexes": { "tags": { "fields": ["tags"], "nulls": nulls } },
    } } });
    let pairs = [
        (1, "[1]", r#"{"id":1,"tags":[8,7]}"#),
        (1, "[2]", r#"{"id":2,"tags":[8,6,8]}"#),
        (1, "[3]", r#"{"id":3,"tags":[]}"#),
        (1, "[4]", r#"{"id":4,"tags":null}"#),
        (2, "[6,2]", ""),
        (2, "[7,1]", ""),
        (2, "[8,1]", ""),
        (2, "[8,2]", ""),
        (2, "[null,3]", ""),
        (2, "[null,4]", ""),
    ];
    let catalog = r#"{"tables":{"t":{"id":1,"indexes":{"tags":2}}}}"#;
    let service = service(&schema, catalog, &pairs[..if nulls { 10 } else { 8 }]);
    let mut selection = Selection {
        index: Some("tags".to_owned()),
        prefix: prefix.to_owned(),
        filters: filters.iter().map(|filter| (*filter).to_owned()).collect(),
        ..Selection::default()
    };
    let counted = json!(
        service
            .page("t", &selection)
            .map_err(|error| error.to_string())?
    );
    selection.limit = Some(1);
    let mut ids = Vec::new();
    loop {
        let page = json!(service.page("t", &selection).unwrap());
        ids.extend(page["items"][0]["id"].as_u64());
        let Some(next) = page["next"].as_str() else {
            break;
        };
        selection.after = next.to_owned();
    }
    assert_eq!(counted["count"], ids.len());
    Ok(ids)
}

#[test]
fn an_index_on_a_list_field_returns_each_matching_row_only_once() {
    assert_eq!(ids(false, "", &[]).unwrap(), [2, 1]);
    assert_eq!(ids(false, "8", &[]).unwrap(), [1, 2]);
    assert_eq!(ids(false, "", &["tags=8"]).unwrap(), [1, 2]);
    assert_eq!(ids(false, "", &["tags=8", "tags!=7"]).unwrap(), [2]);
    assert_eq!(ids(false, "", &["tags=[8,7]"]).unwrap(), [1]);
    assert!(ids(false, "", &["tags=x"]).unwrap_err().contains("integer"));
}

#[test]
fn searching_an_index_for_null_requires_its_nulls_option() {
    assert_eq!(ids(true, "", &[]).unwrap(), [3, 4, 2, 1]);
    for (prefix, filters, expected) in [
        ("[null]", &[][..], &[3, 4][..]),
        ("", &["tags=null"], &[4]),
        ("", &["tags=[]"], &[3]),
    ] {
        assert_eq!(ids(true, prefix, filters).unwrap(), expected);
        assert!(ids(false, prefix, filters).unwrap_err().contains("`nulls`"));
    }
}
