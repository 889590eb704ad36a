use rkv_map::{Change, Changes};
use rkv_types::clock::Time;

use super::*;

const CATALOG: &str = r#"{"tables":{"stock":{"id":1,"indexes":{"until":2}}}}"#;

fn first() -> Value {
    let mut schema = handwritten();
    schema["tables"]["stock"]["indexes"] =
        json!({ "until": { "fields": ["until"], "timer": true } });
    let fields = &mut schema["types"]["Stock"]["properties"];
    fields["state"] = json!({ "oneOf": [{ "type": "string", "enum": ["open"] }] });
    fields["note"] = json!({ "type": "string" });
    schema["queries"]["count"]["arguments"] =
        json!({ "properties": { "shelf": {}, "limit": {} }, "required": ["shelf"] });
    schema
}

/// Renames the table, a field and a variant, adds a field and removes one.
fn second() -> Value {
    let mut schema = first();
    let mut table = schema["tables"]["stock"].take();
    (table["stored"], table["stored_fields"]) = (json!("stock"), json!({ "amount": "count" }));
    schema["tables"] = json!({ "goods": table });
    schema["types"]["Stock"]["properties"] = json!({
        "shelf": { "type": "integer" },
        "item": { "type": "string" },
        "amount": { "type": "integer", "default": 7 },
        "state": { "oneOf": [{ "type": "string", "enum": ["on_sale"], "x-aliases": ["open"] }] },
        "unit": { "type": "string", "default": "kg" },
    });
    schema
}

fn versions() -> Versions {
    let pairs = [
        (1, r#"[4,"nut"]"#, r#"{"shelf":4,"item":"nut"}"#),
        (2, r#"[900,4,"nut"]"#, ""),
    ];
    let [old, new] = [first(), second()].map(|schema| service(&schema, CATALOG, &pairs).pairs);
    Versions::new(old, new).unwrap()
}

/// A write of the key `(id, number)`.
fn written(id: u32, number: u32, old: Option<&str>, new: Option<&str>) -> Changes {
    let key = [rkv_tuple::numbered(id), rkv_tuple::numbered(number)].concat();
    let [old, new] = [old, new].map(|it| it.map(|it| it.as_bytes().into()));
    let mut changes = Changes::default();
    changes.add(&key, Change { old, new });
    changes
}

fn line(found: Option<Mismatch>) -> String {
    let line = found.map(|difference| {
        format!(
            "{}: {} instead of {}",
            difference.place, difference.new, difference.old
        )
    });
    line.unwrap_or_default()
}

#[test]
fn response_comparison_ignores_declared_schema_changes_and_reports_other_differences() {
    let (versions, old) = (versions(), r#"[{"count":1,"state":"open","note":"x"}]"#);
    for (new, expected) in [
        (r#"[{"amount":1.0,"state":"on_sale","unit":"kg"}]"#, ""),
        (
            r#"[{"amount":2,"state":"open"}]"#,
            "[0].count: 2 instead of 1",
        ),
        (
            r#"[{"amount":1}]"#,
            r#"[0].state: nothing instead of "open""#,
        ),
        (
            r#"[{"amount":1,"state":"open","secret":0}]"#,
            "[0].secret: 0 instead of nothing",
        ),
        (
            r#"[{"amount":1,"state":"open"},3]"#,
            "[1]: 3 instead of nothing",
        ),
    ] {
        let found = versions.compare_json(old.as_bytes(), new.as_bytes());
        assert_eq!(line(found), expected);
    }
    assert!(versions.is_same_event(b"stock/4", b"goods/4"));
    assert!(!versions.is_same_event(b"stock/4", b"goods/5"));
}

#[test]
fn a_row_difference_reports_the_table_key_field_and_both_values() {
    let (versions, before) = (versions(), Some(r#"{"count":5}"#));
    let old = written(1, 4, before, Some(r#"{"count":100,"note":"x"}"#));
    for (new, expected) in [
        (
            written(1, 4, before, Some(r#"{"count":100,"unit":"g"}"#)),
            "",
        ),
        (
            written(1, 4, before, Some(r#"{"count":1}"#)),
            "goods [4].amount: 1 instead of 100",
        ),
        (Changes::default(), "goods [4].amount: 5 instead of 100"),
        (
            written(1, 4, before, None),
            r#"goods [4]: no row instead of {"count":100,"note":"x"}"#,
        ),
    ] {
        let found = versions.compare_rows(&old, &new, true);
        assert_eq!(line(found.map(|it| it.0)), expected);
    }
}

#[test]
fn version_comparison_finds_due_timers_and_builds_test_queries_from_rows_and_commands() {
    let at = |steady_ms| Time {
        wall_ms: 0,
        steady_ms,
    };
    let (versions, fired) = (versions(), written(2, 900, Some(""), None));
    assert_eq!(versions.next_timers(at(800)).unwrap(), [100].into());
    assert!(versions.timers_run(&fired, at(899)).is_empty());
    assert_eq!(
        versions.timers_run(&fired, at(900)),
        [("goods.until".to_owned(), 1)].into()
    );

    let commands = [(
        Some("ann"),
        &br#"{"receive":{"shelf":9,"item":"bolt"}}"#[..],
    )];
    let queries = versions.made_up_queries(commands.into_iter()).unwrap();
    let query = |shelf| {
        (
            Some("ann"),
            format!(r#"{{"count":{{"shelf":{shelf}}}}}"#).into(),
        )
    };
    assert_eq!(queries, [query(4), query(9)]);
}

#[test]
fn comparing_rows_of_two_module_versions_skips_only_fields_changed_by_the_migration() {
    let (mut next, row) = (first(), |json| [(1, r#"[4,"nut"]"#, json)]);
    next["tables"]["stock"]["version"] = json!(2);
    let old = service(&first(), CATALOG, &row(r#"{"count":3,"note":"a"}"#));
    let new = service(&next, CATALOG, &row(r#"{"$v":2,"count":300,"note":"a"}"#));
    let versions = Versions::new(old.pairs, new.pairs).unwrap();
    let warning = r#"stock.count was not compared, because the conversion changes it: 3 becomes 300 in the row [4,"nut"]"#;
    assert!(versions.warnings().eq([warning]));
    let old = written(1, 4, None, Some(r#"{"count":1,"note":"b"}"#));
    for (new, expected) in [
        (r#"{"$v":2,"count":100,"note":"b"}"#, ""),
        (
            r#"{"$v":2,"count":100,"note":""}"#,
            r#"stock [4].note: "" instead of "b""#,
        ),
    ] {
        let found = versions.compare_rows(&old, &written(1, 4, None, Some(new)), true);
        assert_eq!(line(found.map(|it| it.0)), expected);
    }
}
