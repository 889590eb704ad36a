//! End users, visitors, and the pages of live lists.

use rkv_tables::Test;
use rkv_tables::failure::{CLOSED, MALFORMED};
use rkv_tables::prelude::*;
use rkv_tables::rkv_fsm::testing::context;
use rkv_tables::untyped::text_and_data;
use serde_json::{Value, json};

use crate::shorthands::*;

#[table(notes)]
pub struct Note {
    #[key]
    id: u32,
}

pub struct Notes;

#[service(tables(Note))]
impl Notes {
    #[allow(users)]
    pub fn mine(tx: &mut Tx) -> Result<(String, Value)> {
        Ok((tx.caller(), tx.claims()))
    }

    #[allow(anyone)]
    pub fn open(tx: &mut Tx) -> Result<(String, Value)> {
        Ok((tx.caller(), tx.claims()))
    }

    pub fn closed(tx: &mut Tx) -> Result<String> {
        Ok(tx.caller())
    }
}

fn call(caller: &str, message: &str) -> Result<Value, u32> {
    let mut now = context(1);
    now.caller = Some(caller.to_owned());
    let response = Test::<Notes>::new().host().apply(now, message).response;
    response
        .map(|json| serde_json::from_slice(&json).unwrap())
        .map_err(|error| error.code)
}

#[test]
fn end_users_and_visitors_can_call_only_the_commands_that_allow_them() {
    let message = |name: &str| format!(r#"{{"{name}":{{}},"$claims":{{"a":1}}}}"#);
    let (ann, visitor) = ("\0user:app:ann", "\0visitor:1");
    for name in ["mine", "open"] {
        assert_eq!(call(ann, &message(name)), Ok(json!(["app:ann", {"a": 1}])));
    }
    assert_eq!(
        call(visitor, r#"{"open":{},"$claims":{}}"#),
        Ok(json!(["", {}]))
    );
    for (caller, name) in [
        (visitor, "mine"),
        (visitor, "closed"),
        (ann, "closed"),
        (ann, "unknown"),
    ] {
        assert_eq!(call(caller, &message(name)), Err(CLOSED), "{name}");
    }
    assert_eq!(call("bob", r#"{"mine":{}}"#), Ok(json!(["bob", {}])));
    assert_eq!(call("bob", &message("mine")), Err(MALFORMED));
    let schema = Test::<Notes>::new().schema();
    let allow = ["mine", "open", "closed"].map(|name| schema["commands"][name]["allow"].clone());
    assert_eq!(allow, [json!("users"), json!("anyone"), Value::Null]);
}

#[test]
fn json_details_of_an_error_survive_truncation_and_cannot_be_forged_by_its_message() {
    let long = refuse_with::<()>(10, "é\u{1e}".repeat(2_000), &json!({"seat": "A1"})).unwrap_err();
    assert!(long.message.len() <= 1_000);
    assert_eq!(text_and_data(&long).1, Some(r#"{"seat":"A1"}"#));
    assert_eq!(
        text_and_data(&refuse::<()>(10, "a\u{1e}1").unwrap_err()),
        ("a 1", None)
    );
}

#[test]
fn a_page_with_an_end_cursor_grows_to_twice_its_limit_before_splitting() {
    for is_backwards in [false, true] {
        let mut test = Test::<Notes>::new();
        let id = |place: u32| if is_backwards { 100 - place } else { place };
        let add = |test: &mut Test<Notes>, places: &[u32]| {
            test.store_all(places.iter().map(|place| Note { id: id(*place) }));
        };
        let try_page = |test: &Test<Notes>, after: Option<String>| {
            test.read(|db| {
                let rows = db.range::<Note>(..);
                let rows = if is_backwards { rows.backwards() } else { rows };
                rows.page(after.map(|after| Cursor::try_from(after).unwrap()), 2)
            })
        };
        let page = |test: &Test<Notes>, after: Option<String>| {
            let Page { items, next } = try_page(test, after).unwrap();
            (
                Vec::from_iter(items.iter().map(|item| id(item.id))),
                next.map(String::from).unwrap_or_default(),
            )
        };
        add(&mut test, &[10, 20, 30]);
        let (_, end) = page(&test, None);
        add(&mut test, &[5, 15]);
        assert_eq!(
            page(&test, Some(format!(".{end}"))),
            (vec![5, 10, 15, 20], end.clone())
        );
        add(&mut test, &[1]);
        let (first, middle) = page(&test, Some(format!(".{end}")));
        assert_eq!(first, [1, 5, 10, 15]);
        let second = format!("{middle}.{end}");
        assert_eq!(
            String::from(Cursor::try_from(second.clone()).unwrap()),
            second
        );
        assert_eq!(page(&test, Some(second.clone())), (vec![20], end.clone()));
        let reversed = try_page(&test, Some(format!("{end}.{middle}")));
        assert_eq!(reversed.err().map(|error| error.code), Some(MALFORMED));
        test.run(|tx| tx.delete(&Note { id: id(20) })).unwrap();
        assert_eq!(page(&test, Some(second)), (vec![], end.clone()));
        assert_eq!(page(&test, Some(end)).0, [30]);
    }
}
