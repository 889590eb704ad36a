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

fn catalog() -> Catalog {
    Catalog::parse(Some(br#"{"tables":{"stock":{"id":1},"old":{"id":2}}}"#)).unwrap()
}

#[test]
fn each_function_is_an_operation() {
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
fn a_schema_that_could_mislead_a_client_is_refused() {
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
fn arguments_cannot_name_another_function() {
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
fn keys_are_tuples_of_the_types_of_the_table() {
    let schema = parsed(&handwritten()).unwrap();
    let listing = Listing::of(&schema, &catalog(), "stock").unwrap().unwrap();
    assert_eq!(listing.key(None).unwrap(), b"\x15\x01");
    assert_eq!(listing.key(Some("-1")).unwrap(), b"\x15\x01\x13\xfe");
    assert_eq!(
        listing.key(Some(r#"[256,"a"]"#)).unwrap(),
        b"\x15\x01\x16\x01\x00\x02a\0"
    );
    for wrong in [r#"["a"]"#, "a", "[1,2]", r#"[1,"a",2]"#, "[1.5]", "[1"] {
        let error = listing.key(Some(wrong)).unwrap_err().to_string();
        assert!(error.contains("[shelf: integer, item: string]"), "{error}");
    }
    assert_eq!(catalog().unused(&schema).collect::<Vec<_>>(), ["old"]);
}

#[test]
fn rows_get_their_defaults_and_keep_their_digits() {
    let schema = parsed(&handwritten()).unwrap();
    let listing = Listing::of(&schema, &catalog(), "stock").unwrap().unwrap();
    let row = br#"{"shelf":18446744073709551615,"item":"a"}"#;
    let page = |keys: &[&[u8]]| {
        let pairs: Vec<_> = keys
            .iter()
            .map(|key| (key.to_vec(), row.to_vec()))
            .collect();
        serde_json::to_string(&listing.page(b"a\0", &pairs, true).unwrap()).unwrap()
    };
    let items = r#"{"items":[{"count":7,"item":"a","shelf":18446744073709551615}]"#;
    assert_eq!(
        page(&[b"a\0"]),
        format!(r#"{items},"next":"[18446744073709551615,\"a\"]"}}"#)
    );
    assert_eq!(
        page(&[b"a\0", b"a\0\xffb\0"]),
        format!(r#"{items},"next":null}}"#)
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
        if let Some(Ok(listing)) = Listing::of(&schema, &catalog(), "stock") {
            assert!(listing.key(Some("[1.5]")).is_err());
            assert!(listing.page(b"", &[(vec![], b"{}".to_vec())], true).is_ok());
        }
    }
    assert!(accepted > 200, "{accepted}");
}

#[test]
fn only_what_waits_for_a_fixed_module_is_a_warning() {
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
    ] {
        assert!(text.starts_with(begin) && !text.contains('\n'), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}
