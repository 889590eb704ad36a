//! Conversions whose old type, or a type in it, has no `#[data]`, and can therefore drop a field without an error.

use rkv_tables::Test;

use super::*;

version!(first { #[key] pub id: u8, pub name: String, pub email: String, pub meta: BTreeMap<String, Value> });

fn stored(email: &str) -> Test<first::V> {
    let meta = json!({"color": "red", "unused": {"a": 1}});
    first::V::with_json([json!({"id": 1, "name": "a", "email": email, "meta": meta})])
}

#[test]
fn a_conversion_may_drop_values_but_a_field_dropped_by_a_flattened_option_is_reported() {
    macro_rules! converted {
        ($module:ident, $($serialize:path)?) => {
            version!($module (version = 2, from = Old) { #[key] pub id: u8, pub who: Option<String>, pub color: String }
                #[derive(serde::Deserialize, JsonSchema, $($serialize)?)]
                pub struct Old { id: u8, meta: BTreeMap<String, Value>, #[serde(flatten)] contact: Option<Contact> }
                #[derive(serde::Deserialize, JsonSchema, $($serialize)?)]
                pub struct Contact { name: String, email: Email }
                conversion!(|old| {
                    let who = old.contact.map(|contact| format!("{} {}", contact.name, json!(contact.email)));
                    Self { id: old.id, who, color: old.meta.get("color").and_then(Value::as_str).unwrap_or_default().to_uppercase() }
                });
            );
            let test = stored("a@b").activate::<$module::V>().unwrap();
            assert_eq!(test.row::<$module::Item>(1).color, "RED");
            let reason = objection::<$module::V>(&stored("a"));
            reason.assert_contains("`email` would be lost");
        };
    }
    converted!(with_serialize, serde::Serialize);
    converted!(without_serialize,);
}

/// Each old type reads `email` in a flattened `Option` that plain serde decodes.
#[test]
fn a_field_dropped_by_a_flattened_option_is_reported_for_plain_serde_and_data_types() {
    macro_rules! converted {
        (|$old:ident| $contact:expr; $($item:item)+) => {{
            version!(converted (version = 2, from = Old) { #[key] pub id: u8, pub email: Option<String> }
                $($item)+
                conversion!(|$old| Self { id: $old.id, email: $contact.map(|contact| json!(contact.email).to_string()) });
            );
            let row: converted::Item = stored("a@b").activate::<converted::V>().unwrap().row(1);
            assert_eq!(row.email.as_deref(), Some(r#""a@b""#));
            objection::<converted::V>(&stored("a")).assert_contains("`email` would be lost");
        }};
    }
    converted! { |old| old.contact;
        #[derive(Deserialize, JsonSchema)] pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact> }
        #[data] pub struct Contact { email: Email }
    }
    converted! { |old| old.rest.contact;
        #[data] pub struct Old { id: u8, #[serde(flatten)] rest: Rest }
        #[derive(Serialize, Deserialize, JsonSchema)] pub struct Rest { #[serde(flatten)] contact: Option<Contact> }
        #[derive(Serialize, Deserialize, JsonSchema)] pub struct Contact { email: Email }
    }
    converted! { |old| old.contact;
        #[derive(Deserialize, JsonSchema)] pub struct Old { id: u8, #[serde(flatten)] contact: Option<Contact> }
        #[derive(Deserialize, JsonSchema)] pub struct Contact { #[serde(default)] email: Option<Email> }
    }
}

#[test]
fn a_field_dropped_by_a_custom_deserializer_of_the_old_type_needs_confirmation() {
    version!(cleaned (version = 2, from = Old) { #[key] pub id: u8, pub is_reachable: bool }
        #[derive(serde::Deserialize, JsonSchema)]
        pub struct Old { id: u8, #[serde(deserialize_with = "if_valid")] email: Option<Email> }
        fn if_valid<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Email>, D::Error> {
            <Value as serde::Deserialize>::deserialize(from).map(|value| serde_json::from_value(value).ok())
        }
        conversion!(|old| Self { id: old.id, is_reachable: old.email.is_some() });
    );
    objection::<cleaned::V>(&stored("a")).assert_contains("`email` would be lost");
}
