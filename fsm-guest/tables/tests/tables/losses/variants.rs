//! Values that an untagged enum reads as a later variant, because the intended variant has a wrong value.

#![allow(dead_code, reason = "most values are only read")]

use super::*;

#[data]
struct Name {
    name: String,
}

#[track_caller]
fn expect_lost<T: Serialize + DeserializeOwned + JsonSchema>(input: &Value, path: &str) {
    let error = again::<T>(input).unwrap_err().message;
    error.assert_starts_with(&format!("`{path}` would be lost"));
}

#[test]
fn an_argument_with_a_wrong_value_is_not_read_as_a_later_variant() {
    #[data]
    #[serde(untagged)]
    enum Sent {
        Reachable { to: Vec<Contact> },
        Named { to: Vec<Name> },
    }

    for zip in [json!(1.5), json!(5_000_000_000_u64), json!("1"), json!([1])] {
        let wrong = json!({"town": "a", "zip": zip});
        expect_lost::<Place>(&wrong, "zip");
        let set = json!({"all": [{"town": "b", "zip": 1}, {"town": "c"}, wrong]});
        expect_lost::<BTreeMap<String, BTreeSet<Place>>>(&set, "all.2.zip");
    }
    again::<Vec<Place>>(&json!([{"town": "b", "zip": 1}, {"town": "c"}])).unwrap();
    let to = |email| json!({"to": [{"name": "a", "email": email}]});
    again::<Sent>(&to("a@b")).unwrap();
    expect_lost::<Sent>(&to("a"), "to.0.email");
}

#[test]
fn an_untagged_enum_may_fall_back_to_a_later_variant_that_keeps_all_input_fields() {
    #[data]
    #[serde(untagged)]
    enum Id {
        Number { id: u8 },
        Text { id: String, of: Option<Name> },
        Counts(BTreeMap<String, u64>),
        Other(Value),
    }

    #[data]
    #[serde(untagged)]
    enum Counted {
        Some(BTreeMap<String, u8>),
        Nothing {},
    }

    #[data]
    struct Named {
        name: String,
        #[serde(flatten)]
        counted: Counted,
    }

    for input in [
        json!({"id": "a", "of": {"name": "a"}}),
        json!({"id": 256, "a": 1}),
        json!({"id": [{"a": 1}]}),
    ] {
        again::<Id>(&input).unwrap();
    }
    let typo = again::<Id>(&json!({"id": "a", "of": {"name": "a", "nmae": "b"}}));
    typo.assert_refused("unknown field `of.nmae`");
    again::<Named>(&json!({"name": "a", "a": 1})).unwrap();
    again::<Named>(&json!({"name": "a", "a": 256})).assert_refused("`a`");
}

#[test]
fn a_flattened_option_cannot_drop_a_field_that_only_an_unused_variant_declares() {
    #[data]
    struct Signed<T> {
        #[serde(flatten)]
        party: Party,
        #[serde(flatten)]
        by: Option<T>,
    }

    let person = json!({"kind": "Person", "name": "a"});
    let firm = json!({"kind": "Firm", "name": "a", "email": null});
    again::<Signed<Contact>>(&person).unwrap();
    expect_lost::<Vec<Signed<Contact>>>(&json!([person, firm]), "1.name");
    again::<Signed<Name>>(&json!({"kind": "Firm", "name": "a"})).unwrap();
    expect_lost::<Signed<Name>>(&json!({"kind": "Firm", "name": 1}), "name");
}

#[test]
fn a_reply_may_have_unknown_fields_but_is_refused_if_a_known_field_is_invalid() {
    #[data]
    #[serde(untagged)]
    enum Answer {
        Found {
            id: u8,
            at: Place,
        },
        Paid {
            status: Paid,
            amount: u8,
        },
        Open {
            status: String,
            note: Option<String>,
        },
        Failed {
            error: String,
        },
        Other(Method),
    }

    #[data]
    enum Paid {
        Paid,
    }

    #[data]
    #[serde(tag = "kind")]
    enum Method {
        Mail {
            #[serde(flatten)]
            to: Option<Contact>,
        },
        Post {
            #[serde(flatten, deserialize_with = "Deserialize::deserialize")]
            to: Option<Contact>,
        },
        Cash,
    }

    struct Asking;

    #[service(outboxes(find(data = u8, reply = Self::found)))]
    impl Asking {
        fn found(_: &mut Tx, _: u8, _: Answer) -> Result<()> {
            Ok(())
        }
    }

    let reply = |reply: Value| {
        let mut test = Test::<Asking>::new();
        assert_eq!(test.schema()["warnings"], json!([]));
        test.send(Asking::FIND, &1);
        test.acknowledge("find", &reply)
    };
    reply(json!({"id": 1, "at": {"town": "a", "zip": null, "more": 1}, "error": ""})).unwrap();
    reply(json!({"id": "", "at": {}, "error": "unknown"})).unwrap();
    reply(json!({"kind": "Cash", "unknown": "a"})).unwrap();
    let refused = reply(json!({"status": "Paid", "amount": 256, "note": "ok"}));
    refused.assert_refused("`amount` would be lost");
    let refused = reply(json!({"id": 256, "at": {"town": "a"}, "error": ""}));
    refused.assert_refused("would be lost");
    let refused = reply(json!({"id": 1, "at": {"town": "a", "zip": "1"}, "more": 1}));
    refused.assert_refused("`at.zip` would be lost");
}

#[test]
fn a_field_dropped_by_a_generic_or_all_optional_untagged_variant_is_refused() {
    #[data]
    #[serde(untagged)]
    enum Either<A, B> {
        First(A),
        Second(B),
    }
    #[data]
    #[serde(untagged)]
    enum Label {
        Bought { tracking: Option<String> },
        Declined { error: String },
    }
    expect_lost::<Either<Contact, Name>>(&json!({"name": "a", "email": "a"}), "email");
    expect_lost::<Label>(&json!({"error": "a"}), "error");
}

/// With sorted members, each variant would read all levels below it before it fails, and this test would not end.
#[test]
fn a_deep_tree_of_untagged_enums_is_read() {
    #[data]
    #[serde(untagged)]
    enum Tree {
        Numbered { id: u8, children: Vec<Tree> },
        Named { id: String, children: Vec<Tree> },
    }

    let tree = r#"{"id":"a","children":["#.repeat(40) + &"]}".repeat(40);
    arguments::<Tree>("call", &tree, false).unwrap();
}

#[test]
fn a_stricter_type_that_drops_a_stored_value_of_an_untagged_enum_needs_confirmation() {
    macro_rules! with_address {
        ($module:ident, $text:ty) => {
            version!($module { #[key] pub id: u32, pub to: Option<Address> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                #[serde(untagged)]
                pub enum Address { Mail { name: String, email: $text }, Named { name: String } }
            );
        };
    }
    with_address!(before, String);
    with_address!(stricter, Email);
    with_address!(changed, u8);
    let test = before::V::with_json([json!({"id": 1, "to": {"name": "n", "email": "a"}})]);
    objection::<stricter::V>(&test).assert_contains("`to.email` would be lost");
    objection::<changed::V>(&test).assert_contains("an untagged enum cannot change");
}
