//! Records which fields the stored rows of a table can have, and checks whether a new struct can read them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::definition::{FieldInfo, Layout, is_builtin};
use crate::language::Language;
use crate::shape::{Field, Fields, Shape};
use crate::text::brief;

/// The tables that all modules so far have declared, and the calls of the latest module.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Shapes {
    pub(crate) tables: BTreeMap<String, Stored>,
    /// The arguments of each command and query of the latest module, under a name such as `command hold`.
    pub(crate) calls: BTreeMap<String, Fields>,
}

/// The stored definition of a table.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Stored {
    /// The name that the latest module with this table has given it. Empty after a module of an earlier release.
    #[serde(default)]
    pub(crate) name: String,
    pub(crate) version: u32,
    pub(crate) key: Vec<String>,
    pub(crate) columns: Columns,
    /// The columns of the table's previous version. The conversion reads the used ones.
    pub(crate) former: Columns,
    pub(crate) indexes: BTreeMap<String, StoredIndex>,
    /// Whether the latest module declares the table.
    pub(crate) is_used: bool,
    /// [`FieldInfo::type_name`] of each field, by its stored name. Empty after a module of an earlier release.
    #[serde(default)]
    pub(crate) type_names: BTreeMap<String, String>,
    /// The stored names of the fields whose values a confirmed switch may change or lose, until such a field gets other types.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) accepted: BTreeSet<String>,
    /// For an outbox, the fields that the data of its messages can have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) messages: Option<Columns>,
    /// The highest number among the messages that waited at the latest activation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_message: Option<u64>,
    /// How an accepted change of [`Self::messages`] misreads the messages that waited then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) misread: Option<String>,
    /// The fields of [`Self::messages`] in which waiting messages may lack a nested field that a later module has added.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) extended: BTreeSet<String>,

    /// Whether any module has had a function for the replies of this outbox.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_replies: bool,
    /// Whether the latest module with this outbox has such a function.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) takes_replies: bool,
    /// The stored names of the outboxes to which the latest module with this table has sent its writes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) feeds: BTreeSet<String>,
}

impl Stored {
    /// The fields of the key and of the indexes.
    pub(crate) fn carried(&self) -> impl Iterator<Item = &String> {
        let indexed = self.indexes.values().flat_map(|index| &index.fields);
        let all = self.key.iter().chain(indexed);
        all.filter(|name| self.columns.get(name).is_some())
    }

    pub(crate) fn unaccepted<'a>(&self, names: impl Iterator<Item = &'a String>) -> Vec<String> {
        let others = names.filter(|name| !self.accepted.contains(*name));
        others.cloned().collect()
    }

    pub(crate) fn take_type_names(&mut self, layout: &Layout) {
        let names = layout
            .fields
            .iter()
            .map(|field| (field.stored.to_owned(), field.type_name.to_owned()));
        self.type_names.extend(names);
    }

    /// If the field or one of its nested fields gets another type, that change as text to follow the name of the field.
    pub(crate) fn retyping(&self, field: &FieldInfo, fields: &Fields) -> Option<String> {
        if self.type_names.get(field.stored)? != field.type_name {
            return Some(format!("becomes `{}`", field.type_name));
        }
        if let Some(key) = self.lost_map_key(field.stored, fields) {
            return Some(format!("no longer has the map key `{key}`"));
        }
        let old = &self.columns.get(field.stored)?.inner_types;
        let mut inner = fields.get(field.stored)?.inner_types.iter();
        let (name, new) = inner.find(|(name, new)| {
            !is_builtin(new) && old.get(*name).is_some_and(|old| old != *new)
        })?;
        Some(format!("contains `{name}`, which becomes `{new}`"))
    }

    /// A variant that stored maps in a field can have as a key, and that the field's new enums lack.
    pub(crate) fn lost_map_key(&self, name: &str, fields: &Fields) -> Option<&String> {
        let new = Some(&fields.get(name)?.map_keys).filter(|it| !it.is_empty())?;
        let mut old = self.columns.get(name)?.map_keys.iter();
        old.find_map(|(owner, variants)| {
            variants.iter().find(|variant| match new.get(owner) {
                Some(same) => !same.contains(*variant),
                // The enum may have been renamed.
                None => new.values().all(|it| !it.contains(*variant)),
            })
        })
    }

    /// Whether, by the schemas, the new type of a field reads every stored value and sorts it at the same place.
    pub(crate) fn keeps_order(&self, name: &str, fields: &Fields) -> bool {
        let both = fields.get(name).zip(self.columns.get(name));
        both.is_some_and(|(new, old)| {
            new.shape.reads(&old.shape) && new.shape.aliases().eq(old.shape.aliases())
        })
    }

    /// Like [`Self::keeps_order`], but also false if the field gets another type that the author has defined.
    pub(crate) fn packs_alike(&self, layout: &Layout, name: &str, fields: &Fields) -> bool {
        let is_unknown = |field: &FieldInfo| {
            let is_known =
                field.is_builtin() && self.type_names.get(name).is_some_and(|it| is_builtin(it));
            field.stored == name && self.retyping(field, fields).is_some() && !is_known
        };
        self.keeps_order(name, fields) && !layout.fields.iter().any(is_unknown)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredIndex {
    pub(crate) fields: Vec<String>,
    pub(crate) unique: bool,
}

/// The fields that stored rows can have, including fields that a later module has removed.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Columns(BTreeMap<String, Column>);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Column {
    field: Field,
    /// Whether every module that has written rows had this field.
    is_in_all_rows: bool,
    /// Whether the latest module has this field.
    is_used: bool,
}

impl Columns {
    /// The columns of a table in which every row has exactly these fields.
    pub(crate) fn new(fields: &Fields) -> Self {
        let column = |field: &Field| Column {
            field: field.clone(),
            is_in_all_rows: true,
            is_used: true,
        };
        let columns = fields.iter().map(|(name, it)| (name.clone(), column(it)));
        Self(columns.collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Field> {
        self.0.get(name).map(|column| &column.field)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub(crate) fn is_in_all_rows(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|column| column.is_in_all_rows)
    }

    /// Why a struct with these fields would misread a stored row. `owner` is the name of the struct in messages.
    pub(crate) fn misreadings(
        &self,
        owner: &str,
        fields: &Fields,
        language: Language,
    ) -> Vec<String> {
        let reasons = fields.iter().filter_map(|(name, new)| {
            let old = self.0.get(name);
            if let Some(misreading) =
                old.and_then(|old| new.shape.misreading(&old.field.shape, language))
            {
                return Some(format!("{owner}.{name}{misreading}"));
            }
            if let Some(change) = old.and_then(|old| new.changed_default(&old.field)) {
                return Some(format!(
                    "in {}.{name}, {change} where it is missing",
                    owner.trim_start_matches("in ")
                ));
            }

            let reason = match (old.map(|it| &it.field), &new.default) {
                _ if old.is_some_and(|old| old.is_in_all_rows && !old.field.may_be_omitted) => {
                    return None;
                }
                (Some(old), None) if old.may_be_omitted => {
                    "is required, and may have been omitted".to_owned()
                }
                (_, None) => format!(
                    "is required, and stored rows may lack it ({} reads them)",
                    language.optional()
                ),
                (
                    Some(Field {
                        default: Some(old), ..
                    }),
                    Some(new),
                ) if old != new => {
                    let (old, new) = (brief(old), brief(new));
                    format!("would read as {new} instead of {old} in the rows that lack it")
                }
                _ => return None,
            };
            Some(format!("{owner}.{name} {reason}"))
        });
        reasons.collect()
    }

    /// The names in `fields` that no earlier module had.
    pub(crate) fn added<'a>(&self, fields: &'a Fields) -> Vec<&'a str> {
        let names = fields.keys().filter(|name| !self.0.contains_key(*name));
        names.map(String::as_str).collect()
    }

    /// The fields that stored rows may have, and that are missing from `fields`.
    pub(crate) fn unread(&self, fields: &Fields) -> Vec<&str> {
        let names = self.0.keys().filter(|name| !fields.contains_key(*name));
        names.map(String::as_str).collect()
    }

    /// The fields of the latest module.
    pub(crate) fn used(&self) -> impl Iterator<Item = &str> {
        let used = self.0.iter().filter(|(_, column)| column.is_used);
        used.map(|(name, _)| name.as_str())
    }

    /// The fields of the latest module that are missing from `fields`.
    pub(crate) fn removed(&self, fields: &Fields) -> Vec<&str> {
        self.used()
            .filter(|name| !fields.contains_key(*name))
            .collect()
    }

    /// Records that the latest module has written all rows.
    pub(crate) fn forget_earlier_modules(&mut self) {
        self.0.retain(|_, column| column.is_used);
        self.0.values_mut().for_each(|it| it.is_in_all_rows = true);
    }

    /// Records the result of a check of all rows: the values of a field have a narrower `shape`, or no row lacks the field.
    pub(crate) fn narrow(&mut self, name: &str, shape: Option<&Shape>, is_in_all_rows: bool) {
        if let Some(column) = self.0.get_mut(name) {
            column.is_in_all_rows |= is_in_all_rows;
            if let Some(shape) = shape {
                column.field.shape = shape.clone();
            }
        }
    }

    /// Records that a conversion reads only these fields.
    pub(crate) fn use_only(&mut self, fields: &Fields) {
        for (name, column) in &mut self.0 {
            column.is_used = fields.contains_key(name);
        }
    }

    /// Records that new rows have these fields. Returns the names of the other fields, which old rows may still have.
    pub(crate) fn take_on(&mut self, fields: &Fields) -> Vec<String> {
        for (name, mut new) in Self::new(fields).0 {
            new.is_in_all_rows = self.0.get(&name).is_some_and(|old| old.is_in_all_rows);
            self.0.insert(name, new);
        }
        let others = self.0.iter_mut();
        let others = others.filter(|(name, _)| !fields.contains_key(*name));
        let keep = |(name, column): (&String, &mut Column)| {
            (column.is_in_all_rows, column.is_used) = (false, false);
            name.clone()
        };
        others.map(keep).collect()
    }
}

/// Warnings about calls that the latest module accepted and the new module would refuse.
pub(crate) fn broken_calls(
    old: &BTreeMap<String, Fields>,
    new: &BTreeMap<String, Fields>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (call, old) in old {
        let Some(new) = new.get(call) else {
            warnings.push(format!("the {call} is removed"));
            continue;
        };
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            warnings.push(format!("the {call} no longer takes `{name}`"));
        }
        for (name, new) in new {
            let old = old.get(name);
            if old.is_some_and(|old| !new.shape.reads(&old.shape)) {
                warnings.push(format!("the {call} takes another type for `{name}`"));
            } else if new.default.is_none() && old.is_none_or(|old| old.default.is_some()) {
                warnings.push(format!("the {call} now requires `{name}`"));
            }
        }
    }
    warnings
}
