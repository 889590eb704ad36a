//! Input with a flattened `Option`, which plain serde reads as `None` after any error.

use super::*;

/// Expects that the `Option` is read with `fields` and without them, and fails if the address in them is wrong.
#[track_caller]
fn expect_all_or_error<T: Serialize + DeserializeOwned + JsonSchema>(fields: &Value) {
    let mut whole = fields.clone();
    whole["id"] = json!(1);
    assert_eq!(again::<T>(&whole).unwrap(), whole);
    assert_eq!(again::<T>(&json!({"id": 1})).unwrap(), json!({"id": 1}));
    let wrong = whole.to_string().replace('@', "").parse().unwrap();
    again::<T>(&wrong).unwrap_err();
}

#[test]
fn a_flattened_option_is_read_whole_or_refused() {
    #[data]
    #[serde(tag = "kind", content = "to")]
    enum Adjacent {
        Mail(Email),
    }

    #[data]
    struct Nested {
        #[serde(flatten)]
        contact: Contact,
    }

    #[data]
    struct Maybe(Option<Box<Contact>>);

    #[data]
    #[serde(untagged)]
    enum Hidden<T> {
        Known {
            id: u8,
            #[serde(flatten)]
            it: T,
        },
    }

    #[data]
    struct Open {
        name: String,
        email: Email,
        #[serde(flatten)]
        rest: BTreeMap<String, String>,
    }

    let contact = json!({"name": "a", "email": "a@b"});
    expect_all_or_error::<With<Contact>>(&contact);
    expect_all_or_error::<With<Nested>>(&contact);
    expect_all_or_error::<With<Open>>(&contact);
    expect_lost::<With<Open>>(&json!({"id": 1, "other": "a@b"}), "other");
    expect_all_or_error::<With<Maybe>>(&contact);
    expect_all_or_error::<With<External>>(&json!({"Mail": "a@b"}));
    expect_all_or_error::<With<Adjacent>>(&json!({"kind": "Mail", "to": "a@b"}));
    expect_all_or_error::<With<Tagged>>(&json!({"kind": "Mail", "email": "a@b"}));
    expect_all_or_error::<With<BTreeMap<String, Email>>>(&json!({"home": "a@b"}));
    for partial in [
        json!({"id": 1, "name": "a"}),
        json!({"id": 1, "email": "a@b"}),
    ] {
        again::<With<Contact>>(&partial).unwrap_err();
        again::<With<Nested>>(&partial).unwrap_err();
        again::<With<Open>>(&partial).unwrap_err();
        again::<Hidden<Maybe>>(&partial).unwrap_err();
    }
    again::<Hidden<Maybe>>(&json!({"id": 1})).unwrap();
    again::<Hidden<Contact>>(&json!({"id": 1})).unwrap_err();
}

#[test]
fn a_missing_tag_of_a_nested_enum_is_refused_instead_of_making_the_option_none() {
    #[data]
    #[serde(tag = "kind")]
    enum Order {
        Sent { to: Tagged },
    }

    again::<With<Order>>(&json!({"id": 1})).unwrap();
    let nested = json!({"id": 1, "kind": "Sent", "to": {"email": "a@b"}});
    expect_lost::<With<Order>>(&nested, "kind");
}

/// Expects that reading `input` fails, and that the message names this member.
#[track_caller]
fn expect_lost<T: Serialize + DeserializeOwned + JsonSchema>(input: &Value, name: &str) {
    again::<T>(input).assert_refused(&format!("{name}`"));
}

#[test]
fn a_flattened_untagged_enum_is_none_only_if_all_its_fields_are_missing() {
    for input in [json!({"id": 1}), json!({"id": 1, "street": "a", "zip": 1})] {
        assert_eq!(again::<With<Address>>(&input).unwrap(), input);
    }

    expect_lost::<With<Address>>(&json!({"id": 1, "email": "a"}), "email");
    expect_lost::<With<Address>>(&json!({"id": 1, "zip": 1}), "zip");
}

#[test]
fn invalid_input_is_refused_even_if_empty_input_fails_with_the_same_error() {
    #[data]
    struct Titled {
        title: String,
        #[serde(flatten)]
        contact: Contact,
    }

    #[data]
    #[serde(try_from = "Value")]
    struct Signed(Value);

    impl TryFrom<Value> for Signed {
        type Error = &'static str;

        fn try_from(all: Value) -> Result<Self, Self::Error> {
            (all["signature"] == "right")
                .then_some(Self(all))
                .ok_or("not signed")
        }
    }

    expect_lost::<With<Tagged>>(&json!({"id": 1, "email": "a@b"}), "email");
    expect_lost::<With<Tagged>>(&json!({"id": 1, "kind": "Mial"}), "kind");
    expect_lost::<With<Titled>>(&json!({"id": 1, "email": "a@b", "name": "a"}), "email");
    expect_lost::<With<Signed>>(&json!({"id": 1, "signature": "wrong"}), "signature");
    again::<With<Signed>>(&json!({"id": 1, "signature": "right"})).unwrap();
    again::<With<Signed>>(&json!({"id": 1})).unwrap();
}

#[test]
fn an_invalid_value_is_refused_instead_of_being_replaced_by_a_default() {
    #[data]
    struct Optional {
        email: Option<Email>,
    }

    #[data]
    struct Noted {
        #[serde(default)]
        note: String,
        #[cfg_attr(test, cfg_attr(all(), serde(flatten)))]
        #[cfg_attr(not(test), serde(deserialize_with = "undefined"))]
        address: Option<Address>,
    }

    expect_lost::<With<Optional>>(&json!({"id": 1, "email": "a"}), "email");
    expect_lost::<Noted>(&json!({"email": ""}), "email");
}

#[test]
fn a_value_dropped_by_a_flattened_option_is_detected_inside_lists_and_sets() {
    #[data]
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    struct Item {
        #[serde(flatten)]
        count: Option<Count>,
    }

    #[data]
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    #[serde(untagged)]
    enum Count {
        Small {
            #[serde(alias = "amount")]
            count: u16,
        },
    }

    #[data]
    enum Renamed {
        #[serde(alias = "Old")]
        New(Vec<Item>),
    }

    let mut items: Vec<_> = (0..2_000).map(|amount| json!({"amount": amount})).collect();
    items.push(json!({"amount": -1}));
    expect_lost::<Renamed>(&json!({"Old": items}), "amount");
    let set = json!([{"count": -1}, {"count": 1}]);
    expect_lost::<BTreeSet<Item>>(&set, "count");
}

#[test]
fn a_field_that_another_flattened_type_reads_is_not_lost() {
    #[data]
    struct Shared {
        #[serde(flatten)]
        tagged: Tagged,
        #[serde(flatten)]
        address: Option<Address>,
        #[serde(flatten)]
        contact: Option<Contact>,
        #[serde(flatten)]
        tags: Option<Tags>,
    }

    #[data]
    struct Tags {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<String>,
    }

    let input = json!({"kind": "Mail", "email": "a@b"});
    assert_eq!(again::<Shared>(&input).unwrap(), input);
    let skipped = json!({"kind": "Mail", "email": "a@b", "tags": []});
    assert_eq!(again::<Shared>(&skipped).unwrap(), input);
    expect_lost::<Shared>(&json!({"kind": "Mail", "email": "a@b", "tags": 1}), "tags");
}

#[test]
fn missing_or_all_null_fields_deserialize_as_an_absent_flattened_value() {
    #[data]
    struct Maybe(Option<Contact>);

    for input in [r#"{"id":1}"#, r#"{"id":1,"name":null,"email":null}"#] {
        let read = arguments::<With<Maybe>>("call", input, false).unwrap();
        assert!(matches!(read.inner, Some(Maybe(None))));
    }
    expect_lost::<With<Contact>>(&json!({"id": 1, "email": null, "name": "a"}), "name");
}

#[test]
fn a_field_of_an_incomplete_flattened_option_is_refused_despite_a_flattened_map() {
    #[data]
    struct Both {
        #[serde(flatten)]
        contact: Option<Contact>,
        #[cfg(not(test))]
        #[serde(flatten)]
        other: Undefined,
        #[serde(flatten)]
        rest: BTreeMap<String, Value>,
    }

    expect_lost::<Both>(&json!({"name": "a", "other": 1}), "name");
    again::<Both>(&json!({"other": 1})).unwrap();
}

#[test]
fn flattened_options_can_share_a_tag() {
    #[data]
    #[serde(tag = "kind")]
    enum Other {
        Phone { number: u8 },
    }

    #[data]
    struct Both {
        #[serde(flatten)]
        first: Option<Tagged>,
        #[serde(flatten)]
        second: Option<Other>,
    }

    for input in [
        json!({}),
        json!({"kind": "Phone", "number": 1}),
        json!({"kind": "Mail", "email": "a@b"}),
    ] {
        assert_eq!(again::<Both>(&input).unwrap(), input);
    }
}

#[test]
fn a_flattened_map_with_validation_is_none_only_when_empty() {
    #[data]
    #[serde(try_from = "BTreeMap<String, u8>")]
    struct Shares(BTreeMap<String, u8>);

    impl TryFrom<BTreeMap<String, u8>> for Shares {
        type Error = &'static str;

        fn try_from(all: BTreeMap<String, u8>) -> Result<Self, Self::Error> {
            (all.values().sum::<u8>() == 100)
                .then_some(Self(all))
                .ok_or("not 100")
        }
    }

    again::<With<Shares>>(&json!({"id": 1})).unwrap();
    again::<With<Shares>>(&json!({"id": 1, "a": 100})).unwrap();
    expect_lost::<With<Shares>>(&json!({"id": 1, "a": 99}), "a");
}

#[test]
fn flatten_checks_support_recursive_types_explicit_bounds_and_custom_deserializers() {
    #[data]
    struct Tree<T> {
        value: T,
        #[serde(flatten)]
        children: BTreeMap<String, Tree<T>>,
    }

    #[data]
    #[serde(bound = "T: Serialize + DeserializeOwned")]
    #[schemars(bound = "T: rkv_tables::schemars::JsonSchema")]
    struct Bounded<T> {
        #[serde(flatten)]
        it: T,
    }

    #[data]
    struct Lenient {
        #[serde(flatten, deserialize_with = "Deserialize::deserialize")]
        it: Option<Contact>,
    }

    let tree = json!({"value": 1, "left": {"value": 2}});
    assert_eq!(again::<Tree<u8>>(&tree).unwrap(), tree);
    let partial = json!({"name": "a"});
    again::<Bounded<Option<Contact>>>(&partial).unwrap_err();
    again::<Lenient>(&partial).unwrap_err();
}
