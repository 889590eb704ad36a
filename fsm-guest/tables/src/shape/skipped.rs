//! The defaults of nested fields with `skip_serializing_if`. Stored values lack such a field, so its default is data.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Field, Form};
use crate::json_schema::{entries, items};
use crate::notes;
use crate::text::brief;

/// The skipped defaults of a struct or a tuple as JSON, under the names of its parts.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
pub(super) struct Defaults(notes::Notes);

/// Modules of earlier releases did not record these defaults, so they must not make two forms differ.
impl PartialEq for Defaults {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Defaults {
    pub(super) fn of(schema: &Value) -> Self {
        let named =
            entries(&schema["properties"]).map(|(name, it)| (format!("properties/{name}"), it));
        let listed = items(&schema["prefixItems"]).enumerate();
        let parts = named.chain(listed.map(|(at, it)| (format!("prefixItems/{at}"), it)));
        let noted =
            |(part, it): (String, &Value)| Some((part, it[notes::DEFAULT].as_str()?.to_owned()));
        Self(parts.filter_map(noted).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Field {
    /// Records that this field can be omitted if it has a default. `schema` is that of the field.
    pub(crate) fn allow_omission(&mut self, schema: &Value) {
        if let Some(noted) = schema[notes::DEFAULT].as_str() {
            let default = serde_json::from_str(noted).unwrap_or_else(|_| Value::from(noted));
            self.default = Some(default.to_string());
        }
        self.may_be_omitted = self.default.is_some();
    }

    /// If a missing nested field would be read as another value than by `old`, that change as text.
    pub(crate) fn changed_default(&self, old: &Self) -> Option<String> {
        // A module of an earlier release has left no notes at all.
        (!old.inner_types.is_empty()).then(|| self.shape.find_change(&old.shape, &in_form))?
    }
}

fn in_form(new: &Form, old: &Form) -> Option<String> {
    old.parts.keys().find_map(|part| {
        let name = part.split_once('/').map_or(&**part, |it| it.1);
        Some(format!("`{name}` {}", change(new, old, part)?))
    })
}

/// How the default of a part has changed, as text to follow the name of the part.
pub(super) fn change(new: &Form, old: &Form, part: &str) -> Option<String> {
    let default = default_of(new, part);
    let former = default_of(old, part).filter(|it| Some(it) != default.as_ref())?;
    let former = brief(&former.to_string());
    Some(match default.map(|it| brief(&it.to_string())) {
        Some(default) => format!("would read as {default} instead of {former}"),
        None => format!("would no longer read as {former}"),
    })
}

/// The value of a part if it is missing. `None` for a required part.
fn default_of(form: &Form, part: &str) -> Option<Value> {
    let noted = form
        .skipped
        .0
        .get(part)
        .and_then(|it| serde_json::from_str(it).ok());
    noted.or_else(|| form.rules.get(form.default_rule(part)?).cloned())
}

/// Whether `rule` is a default that both forms have in effect. A skipped default is only in the notes.
pub(super) fn is_same_default(new: &Form, old: &Form, rule: &str) -> bool {
    rule.strip_prefix("default/").is_some_and(|name| {
        let part = format!("properties/{name}");
        default_of(new, &part) == default_of(old, &part)
    })
}
