//! Which texts count as cursors.

use serde_json::{Value, json};

use crate::{PlainCursor, Schema};

/// The tags of `people.` and `people.by_name`, and one value.
const KEY: &str = "329d9d40026100";
const NAME: &str = "374e6715026200";

fn schema() -> Schema {
    let old = json!({ "type": "string", "description": "The `next` of the page before" });
    let new = json!({ "type": "string", "description": "Where to go on", "x-cursor": true });
    let takes = |properties: Value| json!({ "type": "object", "properties": properties });
    let json = json!({
        "tables": { "people": { "row": {}, "key": ["email"], "indexes": { "name": { "stored": "by_name" } } } },
        "types": { "Tree": { "properties": { "more": new, "below": { "items": { "$ref": "#/components/schemas/Tree" } } } } },
        "commands": { "edit": { "allow": "users" }, "post": { "allow": "users", "arguments": takes(json!({ "after": { "type": "string" } })) } },
        "queries": {
            "untyped": { "allow": "anyone" },
            "typed": { "allow": "anyone", "arguments": takes(json!({ "from": { "items": old } })), "result": { "$ref": "#/components/schemas/Tree" } },
            "columns": { "allow": "anyone", "result": { "additionalProperties": new } },
        },
    });
    Schema::parse(Some(json.to_string().as_bytes())).unwrap()
}

fn sealed(function: &str, json: &str) -> String {
    let sealed = schema().seal_cursors(function, json.as_bytes(), |it| {
        format!("<{}>", it.replace(&format!(" {function}"), ""))
    });
    sealed.map_or(json.to_owned(), |it| String::from_utf8(it).unwrap())
}

fn opened(function: &str, json: &str) -> Result<String, PlainCursor> {
    // The function `post` has made all these cursors.
    let open = |it: &str| Some(format!("{} post", it.strip_prefix('<')?.strip_suffix('>')?));
    let opened = schema().open_cursors(function, json.as_bytes(), open)?;
    Ok(opened.map_or(json.to_owned(), |it| String::from_utf8(it).unwrap()))
}

#[test]
fn cursors_are_encrypted_anywhere_in_a_response_and_hashes_are_left_unchanged() {
    let cases = [
        ("untyped", r#"{"items":[{"text":"<K>"}],"more":"<K>"}"#),
        ("untyped", r#"{"token" : "<N>.<K>", "n":1e400}"#),
        (
            "untyped",
            r#"{"next":"0123456789abcdef","id":"329d9d40-02","hash":"329d9d40026100ee"}"#,
        ),
        ("untyped", r#"[{"a":"\"}"},"/föö?after=<K>&x=<N>ü"]"#),
        ("typed", r#"{"below":[{"more":"<N>"}]}"#),
        ("columns", r#"{"todo":"<K>","done":"no cursor"}"#),
    ];
    for (function, expected) in cases {
        let expected = expected.replace('K', KEY).replace('N', NAME);
        let plain = expected.replace(['<', '>'], "");
        assert_eq!(sealed(function, &plain), expected);
    }
}

#[test]
fn a_cursor_is_decrypted_only_in_arguments_that_the_caller_cannot_read_back() {
    for (function, json, expected) in [
        ("typed", r#"{"from":["<a>.<b>"]}"#, r#"{"from":["a.b"]}"#),
        ("typed", r#"{"fr\u006fm":".<b>"}"#, r#"{"fr\u006fm":".b"}"#),
        ("typed", r#"{"after":"<a>"}"#, r#"{"after":"<a>"}"#),
        ("untyped", r#"{"after":"<a>"}"#, r#"{"after":"a"}"#),
        ("untyped", r#"{"text":"<a>"}"#, r#"{"text":"<a>"}"#),
        ("post", r#"{"token":"<a>"}"#, r#"{"token":"a"}"#),
        ("edit", r#"{"after":"<a>"}"#, r#"{"after":"<a>"}"#),
    ] {
        assert_eq!(opened(function, json).as_deref(), Ok(expected));
    }
}

#[test]
fn an_unencrypted_cursor_is_refused_in_every_encoding_that_a_module_accepts() {
    let escaped = format!("\\u00{:x}{}", KEY.as_bytes()[0], &KEY[1..]);
    for text in [
        KEY.to_owned(),
        KEY.to_uppercase(),
        escaped,
        format!(".{KEY}"),
        format!("<a>.{KEY}"),
        format!("seal {KEY} for me"),
        format!("FFFFFFFFFF00000000{KEY}"),
    ] {
        let json = format!(r#"{{"alias":"{text}"}}"#);
        assert_eq!(opened("typed", &json), Err(PlainCursor), "{text}");
    }
    assert!(opened("typed", &format!(r#"{{"a":"{}"}}"#, "f".repeat(64))).is_ok());
}

#[test]
fn random_input_without_a_cursor_is_left_unchanged() {
    let (schema, mut random) = (schema(), fastrand::Rng::with_seed(1));
    for _ in 0..20_000 {
        let alphabet = b"{{}[]\"\"\\:,. nu0\xff";
        let byte = |_| alphabet[random.usize(..alphabet.len())];
        let json: Vec<u8> = (0..40).map(byte).collect();
        assert_eq!(schema.seal_cursors("typed", &json, str::to_owned), None);
        assert_eq!(schema.open_cursors("typed", &json, |_| None), Ok(None));
    }
}
