//! The checks of an activation for flattened `Option`s. The schema shows the fields of such an `Option` as optional, even the
//! required ones.

use std::cell::Cell;
use std::collections::BTreeSet;

use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::flattened_names::{self, Names};
use super::{notes, readers};
use crate::definition::is_builtin;
use crate::json_schema::{entries, items, parts, referred};

/// The fields of a flattened struct, which is usually in an `Option`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Flattened {
    pub(crate) all: Vec<String>,
    required: Vec<String>,
    /// The type of the `Option`, and of the fields in it at any depth, under names such as `Contact.email`.
    types: notes::Notes,
    /// The fields that the object around the `Option` has a second time.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    shared: BTreeSet<String>,
    /// Whether the struct is flattened without an `Option`. It then hides no error, and only `shared` is compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_plain: bool,
}

/// The note for the flattened field `name`, whose type `T` is written as `type_name`. Null unless `T` is an `Option` or a struct.
#[must_use]
pub fn flattened_fields<T: JsonSchema>(name: &str, type_name: &str) -> Value {
    thread_local! {
        /// `T` can contain the type whose schema needs this note.
        static IS_NESTED: Cell<bool> = const { Cell::new(false) };
    }
    flattened_names::register::<T>();
    if IS_NESTED.replace(true) {
        return Value::Null;
    }
    let mut generator = SchemaGenerator::default();
    let option = T::json_schema(&mut generator).to_value();
    IS_NESTED.set(false);
    let content = referred(&option["anyOf"][0], generator.definitions());
    let Some((_, schema)) = content.filter(|_| option["anyOf"][1]["type"] == "null") else {
        let all: Vec<_> = entries(&option["properties"]).map(|it| it.0).collect();
        let types = notes::field_types(&[&option]);
        return match all.is_empty() {
            true => Value::Null,
            false => json!({ "types": types, "all": all, "required": [], "is_plain": true }),
        };
    };
    let fields = || entries(&schema["properties"]);
    let required = fields().filter(|(name, field)| {
        field[notes::REQUIRED] == true || items(&schema["required"]).any(|it| it == *name)
    });
    let mut types = notes::field_types(&parts(&option, generator.definitions()));
    types.insert(name.to_owned(), type_name.to_owned());
    json!({
        "types": types,
        "all": fields().map(|it| it.0).collect::<Vec<_>>(),
        "required": required.map(|it| it.0).collect::<Vec<_>>(),
        "names": Names::in_schema(&option, generator.definitions()).fields,
        "reader": std::any::type_name::<T>(),
    })
}

impl Flattened {
    /// The flattened `Option`s in the parts of a schema.
    pub(crate) fn in_parts(parts: &[&Value]) -> Vec<Self> {
        // A field without a note of its names has its Rust name, which `rename_all` changes only in case and separators.
        let plain = |name: &str| name.replace(['_', '-'], "").to_lowercase();
        let mut options = Vec::new();
        for part in parts.chunks(1) {
            for (keyword, note) in notes::all(part) {
                let (Some(field), Ok(mut option)) =
                    (keyword.strip_prefix("flattened "), Self::deserialize(note))
                else {
                    continue;
                };
                // The notes of all variants are on their enum.
                let variant = field
                    .split_once('.')
                    .map(|it| it.0)
                    .filter(|it| it.contains("::"));
                let types = notes::field_types(part);
                let around = types
                    .keys()
                    .filter(|it| !option.types.contains_key(*it) && *it != field);
                let around = around.filter_map(|it| it.split_once('.'));
                let around = around.filter(|it| variant.is_none_or(|own| own == it.0));
                let around =
                    around.flat_map(|(owner, name)| notes::serde_names(part[0], owner, name));
                let around: BTreeSet<_> = around.map(plain).collect();
                option.shared = option
                    .all
                    .iter()
                    .filter(|it| around.contains(&plain(it)))
                    .cloned()
                    .collect();
                options.push(option);
            }
        }
        options
    }

    /// The members of an object with these schemas that belong to a flattened `Option` which is read as `None`, except those that are null.
    /// An `Option` with a deserializer of the author counts only with `includes_custom`, and if a required field is missing.
    pub(crate) fn unread_members<'a>(
        parts: &[&Value],
        object: &'a Value,
        includes_custom: bool,
    ) -> BTreeSet<&'a String> {
        let mut unread = BTreeSet::new();
        for (_, option) in notes::all(parts).filter(|it| it.0.starts_with("flattened ")) {
            let is_own = |name: &str| items(&option["names"]).any(|it| it == name);
            let mut required = items(&option["required"]).filter_map(Value::as_str);
            let is_unread = (includes_custom && required.any(|it| object.get(it).is_none()))
                || readers::named(&option["reader"])
                    .is_some_and(|reads| !reads(&readers::input(object, &is_own)));
            let own = entries(object).filter(|it| is_unread && is_own(it.0) && !it.1.is_null());
            unread.extend(own.map(|it| it.0));
        }
        unread
    }

    /// Describes a stored field that this `Option` would drop. `was_declared` tells the fields of the stored object, and `former`
    /// has the flattened `Option`s of the module that has written it.
    pub(crate) fn loss(
        &self,
        was_declared: impl Fn(&str) -> bool,
        former: &[Self],
    ) -> Option<String> {
        if former.contains(self) && self.all.iter().all(|it| was_declared(it)) {
            return None;
        }
        let mut stored = self.all.iter().filter(|it| was_declared(it));
        stored.find_map(|stored| {
            let is_own = |it: &&Self| it.is_plain == self.is_plain && it.all.contains(stored) && it.all.iter().all(|it| was_declared(it));
            let own = former.iter().filter(is_own).max_by_key(|it| it.all.len());
            if self.required.is_empty() && own.is_some_and(|it| !it.required.is_empty()) {
                return Some(format!("the flattened `Option` with `{stored}` has no required field left, and would read `None` as `Some`"));
            }
            if let Some(name) = own.and_then(|it| self.shared.difference(&it.shared).next()) {
                return Some(format!("a new field `{name}` would take the stored value of that field in a flattened struct"));
            }
            let may_lack = |name: &&String| {
                !was_declared(name) || own.is_some_and(|it| !it.required.contains(name))
            };
            let mut others = self.required.iter().filter(|it| *it != stored);
            let added = others.find(may_lack)?;
            Some(format!("a flattened `Option` would lose `{stored}`, because it needs a default for `{added}`"))
        })
    }

    /// Describes a field in the `former` options that is renamed, or gets another type of the author. Such a type can be stricter
    /// than its schema. An `Option` with a deserializer of the author would then read `None` without an error.
    pub(crate) fn retyping(options: &[Self], former: &[Self]) -> Option<String> {
        // Types in different modules can have the same name, so first pair the options that have not changed.
        let mut changed: Vec<_> = options.iter().filter(|it| !it.is_plain).collect();
        let mut stored = Vec::new();
        for old in former.iter().filter(|it| !it.is_plain) {
            match changed.iter().position(|it| *it == old) {
                Some(at) => _ = changed.remove(at),
                None => stored.extend(&old.types),
            }
        }
        let (name, old) = stored.into_iter().find(|(name, old)| {
            let mut types = changed.iter().filter_map(|it| it.types.get(*name));
            !changed.is_empty() && !types.any(|new| own_types(new).eq(own_types(old)))
        })?;
        Some(format!(
            "a flattened `Option` could hide the values that its new types cannot read, so `{name}: {old}` must keep these names"
        ))
    }
}

/// The types in the name of a type, without their modules. A type that is not the author's is `None`.
fn own_types(name: &str) -> impl Iterator<Item = Option<&str>> {
    let paths = name.split(|it: char| !it.is_alphanumeric() && !"_:".contains(it));
    let names = paths.filter_map(|it| it.rsplit(':').next());
    let is_own = |it: &&str| !is_builtin(it) && !["BTreeMap", "HashMap", "VecDeque"].contains(it);
    names
        .filter(|it| !["", "Option", "Box"].contains(it))
        .map(move |it| Some(it).filter(is_own))
}
