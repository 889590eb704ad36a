mod cursors;
mod indexes;
mod plans;
mod rows;
mod schedules;
mod setbacks;
mod versions;

use rkv_map::{Map, View};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::*;

/// A schema as a module in another language would write it.
fn handwritten() -> Value {
    json!({
        "tables": { "stock": { "key": ["shelf", "item"], "row": { "$ref": "#/components/schemas/Stock" } } },
        "commands": { "receive": { "doc": "Adds.\nMore.", "arguments": { "type": "object" }, "result": { "enum": [null] } } },
        "queries": { "count": { "result": { "type": "integer" } } },
        "types": { "Stock": { "properties": {
            "shelf": { "type": "integer" },
            "item": { "type": "string" },
            "count": { "type": "integer", "default": 7 },
        } } },
    })
}

fn parsed(schema: &Value) -> Result<Schema, Broken> {
    Schema::parse(Some(schema.to_string().as_bytes()))
}

const CATALOG: &str = r#"{"tables":{"stock":{"id":1,"indexes":{"item":3}},"old":{"id":2}}}"#;

/// A service whose pairs are given as the id of a table or index, a tuple in JSON, and a value.
fn service(schema: &Value, catalog: &str, pairs: &[(u32, &str, &str)]) -> Service<View> {
    let mut map = Map::default();
    map.set(SCHEMA_KEY, Some(schema.to_string().as_bytes()))
        .unwrap();
    map.set(CATALOG_KEY, Some(catalog.as_bytes())).unwrap();
    for (id, tuple, value) in pairs {
        let mut key = rkv_tuple::numbered(*id);
        for part in serde_json::from_str::<Vec<&RawValue>>(tuple).unwrap() {
            let kinds = [rkv_tuple::Kind::Integer, rkv_tuple::Kind::Text];
            kinds
                .iter()
                .find_map(|kind| kind.parse_json(part.get()))
                .unwrap()
                .pack(&mut key);
        }
        map.set(&key, Some(value.as_bytes())).unwrap();
    }
    Service::open(map.view()).unwrap()
}

#[test]
fn each_command_and_query_becomes_an_openapi_operation() {
    let document = parsed(&handwritten())
        .unwrap()
        .openapi("shop", "1", json!({}));
    let receive = &document["paths"]["/machines/shop/commands/receive"]["post"];
    assert_eq!(receive["summary"], "Adds.");
    assert_eq!(
        receive["responses"]["200"],
        json!({ "description": "Done" })
    );
    let count = &document["paths"]["/machines/shop/queries/count"]["post"]["responses"]["200"];
    assert_eq!(
        count["content"]["application/json"]["schema"]["type"],
        "integer"
    );
    assert!(document["components"]["schemas"]["Stock"].is_object());
}

#[test]
fn a_schema_with_bad_references_bad_names_or_excessive_size_is_refused() {
    for (pointer, value, reason) in [
        (
            "/tables/stock/row/$ref",
            json!("http://localhost/Stock"),
            "refers to",
        ),
        (
            "/tables/stock/row/$ref",
            json!("#/components/schemas/No"),
            "refers to",
        ),
        ("/commands", json!({ "a/b": {} }), "letters, digits"),
        ("/commands", json!({ "count": {} }), "a command and a query"),
        ("/commands", json!([]), "malformed"),
        ("/commands/receive/doc", json!("x".repeat(1 << 20)), "1 MiB"),
    ] {
        let mut schema = handwritten();
        *schema.pointer_mut(pointer).unwrap() = value;
        let error = parsed(&schema).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert!(Schema::parse(None).is_err());
}

#[test]
fn arguments_cannot_inject_a_call_to_another_function() {
    assert_eq!(
        message("hold", b" {\"a\":1}\n").unwrap(),
        br#"{"hold":{"a":1}}"#
    );
    assert_eq!(message("hold", b"").unwrap(), br#"{"hold":{}}"#);
    for wrong in [
        &br#"{},"buy":{}"#[..],
        b"{}}",
        b"[]",
        b"null",
        b"{",
        b"{\"a\":\"\xff\"}",
    ] {
        assert!(message("hold", wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn tuples_and_maps_with_integer_keys_are_valid_openapi() {
    let (mut schema, integer) = (handwritten(), json!({ "type": "integer" }));
    let map = json!({ "type": "object", "patternProperties": { "^\\d+$": integer }, "additionalProperties": false });
    schema["commands"]["receive"]["arguments"]["properties"] =
        json!({ "items": { "type": "array", "items": [integer, map] } });
    let document = parsed(&schema).unwrap().openapi("m", "1", json!({}));
    let body = &document["paths"]["/machines/m/commands/receive"]["post"]["requestBody"];
    let pair = &body["content"]["application/json"]["schema"]["properties"]["items"];
    assert_eq!(
        pair["items"],
        json!({ "anyOf": [integer, { "type": "object", "additionalProperties": integer }] })
    );
}

fn pointers(value: &Value, path: &str, all: &mut Vec<String>) {
    all.push(path.to_owned());
    for (name, part) in value.as_object().into_iter().flatten() {
        pointers(part, &format!("{path}/{name}"), all);
    }
}

#[test]
fn no_schema_makes_the_host_panic_or_loop() {
    let circle = json!({ "$ref": "#/components/schemas/Stock" });
    let values = [
        json!(null),
        json!(1),
        json!("x"),
        json!([]),
        json!({}),
        json!({ "allOf": [circle] }),
        circle,
    ];
    let (mut rng, mut accepted) = (fastrand::Rng::with_seed(1), 0);
    for _ in 0..2_000 {
        let (mut schema, mut all) = (handwritten(), Vec::new());
        pointers(&schema, "", &mut all);
        for _ in 0..2 {
            if let Some(place) = schema.pointer_mut(rng.choice(&all).unwrap()) {
                *place = rng.choice(&values).unwrap().clone();
            }
        }
        let Ok(schema) = parsed(&schema) else {
            continue;
        };
        accepted += 1;
        assert!(schema.openapi("m", "1", json!({}))["paths"].is_object());
        let service = service(&json!(schema), CATALOG, &[(1, "[1,\"a\"]", "{}")]);
        assert!(service.key("stock", "[1.5]").is_err());
        if service.expect_table("stock").is_ok() {
            assert!(service.page("stock", &Selection::default()).is_ok());
            assert!(service.export(None, &mut Vec::new()).is_ok());
            assert!(ActivationPlan::between(Some(&service), &service, Default::default()).is_ok());
        }
    }
    assert!(accepted > 200, "{accepted}");
}

#[test]
fn service_status_warns_about_failed_jobs_and_timers_without_revealing_user_data() {
    let of = |states: &[&str], stopped: &[bool]| {
        let job = |state| json!({ "table": "secret", "state": state });
        let row = |stopped| json!({ "table": "secret", "key": ["secret"], "stopped": stopped });
        let catalog = json!({ "jobs": Value::from_iter(states.iter().map(job)) }).to_string();
        let timers = json!({ "aside": Value::from_iter(stopped.iter().map(row)) }).to_string();
        warnings(Some(catalog.as_bytes()), Some(timers.as_bytes())).join("\n")
    };
    // A full quota has its own warning.
    assert_eq!(of(&["running", "queued", "unused", "full"], &[]), "");
    assert_eq!(warnings(None, None), [""; 0]);
    for (text, begin) in [
        (of(&[], &[false]), "timers: 1 row is set aside"),
        (of(&[], &[false; 2]), "timers: 2 rows are set aside"),
        (of(&[], &[false, true]), "timers: a timer has panicked on"),
        (of(&["failed"], &[]), "jobs: a job has panicked"),
        (warnings(Some(b"secret"), None).concat(), "tables: "),
        (
            warnings(Some(br#"{"import":"merge"}"#), None).concat(),
            "import: ",
        ),
        (
            warnings(None, Some(br#"{"full_until":1}"#)).concat(),
            "timers: the timers wait",
        ),
        (
            warnings(
                None,
                Some(br#"{"retries":{"count":1,"next":[{"message":"secret"}]}}"#),
            )
            .concat(),
            "timers: a timer has returned",
        ),
    ] {
        assert!(text.starts_with(begin) && !text.contains('\n'), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}

fn warnings(catalog: Option<&[u8]>, timers: Option<&[u8]>) -> Vec<String> {
    Status::of(catalog, timers, None).warnings
}

#[test]
fn an_outbox_backlog_is_reported_under_the_name_of_its_table() {
    let catalog = br#"{"tables":{"mail":{"id":4}}}"#;
    let outboxes = br#"{"1":{"messages":9},"4":{"messages":3,"dead":1,"oldest_ms":7}}"#;
    let status = Status::of(Some(catalog), None, Some(outboxes));
    let expected = json!({ "mail": { "messages": 3, "dead": 1, "oldest_ms": 7 } });
    assert_eq!(json!(status.backlogs), expected);
    assert!(
        status
            .warnings
            .concat()
            .starts_with("outbox: there are dead letters")
    );
}
