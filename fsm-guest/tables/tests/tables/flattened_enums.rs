//! The messages about a stored type that flattens an enum.

use std::collections::BTreeMap;

use rkv_tables::Test;
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::{refusal, version};

#[test]
fn messages_about_a_flattened_enum_name_their_cause() {
    macro_rules! marked {
        ($module:ident, $($variants:tt)*) => {
            version!($module { #[key] pub id: u8, pub meta: Option<Meta> }
                #[data] #[derive(Debug, Clone, PartialEq)]
                pub struct Meta { pub name: String, #[serde(flatten)] pub mark: Mark, #[serde(flatten)] pub rest: BTreeMap<String, Value> }
                #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind")]
                pub enum Mark { $($variants)* }
            );
        };
    }
    marked!(one, Chip);
    marked!(two, Chip, Tattoo);
    let meta = one::Meta {
        name: String::new(),
        mark: one::Mark::Chip,
        rest: BTreeMap::from([("kind".to_owned(), json!("Chip"))]),
    };
    let row = one::Item {
        id: 1,
        meta: Some(meta),
    };
    let reason = Test::<one::V>::new()
        .run(|tx| tx.put(&row))
        .unwrap_err()
        .message;
    reason.assert_contains("give the map a field of its own");
    let added = refusal::<two::V>(&Test::<one::V>::new());
    added.assert_starts_with("items.meta has a new variant or flattened type");
    let removed = refusal::<one::V>(&Test::<two::V>::new());
    removed
        .assert_starts_with("items.meta has a variant or a flattened type that the new type lacks");
}
