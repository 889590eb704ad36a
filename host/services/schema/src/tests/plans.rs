//! The plan of an activation.

use rkv_api::services::Effect;
use rkv_types::clock::Time;

use super::*;

const ROWS: [(u32, &str, &str); 3] = [
    (1, "[1]", r#"{"id":1,"note":"a","until":5}"#),
    (1, "[2]", r#"{"id":2,"note":null,"until":500}"#),
    (1, "[3]", r#"{"id":3,"note":"c","until":null}"#),
];

/// A version of the table `t`. It has `fields`, and the rows may have the others too.
fn version(fields: &[&str], has_timer: bool) -> (Value, Value) {
    let properties: Value = fields.iter().map(|field| (*field, json!({}))).collect();
    let mut table = json!({ "key": ["id"], "row": { "properties": properties } });
    if has_timer {
        table["indexes"] = json!({ "until": { "fields": ["until"], "timer": true } });
    }
    let kept: Vec<_> = ["note", "until"]
        .into_iter()
        .filter(|name| !fields.contains(name))
        .collect();
    (
        json!({ "tables": { "t": table } }),
        json!({ "tables": { "t": { "id": 1, "kept": kept } } }),
    )
}

#[test]
fn stored_fields_missing_from_the_active_schema_are_listed_as_hidden() {
    for (fields, expected) in [
        (["id", "note", "until"].as_slice(), json!({})),
        (&["id", "note"], json!({ "t": ["until"] })),
    ] {
        let (schema, catalog) = version(fields, false);
        let catalog = Catalog::parse(Some(catalog.to_string().as_bytes())).unwrap();
        assert_eq!(
            json!(catalog.hidden_fields(&parsed(&schema).unwrap())),
            expected
        );
    }
}

/// The effects, with `!` before those that need confirmation.
fn effects(before: &(Value, Value), after: &(Value, Value)) -> Vec<String> {
    let [before, after] =
        [before, after].map(|(schema, catalog)| service(schema, &catalog.to_string(), &ROWS));
    let now = Time {
        wall_ms: 0,
        steady_ms: 100,
    };
    let plan = ActivationPlan::between(Some(&before), &after, now).unwrap();
    let line = |effect: &Effect| {
        let mark = if effect.needs_confirmation { "!" } else { "" };
        format!("{mark}{}", effect.text)
    };
    plan.outlook.effects.iter().map(line).collect()
}

#[test]
fn a_plan_lists_every_change_to_stored_data_with_its_row_count() {
    let (all, few) = (
        version(&["id", "note", "until"], true),
        version(&["id", "until"], false),
    );
    let (unused, dropped) = ((json!({}), all.1.clone()), (json!({}), json!({})));
    let mut converted = version(&["id", "until"], true);
    converted.0["tables"]["t"]["version"] = 2.into();
    let of_earlier_release = converted.clone();
    converted.0["lost_fields"] = json!({ "t": ["note"] });
    let mut converting = converted.clone();
    converting.1["jobs"] = json!([{ "kind": "convert", "table": "t" }]);
    converting.0["lost_fields"]["t"] = json!([]);
    let mut moving = converting.clone();
    moving.1["tables"]["t"]["indexes"] = json!({ "until": 2 });
    let (stopped, overdue) = (
        "the timer t.until is set, and will not run any more (2 rows)",
        "!the timer t.until is overdue, and will run at once (1 row)",
    );
    for (before, after, expected) in [
        (&all, &all, &[][..]),
        (
            &all,
            &few,
            &[
                "hides the field t.note, and keeps its values (2 rows)",
                stopped,
            ],
        ),
        (
            &few,
            &all,
            &[
                "the field t.note comes back with its old values (2 rows)",
                overdue,
            ],
        ),
        (
            &all,
            &unused,
            &["hides the table t, and keeps its rows (3 rows)", stopped],
        ),
        (
            &unused,
            &all,
            &["the table t comes back with its old rows (3 rows)", overdue],
        ),
        (
            &few,
            &converting,
            &[
                "converts t to version 2 (3 rows)",
                "!the timer t.until runs at once for each row that its conversion makes overdue (3 rows)",
            ],
        ),
        (
            &all,
            &converting,
            &[
                "converts t to version 2 (3 rows)",
                "the timer t.until runs at once for each row that its conversion makes overdue (3 rows)",
            ],
        ),
        (
            &all,
            &moving,
            &[
                "converts t to version 2 (3 rows)",
                "builds the index t.until (3 rows)",
                "!the timer t.until runs at once for each row that its conversion makes overdue (3 rows)",
            ],
        ),
        (&unused, &dropped, &["!deletes the table t (3 rows)"]),
        (
            &all,
            &converted,
            &[
                "converts t to version 2 (3 rows)",
                "!the conversion deletes the values of t.note (2 rows)",
            ],
        ),
        (
            &all,
            &of_earlier_release,
            &[
                "converts t to version 2 (3 rows)",
                "!the conversion may delete the values of t.note (2 rows)",
            ],
        ),
    ] {
        assert_eq!(effects(before, after), expected);
    }
}

#[test]
fn a_data_loss_notice_in_the_new_schema_makes_the_upgrade_plan_require_confirmation() {
    let before = version(&["id", "note", "until"], false);
    let mut after = before.clone();
    after.0["questions"] = json!(["`note` would be lost"]);
    assert_eq!(effects(&before, &after), ["!`note` would be lost"]);
    let catalog = Catalog::parse(Some(br#"{"jobs":[{"kind":"build","table":"t"}]}"#)).unwrap();
    assert_eq!(json!(catalog.jobs)[0]["kind"], "check");
}

#[test]
fn re_adding_a_table_that_the_last_activation_deleted_gives_a_warning() {
    let before = service(&json!({ "changes": ["the table t is deleted"] }), "{}", &[]);
    let (schema, catalog) = version(&["id"], false);
    let after = service(&schema, &catalog.to_string(), &[]);
    let plan = ActivationPlan::between(Some(&before), &after, Time::default()).unwrap();
    let warnings = plan.outlook.warnings.concat();
    assert!(warnings.contains("`rollback --previous`"), "{plan:?}");
}

#[test]
fn a_nested_type_change_is_reported_only_if_the_table_has_rows() {
    let outlook = |state: Value, rows: &[(u32, &str, &str)]| {
        let [before, after] = [json!({ "enum": ["paid"] }), state].map(|state| {
            let (mut schema, catalog) = version(&["id", "note", "until"], false);
            schema["tables"]["t"]["row"]["properties"]["note"] =
                json!({ "$ref": "#/components/schemas/State" });
            schema["types"] = json!({ "State": state });
            schema["way_back"] = json!(["a line"]);
            service(&schema, &catalog.to_string(), rows)
        });
        json!(
            ActivationPlan::between(Some(&before), &after, Time::default())
                .unwrap()
                .outlook
        )
    };
    let wider = json!({ "enum": ["paid", "refunded"] });
    let documented = json!({ "enum": ["paid"], "description": "Of an order." });
    assert_eq!(outlook(documented, &ROWS)["types_changed"], false);
    assert_eq!(outlook(wider.clone(), &[])["types_changed"], false);
    let changed = outlook(wider, &ROWS);
    assert_eq!(changed["types_changed"], true);
    assert_eq!(changed["way_back"], json!(["a line"]));
}
