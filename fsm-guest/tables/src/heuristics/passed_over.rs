//! Finds the members that are dropped when an untagged enum passes over a variant with a wrong value.

use serde_json::{Value, json};

use super::applicable::{Applicable, Path};
use crate::json_schema::{Types, constants, entries, items, referred};

/// The members of `value`, at any depth, that only the earlier of two variants declares. Empty if the members show that the sender
/// means the later variant, as in `{"id": "", "error": "declined"}`.
pub(super) fn members(variants: [&Value; 2], value: &Value, types: &Types) -> Vec<Path> {
    let mut search = Search {
        types,
        path: Vec::new(),
        found: Vec::new(),
        has_tag: false,
        selects_later: false,
    };
    search.compare(variants.map(Some), value);
    match search.selects_later && !search.has_tag {
        true => Vec::new(),
        false => search.found,
    }
}

struct Search<'a> {
    types: &'a Types,
    path: Path,
    found: Vec<Path>,
    /// Whether a member has the only value that the earlier variant allows for it.
    has_tag: bool,
    /// Whether a member is declared by the later variant alone, or fits only that variant.
    selects_later: bool,
}

impl Search<'_> {
    /// Compares the schemas that the earlier and the later variant have for `value`. The parser has bounded the depth of `value`.
    fn compare(&mut self, schemas: [Option<&Value>; 2], value: &Value) {
        const ANY: &Value = &Value::Bool(true);
        if schemas[0] == schemas[1] || is_empty(value) {
            return;
        }
        let [earlier, later] = schemas.map(|it| Applicable::of(it?, value, self.types));
        let mut parts = earlier.iter().flat_map(|it| &it.parts);
        // An enum with documented variants has a constant for each one.
        let is_choice = parts.clone().any(|it| items(&it["oneOf"]).nth(1).is_some());
        self.has_tag |= !is_choice && parts.any(|it| constants(it) == [value]);
        // An object with a missing field is a wrong value of the earlier variant.
        let takes_objects = |it| {
            referred(it, self.types).map_or(it, |it| it.1)["type"]
                .as_str()
                .is_none_or(|it| it == "object")
        };
        let lacks_field = value.is_object() && schemas[0].is_some_and(takes_objects);
        self.selects_later |=
            schemas[0].is_none() || (earlier.is_none() && later.is_some() && !lacks_field);
        if schemas[1].is_none() {
            self.found.push(self.path.clone());
        }
        if schemas.contains(&None) {
            return;
        }
        // A value that does not fit may have a deserializer of the author, which reads all of it.
        let both = [earlier, later].map(|it| it.filter(|it| !it.is_untyped()));
        for (at, item) in items(value).enumerate() {
            self.path.push(at.to_string());
            self.compare(
                both.each_ref()
                    .map(|it| it.as_ref().and_then(|it| it.item(at)).or(Some(ANY))),
                item,
            );
            self.path.pop();
        }
        for (name, member) in entries(value) {
            self.path.push(name.clone());
            self.compare(
                both.each_ref()
                    .map(|it| it.as_ref().map_or(Some(ANY), |it| it.member(name))),
                member,
            );
            self.path.pop();
        }
    }
}

/// Many senders write these values in place of an absent member.
fn is_empty(value: &Value) -> bool {
    value.is_null() || *value == "" || *value == json!([]) || *value == json!({})
}
