//! The old type flattens an `Option` of a struct or a map.

use super::*;

version!(meta_first { #[key] pub id: u8, pub meta: Value, pub tags: Vec<u8> });
version!(tags_first { #[key] pub id: u8, pub tags: Vec<u8>, pub meta: Value });

/// The wrong value is an empty list, which is not lost itself. No value is wrong for `meta`, or for a flattened map.
fn wrong_tags() -> [Case; 2] {
    let row = |tags: &[u8]| json!({"meta": "a@b", "tags": tags});
    [(row(&[7]), AddressKept), (row(&[]), Lost("meta"))]
}

#[test]
fn an_untyped_json_field_dropped_by_a_flattened_option_is_reported_as_lost() {
    macro_rules! with_fields {
        ($($fields:tt)+) => {
            convert! { Stored, wrong_tags(), each_attribute;
                |old| old.extra.map(|extra| extra.meta);
                pub struct Old { id: u8, $($fields)+ }
                pub struct Extra { meta: Value, tags: Tags }
            }
        };
    }
    fn check_table<Stored: Version>() {
        with_fields!(#[serde(flatten)] extra: Option<Extra>);
        with_fields!(#[serde(flatten)] rest: Rest, #[serde(flatten)] extra: Option<Extra>);
        with_fields!(#[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest);
    }
    check_table::<meta_first::V>();
    check_table::<tags_first::V>();
}

#[test]
fn an_untyped_json_field_dropped_by_a_nested_flattened_option_is_reported_as_lost() {
    let cases = wrong_tags().map(|(inner, expected)| match expected {
        Lost(_) => (json!({"inner": inner}), Lost("inner.meta")),
        other => (json!({"inner": inner}), other),
    });
    macro_rules! with_fields {
        ($($fields:tt)+) => {{
            version!(lax { #[key] pub id: u8, pub inner: Inner }
                #[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
                pub struct Inner { $($fields)+ }
                #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
                pub struct Extra { meta: Value, tags: Tags }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Tags(Vec<u8>);
            );
            convert! { lax::V, cases, each_attribute;
                |old| old.inner.extra.map(|extra| extra.meta);
                pub struct Old { id: u8, inner: Inner }
                pub struct Inner { $($fields)+ }
                pub struct Extra { meta: Value, tags: Tags }
            }
        }};
    }
    with_fields!(#[serde(flatten)] extra: Option<Extra>);
    with_fields!(#[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest);
}

#[test]
fn map_entries_in_a_flattened_option_that_fails_to_parse_are_reported_as_lost() {
    convert! { contacts::V, wrong_email(), each_attribute;
        |old| old.all.and_then(|mut all| all.remove("email").flatten());
        pub struct Old { id: u8, kind: String, #[serde(flatten)] all: Option<BTreeMap<String, Option<Email>>> }
    }
    convert! { meta_first::V, wrong_tags(), each_attribute;
        |old| old.extra.and_then(|mut extra| extra.rest.remove("meta"));
        pub struct Old { id: u8, #[serde(flatten)] extra: Option<Extra> }
        pub struct Extra { tags: Tags, #[serde(flatten)] rest: Rest }
    }
}

/// The stored type has the same schema as the old type, but its map is outside of the `Option`.
#[test]
fn map_entries_in_a_flattened_option_with_a_missing_field_are_reported_as_lost() {
    version!(lax { #[key] pub id: u8, pub inner: Inner }
        #[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub struct Inner { #[serde(flatten)] extra: Option<Extra>, #[serde(flatten)] rest: Rest }
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub struct Extra { name: String }
    );
    let cases = [
        (json!({"inner": {"name": "n", "meta": "a@b"}}), AddressKept),
        (json!({"inner": {"meta": "m"}}), Lost("inner.meta")),
        (
            json!({"inner": {"name": null, "meta": "m"}}),
            Lost("inner.meta"),
        ),
    ];
    convert! { lax::V, cases, derive(Deserialize, JsonSchema);
        |old| old.inner.extra.and_then(|mut extra| extra.rest.remove("meta"));
        pub struct Old { id: u8, inner: Inner }
        pub struct Inner { #[serde(flatten)] extra: Option<Extra> }
        pub struct Extra { name: String, #[serde(flatten)] rest: Rest }
    }
}

#[test]
fn a_dropped_field_is_reported_even_if_a_nested_default_has_the_same_name_and_value() {
    version!(flat { #[key] pub id: u8, pub size: u8, pub part: Part }
        #[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
        pub struct Part { pub name: String }
    );
    let cases = [(json!({"size": 0, "part": {"name": "a"}}), Lost("size"))];
    convert! { flat::V, cases, derive(Serialize, Deserialize, JsonSchema);
        |old| old.sizes.map(|sizes| sizes.size);
        pub struct Old { id: u8, part: Part, #[serde(flatten)] sizes: Option<Sizes> }
        pub struct Part { name: String, #[serde(default)] size: u8 }
        pub struct Sizes { size: u8, weight: u8 }
    }
}
