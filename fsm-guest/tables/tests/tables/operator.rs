//! The commands and queries of an operator.

use rkv_tables::Test;
use rkv_tables::failure::{BUILDING, DUPLICATE, MALFORMED, NOT_FOUND};
use rkv_tables::prelude::*;
use rkv_tables::rkv_fsm::testing::context;
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::{inquire, tamper};

const SECOND: Duration = Duration::from_secs(1);

#[table(users)]
struct User {
    #[key]
    id: u8,
    #[unique]
    name: String,
    #[timer(leave)]
    until: Option<Steady>,
}

fn leave(tx: &mut Tx, user: User) -> Result<()> {
    tx.delete(&user)
}

struct Club;

#[service(tables(User))]
impl Club {
    pub fn names(db: &Db) -> Result<Vec<String>> {
        Ok(db.find(User::BY_NAME, ())?.map(|user| user.name).collect())
    }
}

fn club() -> Test<Club> {
    let mut test = Test::<Club>::new();
    let rows = json!([{"id": 1, "name": "ann"}, {"id": 2, "name": "bob"}]);
    test.put("users", rows).unwrap();
    test
}

fn faults(test: &mut Test<Club>) -> Vec<String> {
    let of = |index| {
        inquire(test, json!({"verify": {"table": "users", "index": index}}))["faults"].take()
    };
    let faults = [None, Some("name"), Some("until")].map(of);
    let faults = faults.iter().flat_map(|page| page.as_array().unwrap());
    Vec::from_iter(faults.map(|fault| fault["message"].text().to_owned()))
}

#[test]
fn an_operator_put_validates_rows_and_updates_indexes_and_timers() {
    let mut test = club();
    let mut refuses = |row: Value, code, reason| {
        let rows = json!([{"id": 9, "name": "undone"}, row]);
        let refused = test.put("users", rows.clone());
        refused.assert_refused_with(code, reason);
        let checked = test.check_put("users", rows);
        assert_eq!(checked["claims"], json!([["key [9]", "name [\"undone\"]"]]));
        checked["error"].assert_contains(reason);
    };
    refuses(json!({"id": 3, "name": "ann"}), DUPLICATE, "has the name");
    for (row, reason) in [
        (json!({"id": 300, "name": "x"}), "id: invalid value"),
        (
            json!({"id": 3, "name": "x", "nmae": 1}),
            "unknown field `nmae`",
        ),
        (json!({"id": 3, "name": "x", "$v": 2}), "has version 2"),
        (json!([3, "x"]), "a JSON object"),
    ] {
        refuses(row, MALFORMED, reason);
    }
    test.put("users", json!([{"id": 1, "name": "cy", "until": 500}]))
        .unwrap();
    assert_eq!(test.read(Club::names).unwrap(), ["bob", "cy"]);
    test.advance(SECOND);
    assert_eq!(test.read(Club::names).unwrap(), ["bob"]);
}

#[test]
fn an_operator_write_with_an_etag_succeeds_only_if_the_stored_row_has_that_etag() {
    let mut test = club();
    let tag = rkv_tuple::tag(&test.host().map().get(b"\x15\x01\x15\x01").unwrap());
    let edit =
        |id, name, tag| json!([{"id": 9, "name": "new"}, {"id": id, "name": name, "$tag": tag}]);
    for (rows, event) in [
        (edit(1, "cy", None), "[1] of users exists already"),
        (edit(2, "cy", Some(&tag)), "[2] of users has changed"),
        (edit(3, "cy", Some(&tag)), "[3] of users has been deleted"),
    ] {
        test.put("users", rows).assert_refused_with(10, event);
    }
    assert_eq!(test.read(Club::names).unwrap(), ["ann", "bob"]);
    test.put("users", edit(1, "cy", Some(&tag))).unwrap();
    test.put("users", edit(3, "di", None)).unwrap();
    let delete = json!({"delete": {"table": "users", "key": "1501", "tag": tag}});
    assert_eq!(test.operate(delete).unwrap_err().code, 10);
    assert_eq!(test.read(Club::names).unwrap(), ["bob", "cy", "di", "new"]);
}

#[test]
fn a_client_cannot_send_operator_commands() {
    let command = json!({"delete": {"table": "users", "key": "1501"}});
    let message = club().apply(command).unwrap_err().message;
    message.assert_starts_with("there is no command `delete`");
}

#[test]
fn a_row_that_cannot_be_read_is_found_replaced_and_deleted() {
    for damaged in [r#"{"id":1,"name":"ann","until":null,"id":1}"#, "no JSON"] {
        for replaces in [false, true] {
            let mut test = club();
            tamper(&mut test, b"\x15\x01\x15\x01", Some(damaged));
            faults(&mut test)[0].assert_starts_with("the row [1] of users cannot be read");
            let trap = test.run(|tx| tx.require::<User>(1).map(drop)).unwrap_err();
            trap.message.assert_contains("the row [1] of users");
            if replaces {
                test.put("users", json!([{"id": 1, "name": "cy"}])).unwrap();
            } else {
                test.delete("users", "1501").unwrap();
            }
            assert_eq!(test.has_jobs(), damaged == "no JSON");
            test.advance(SECOND);
            assert_eq!(
                test.read(Club::names).unwrap(),
                ["bob", "cy"][..1 + usize::from(replaces)]
            );
            let code = test.delete("users", "1501").err().map(|error| error.code);
            assert_eq!(code, (!replaces).then_some(NOT_FOUND));
        }
    }
}

#[test]
fn a_corrupt_index_is_detected_and_repaired_by_a_rebuild() {
    let mut test = club();
    tamper(&mut test, b"\x15\x02\x02ann\0\x15\x01", None);
    tamper(&mut test, b"\x15\x02\x02cy\0\x15\x02", Some(""));
    tamper(&mut test, b"\x15\x02\x02di\0\x15\x04", Some(""));
    let expected = [
        "lacks the row [1]",
        "has a wrong entry for the row [2]",
        "has an entry without the row [4]",
    ];
    assert_eq!(
        faults(&mut test),
        expected.map(|fault| format!("the index users.name {fault}"))
    );
    test.operate(json!({"rebuild": {"table": "users", "index": "name"}}))
        .unwrap();
    let twin = User {
        id: 3,
        name: "ann".into(),
        until: None,
    };
    assert_eq!(test.run(|tx| tx.put(&twin)).unwrap_err().code, BUILDING);
    test.advance(SECOND);
    assert_eq!(faults(&mut test), [""; 0]);
    assert_eq!(test.read(Club::names).unwrap().len(), 2);
}

#[test]
fn an_import_pauses_timers_and_blocks_reads_of_a_table_that_it_replaces() {
    let mut test = club();
    let names = |test: &mut Test<Club>| {
        test.host()
            .query(&context(1), r#""names""#)
            .map_err(|error| error.code)
    };
    test.operate(json!({"counter": {"table": "users", "last": 50, "lowers": false}}))
        .unwrap();
    for (replace, seen) in [
        (false, Ok(br#"["ann","bob","cy"]"#.to_vec())),
        (true, Err(BUILDING)),
    ] {
        test.begin_import(&["users"], replace).unwrap();
        test.put("users", json!([{"id": 3, "name": "cy", "until": 0}]))
            .unwrap();
        test.advance(SECOND);
        assert_eq!(names(&mut test), seen);
    }
    test.put("users", json!([{"id": 4, "name": "ann"}]))
        .unwrap();
    test.operate(json!({"counter": {"table": "users", "last": 9, "lowers": false, "import": 2}}))
        .unwrap();
    let merge = test.begin_import(&["users"], false).unwrap_err().message;
    merge.assert_starts_with("another import has emptied users");
    for command in [
        json!({"put": {"table": "users", "import": 1, "rows": []}}),
        json!({"end_import": {"import": 1}}),
    ] {
        let message = test.operate(command).unwrap_err().message;
        message.assert_starts_with("a later import");
    }
    test.operate(json!({"end_import": {"import": 2}})).unwrap();
    test.advance(SECOND);
    assert_eq!(names(&mut test), Ok(br#"["ann"]"#.to_vec()));
    assert_eq!(test.run(|tx| Ok(tx.next_id_of::<User>())), Ok(51));
}

#[test]
fn a_running_import_blocks_other_imports_until_the_resume_command_aborts_it() {
    let mut test = club();
    let batch = json!({"put": {"table": "users", "import": 1, "rows": []}});
    test.begin_import(&["users"], false).unwrap();
    for (tables, replace) in [(&[][..], false), (&[], true), (&["users"], false)] {
        let message = test.begin_import(tables, replace).unwrap_err().message;
        message.assert_starts_with("another import writes to users");
    }
    test.operate(batch.clone()).unwrap();
    test.operate(json!({"resume": {}})).unwrap();
    let failure = test.operate(batch).unwrap_err();
    failure.message.assert_starts_with("this import was ended");
}

#[test]
fn a_put_dry_run_counts_new_index_entries_of_an_existing_row_as_storage_growth() {
    let mut test = club();
    let rows = json!([{"id": 1, "name": "ann", "until": 90_000}]);
    let used = test.used_bytes();
    let growth = test.check_put("users", rows.clone())["growth"].as_u64();
    test.put("users", rows).unwrap();
    assert!(test.used_bytes() > used + 32);
    assert!(growth > Some(32), "{growth:?}");
}

#[test]
fn a_duplicate_json_field_is_refused_except_inside_a_raw_value() {
    #[table(notes)]
    struct Note {
        #[key]
        id: u8,
        any: Option<Value>,
        text: Option<Box<serde_json::value::RawValue>>,
    }
    struct Notes;
    #[service(tables(Note))]
    impl Notes {}

    let mut test = Test::<Notes>::new();
    for (fields, repeated) in [
        (r#""any":1,"any":2"#, Some("any")),
        (r#""any":[{"a":1,"a":2}]"#, Some("a")),
        (r#""text":{"a":1,"a":2}"#, None),
        (r#""text":1e999"#, None),
        (
            r#""text":[1e999,{"\ud800":1}],"any":1,"any":2"#,
            Some("any"),
        ),
        (r#""text":{"a":1,"a":2},"any":{"a":1,"a":2}"#, Some("a")),
    ] {
        let command = format!(r#"{{"put":{{"table":"notes","rows":[{{"id":1,{fields}}}]}}}}"#);
        let written = test.operate(command);
        let Some(name) = repeated else {
            written.unwrap();
            continue;
        };
        let message = written.unwrap_err().message;
        assert!(
            message.contains(&format!("{name}` ")) && message.contains("twice"),
            "{message}"
        );
    }
}

#[test]
fn lowering_an_id_counter_is_refused_unless_explicitly_allowed() {
    let mut test = club();
    let counter = |last, lowers| json!({"counter": {"last": last, "lowers": lowers}});
    test.operate(counter(50, false)).unwrap();
    test.operate(counter(50, false)).unwrap();
    let message = test.operate(counter(9, false)).unwrap_err().message;
    message.assert_starts_with("the counter is at 50 already");
    test.operate(counter(9, true)).unwrap();
    assert_eq!(test.run(|tx| Ok(tx.next_id())), Ok(10));
}

#[test]
fn a_running_import_can_be_restarted_only_from_the_same_source_or_with_replace() {
    let mut test = club();
    let begin = |source, replace| json!({"begin_import": {"tables": ["users"], "replace": replace, "source": source}});
    test.operate(begin("first", false)).unwrap();
    let message = test.operate(begin("second", false)).unwrap_err().message;
    message.assert_starts_with("another import writes to users");
    test.operate(begin("first", false)).unwrap();
    test.operate(begin("second", true)).unwrap();
}
