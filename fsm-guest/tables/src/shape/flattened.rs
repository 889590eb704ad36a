//! Compares the flattened maps and `Option`s of two shapes.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Field, Form, Shape};
use crate::heuristics::flattened_options::Flattened;
use crate::json_schema::Types;

/// The values of a flattened map, if the form has no part for them: they can be any JSON, or the map is beside a flattened enum.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
pub(super) struct Others(Option<Shape>);

/// Modules of earlier releases did not record these values, so they must not make two forms differ.
impl PartialEq for Others {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Others {
    pub(super) fn of<'a>(schema: &Value, types: &'a Types, path: &mut Vec<&'a String>) -> Self {
        let any = schema.get("additionalProperties").filter(|it| **it == true);
        let values = any.or(schema
            .get("unevaluatedProperties")
            .filter(|it| **it != false));
        Self(values.map(|it| Shape::of(it, types, path)))
    }

    pub(super) fn is_none(&self) -> bool {
        self.0.is_none()
    }

    fn loss(&self, old: &Self) -> Option<String> {
        let old = old.0.as_ref()?;
        match &self.0 {
            None => Some(
                "the entries of a flattened map are stored, and the new type lacks that map"
                    .to_owned(),
            ),
            Some(new) if new.reads(old) => None,
            Some(new) => Some(format!(
                "the values of a flattened map are stored as `{old}`, which `{new}` does not read"
            )),
        }
    }
}

impl Field {
    /// If a flattened `Option` or map of this field could drop values of `old`, the cause as text.
    pub(crate) fn flattened_loss(&self, old: &Self) -> Option<String> {
        let has = |form: &Form, name: &str| form.parts.contains_key(&format!("properties/{name}"));
        let loss = self.flattened.iter().find_map(|option| {
            let in_form = |new: &Form, stored: &Form| {
                let is_here = option.all.iter().all(|it| has(new, it));
                is_here.then(|| option.loss(|it| has(stored, it), &old.flattened))?
            };
            self.shape.find_change(&old.shape, &in_form)
        });
        let of_map = |new: &Form, stored: &Form| {
            let added = new
                .parts
                .keys()
                .filter(|it| !stored.parts.contains_key(*it));
            let added = added
                .filter_map(|it| it.strip_prefix("properties/"))
                .find(|_| !stored.others.is_none());
            let taken = added
                .map(|it| format!("the new field `{it}` would take an entry of a flattened map"));
            new.others.loss(&stored.others).or(taken)
        };
        loss.or_else(|| self.shape.find_change(&old.shape, &of_map))
            .or_else(|| Flattened::retyping(&self.flattened, &old.flattened))
    }
}
