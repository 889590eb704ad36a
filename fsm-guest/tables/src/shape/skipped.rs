//! The defaults of nested fields with `skip_serializing_if`. Stored values lack such a field, so its default is data.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Field, Form, Shape, entries, notes};
use crate::call::brief;

/// The skipped defaults of an object as JSON, by property.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
pub(super) struct Defaults(notes::Notes);

/// Modules of earlier releases did not record these defaults, so they must not make two forms differ.
impl PartialEq for Defaults {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Defaults {
    pub(super) fn of(object: &Value) -> Self {
        let noted = |(name, property): (&String, &Value)| {
            Some((name.clone(), property[notes::DEFAULT].as_str()?.to_owned()))
        };
        Self(entries(&object["properties"]).filter_map(noted).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// An optional property without a note is an `Option`, or has its default among the rules of its form.
    fn get(&self, property: &str) -> &str {
        self.0.get(property).map_or("null", String::as_str)
    }
}

impl Field {
    /// If a missing nested field would be read as another value than by `old`, that change as text.
    pub(crate) fn changed_default(&self, old: &Self) -> Option<String> {
        // A module of an earlier release has left no notes at all.
        (!old.inner_types.is_empty()).then(|| in_shape(&self.shape, &old.shape))?
    }
}

fn in_shape(new: &Shape, old: &Shape) -> Option<String> {
    let mut forms = old.0.iter();
    forms.find_map(|old| in_form(new.0.iter().find(|it| it.reads(old))?, old))
}

fn in_form(new: &Form, old: &Form) -> Option<String> {
    old.parts.iter().find_map(|(part, shape)| {
        let property = part.strip_prefix("properties/");
        let defaults = property.map(|name| (name, new.skipped.get(name), old.skipped.get(name)));
        match defaults.filter(|(_, new, old)| new != old) {
            Some((name, new, old)) => Some(format!(
                "`{name}` would read as {} instead of {}",
                brief(new),
                brief(old)
            )),
            None => in_shape(new.parts.get(part)?, shape),
        }
    })
}
