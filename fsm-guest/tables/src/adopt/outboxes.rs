//! The checks of an activation for outboxes.

use std::collections::BTreeSet;

use rkv_fsm::stored::Span;
use rkv_tuple::{numbered, skip};
use schemars::SchemaGenerator;
use serde_json::json;

use super::Adoption;
use crate::columns::{Columns, Stored};
use crate::definition::{Definition, Layout, TableInfo};
use crate::json_schema::referred;
use crate::key::span_of;
use crate::outbox::operator::{WHOLE_DATA, misreading_of_row};
use crate::outbox::{self, OutboxInfo, Reply, calls};
use crate::shape::{Field, Fields, fields};

/// The most waiting messages, and bytes, that an activation reads of one outbox.
const READ_MESSAGES: u32 = 1_000;
const READ_BYTES: u32 = 1 << 20;

/// The keywords with which the schema of an object has more fields than its `properties`, as for a map or a flattened enum.
const OTHER_FIELDS: [&str; 6] = [
    "$ref",
    "oneOf",
    "anyOf",
    "allOf",
    "patternProperties",
    "additionalProperties",
];

/// The reasons for refusing the outboxes of a service.
pub(super) fn refusals(definition: &Definition) -> Vec<String> {
    let commands = calls::of(definition, calls::COMMANDS).map(|it| it.0);
    let generated = commands.chain(calls::of(definition, calls::QUERIES).map(|it| it.0));
    let is_taken = |name: &String| {
        definition
            .commands
            .iter()
            .any(|command| command.name == name)
            || definition.queries.iter().any(|query| query.name == name)
    };
    let taken = generated.filter(is_taken);
    let mut reasons: Vec<String> = taken
        .map(|name| format!("an outbox adds the function {name}: rename your own"))
        .collect();
    for (table, info) in outbox::all(definition) {
        let name = table.layout.name;
        if info.attempts == 0 {
            reasons.push(format!("the outbox {name} needs at least one attempt"));
        }
        let is_listed = |own: &&&str| {
            definition
                .tables
                .iter()
                .any(|table| table.layout.name == **own && OutboxInfo::of(table).is_none())
        };
        let unlisted = info.changes.iter().filter(|change| !is_listed(change));
        reasons.extend(unlisted.map(|it| {
            format!("the outbox {name} receives the changes of {it}: add that table to the service")
        }));
    }
    reasons
}

/// The fields of the data of messages. Data that is no plain object counts as one field.
fn fields_of(info: &OutboxInfo) -> Fields {
    let mut generator = SchemaGenerator::default();
    let schema = (info.data)(&mut generator);
    let (schema, types) = (schema.as_value(), generator.definitions());
    let own = referred(schema, types).map_or(schema, |it| it.1);
    let has_other_fields = |keyword: &&str| own.get(keyword).is_some_and(|it| it != false);
    match own["type"] == "object" && !OTHER_FIELDS.iter().any(has_other_fields) {
        true => {
            let mut all = fields(schema, types);
            for (name, field) in &mut all {
                field.allow_omission(&own["properties"][name]);
            }
            all
        }
        false => fields(
            &json!({ "properties": { WHOLE_DATA: schema }, "required": [WHOLE_DATA] }),
            types,
        ),
    }
}

impl Adoption<'_> {
    fn keys_of(&self, outbox: &Layout) -> Option<Span> {
        let place = self.catalog.tables.get(outbox.stored)?;
        Some(span_of(&numbered(place.id)))
    }

    /// The number of the oldest or the newest message in an outbox.
    fn waiting(&self, outbox: &Layout, is_newest: bool) -> Option<u64> {
        let mut page = self.map.page(&self.keys_of(outbox)?, is_newest, 1, 0);
        Some(outbox::number_of(skip(&page.pairs.pop()?.0, 1)))
    }

    /// Warns about the writes of a table that a feed misses. `stored` must not be updated yet.
    pub(super) fn warn_of_missed_writes(&mut self, layout: &Layout, stored: &mut Stored) {
        let (name, is_known) = (layout.name, stored.version > 0);
        let fed = std::mem::take(&mut stored.feeds);
        for feed in outbox::feeds(self.definition, layout).map(|it| it.layout) {
            stored.feeds.insert(feed.stored.to_owned());
            if is_known && !fed.contains(feed.stored) {
                self.warnings.push(format!(
                    "the outbox {} lacks the changes of {name} from before this version",
                    feed.name
                ));
            } else if is_known && layout.version > stored.version {
                self.warnings.push(format!(
                    "the conversion of {name} sends no messages to the outbox {}",
                    feed.name
                ));
            }
        }
    }

    /// Compares the type of an outbox's data with that of the waiting messages. `stored` must not be updated yet.
    pub(super) fn check_messages(&mut self, table: &TableInfo, stored: &mut Stored) {
        let Some(info) = OutboxInfo::of(table) else {
            return;
        };
        let (name, language) = (table.layout.name, self.definition.language);
        let [oldest, newest] = [false, true].map(|it| self.waiting(table.layout, it));
        let new = fields_of(info);
        self.note_way_back_of_messages(table.layout, &new, stored);
        let has_reader = Reply::of(table).is_some();
        let adds_replies = has_reader && !stored.takes_replies;
        stored.takes_replies = has_reader;
        stored.has_replies |= adds_replies;
        let earlier = std::mem::replace(&mut stored.last_message, newest);
        if oldest.is_none() {
            (stored.messages, stored.misread) = (Some(Columns::new(&new)), None);
            stored.extended.clear();
            self.place(table.layout).last_edited = None;
            return;
        }
        // A module of an earlier release erases these records, and leaves the messages.
        let is_forgotten = stored.messages.is_none();
        let old = stored.messages.get_or_insert_with(|| Columns::new(&new));
        if earlier < oldest {
            old.forget_earlier_modules();
            stored.misread = None;
            stored.extended.clear();
        }
        let extended: Vec<_> = extended_fields(old, &new).collect();
        let may_rename = adds_replies || !old.used().eq(new.keys()) || !extended.is_empty();
        stored.extended.extend(extended);
        let removed = match adds_replies {
            true => old.unread(&new),
            false => old.removed(&new),
        };
        self.warnings.extend(removed.iter().filter(|_| has_reader).map(|field| {
            format!("the function for replies no longer gets `{field}` of the messages that wait in {name}")
        }));
        let misfit = self.narrow_messages(table.layout, &new, old);
        let misfit = misfit.unwrap_or_default();
        let mut misreadings = old.misreadings(name, &new, language);
        if old.removed(&new).contains(&WHOLE_DATA) {
            misreadings.push("their type becomes a plain object".to_owned());
        }

        old.take_on(&new);
        let read = self.read_oldest(table, old);
        let last_edited = &mut self.place(table.layout).last_edited;
        let has_edited = read.unread_after.is_some() && read.unread_after < *last_edited;
        if is_forgotten {
            *last_edited = newest;
            self.warnings.extend(read.unread_after.map(|it| {
                format!("the type of the messages in {name} is not known: check the messages after number {it} with `rkv machine rows`")
            }));
        }
        let renamed = match read.misreading {
            Some(it) => (may_rename || has_reader || is_forgotten).then_some(it),
            None if !may_rename => None,
            None if has_edited && adds_replies => {
                Some("too many of them may be from an import or an edit to be checked".to_owned())
            }
            None => renamed_default(old, &stored.extended, &new).or_else(|| {
                read.unread_after?;
                possible_rename(old, &new, has_edited)
            }),
        };
        // A version that adds a function for replies must not inherit a change that was only warned about.
        let inherited = stored.misread.clone().filter(|_| has_reader);
        // A later activation finds these again, unless its type has corrected them.
        let recurring = old.misreadings(name, &new, language);
        let lasting = misreadings.iter().find(|it| !recurring.contains(it));
        stored.misread = lasting.cloned().or(stored.misread.take());
        let misread = misreadings.into_iter().next().or(renamed);
        // Without a function for replies, only the receiver reads the data, and may know both types.
        let messages = if has_reader {
            &mut self.reasons
        } else {
            &mut self.warnings
        };
        messages.extend(misread.or(inherited).map(|it| {
            format!("the messages that wait in {name} keep their old data, and {it}{misfit}: deliver them first, or add another outbox")
        }));
    }

    /// Reads the oldest messages with the type of this version, which `columns` must have taken on.
    fn read_oldest(&self, outbox: &TableInfo, columns: &Columns) -> Oldest {
        let Some(keys) = self.keys_of(outbox.layout) else {
            return Oldest::default();
        };
        let page = self.map.page(&keys, false, READ_MESSAGES, READ_BYTES);
        let number = |key: &[u8]| outbox::number_of(skip(key, 1));
        Oldest {
            misreading: page.pairs.iter().find_map(|(key, row)| {
                let it = misreading_of_row(columns, Reply::of(outbox), row)?;
                Some(format!("number {} {it}", number(key)))
            }),
            unread_after: page
                .pairs
                .last()
                .filter(|_| page.more)
                .map(|it| number(&it.0)),
        }
    }
}

/// The result of reading the oldest messages of an outbox.
#[derive(Default)]
struct Oldest {
    /// Describes a message that may be from before the rename of a field, or that the function for replies cannot read.
    misreading: Option<String>,
    /// The number of the last message that was read, if further messages wait.
    unread_after: Option<u64>,
}

/// The fields to which a version adds a nested field.
pub(super) fn extended_fields<'a>(
    old: &'a Columns,
    new: &'a Fields,
) -> impl Iterator<Item = String> + 'a {
    let adds_nested = |(name, new): &(&String, &Field)| {
        old.get(name)
            .is_some_and(|it| it.shape.defaults() < new.shape.defaults())
    };
    new.iter().filter(adds_nested).map(|it| it.0.clone())
}

/// Describes a field that a message may have under another name, for the messages that were not read. A rename can take several
/// versions, so any mixture of their fields counts. With `has_edited`, a message may have any fields.
fn possible_rename(columns: &Columns, new: &Fields, has_edited: bool) -> Option<String> {
    let has_unread = !columns.unread(new).is_empty();
    let (lacking, _) = new.iter().find(|(name, field)| {
        (has_unread && (!columns.is_in_all_rows(name) || field.shape.defaults() > 0))
            || (has_edited && (field.default.is_some() || field.shape.defaults() > 0))
    })?;
    Some(format!(
        "one of them may have another field instead of `{lacking}`"
    ))
}

/// Describes a former field that messages may omit, if a later field may have another default. The messages do not show such a rename.
fn renamed_default(columns: &Columns, extended: &BTreeSet<String>, new: &Fields) -> Option<String> {
    columns.unread(new).into_iter().find_map(|former| {
        let old = columns.get(former).filter(|it| it.may_be_omitted)?;
        new.iter().find_map(|(name, field)| {
            let change = if !columns.is_in_all_rows(name) && field.default != old.default {
                "become"
            } else if extended.contains(name) {
                "moved into"
            } else {
                return None;
            };
            Some(format!(
                "`{former}` may have {change} `{name}`, with another default"
            ))
        })
    })
}
