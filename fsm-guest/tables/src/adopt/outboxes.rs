//! The checks of an activation for outboxes.

use schemars::SchemaGenerator;
use serde_json::json;

use super::Adoption;
use super::columns::{Columns, Stored};
use crate::definition::{Definition, TableInfo};
use crate::outbox::operator::WHOLE_DATA;
use crate::outbox::{self, OutboxInfo, calls};
use crate::shape::{Fields, fields};

/// The reasons for refusing the outboxes of a service.
pub(super) fn refusals(definition: &Definition) -> Vec<String> {
    let commands = calls::of(definition, calls::COMMANDS).map(|it| it.0);
    let generated = commands.chain(calls::of(definition, calls::QUERIES).map(|it| it.0));
    let is_taken = |name: &String| {
        definition.commands.iter().any(|it| it.name == name)
            || definition.queries.iter().any(|it| it.name == name)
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
                .any(|it| it.layout.name == **own && OutboxInfo::of(it).is_none())
        };
        let unlisted = info.changes.iter().filter(|it| !is_listed(it));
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
    let own = fields(schema.as_value(), generator.definitions());
    match own.is_empty() {
        true => fields(
            &json!({ "properties": { WHOLE_DATA: schema }, "required": [WHOLE_DATA] }),
            generator.definitions(),
        ),
        false => own,
    }
}

impl Adoption<'_> {
    /// Warns about writes that a feed misses, and compares the type of an outbox's data with that of the waiting messages.
    /// `stored` must not be updated yet.
    pub(super) fn check_messages(&mut self, table: &TableInfo, stored: &mut Stored) {
        let (layout, name, is_known) = (table.layout, table.layout.name, stored.version > 0);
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
        let Some(info) = OutboxInfo::of(table) else {
            return;
        };
        stored.has_replies |= info.reply.is_some();
        let new = fields_of(info);
        let Some(old) = stored
            .messages
            .as_mut()
            .filter(|_| self.rows(layout.stored, 1) > 0)
        else {
            (stored.messages, stored.misread) = (Some(Columns::new(&new)), None);
            return;
        };
        let (added, removed) = (old.added(&new).join(", "), old.removed(&new).join(", "));
        let is_rename = !added.is_empty() && !removed.is_empty();
        let misread = match is_rename {
            true => Some(format!("{name} loses {removed} and gains {added}")),
            false => old
                .misreadings(name, &new, self.definition.language)
                .into_iter()
                .next(),
        };
        // A version that adds a function for replies must not inherit a change that was only warned about.
        let inherited = stored.misread.clone().filter(|_| info.reply.is_some());
        stored.misread = misread.clone().or(stored.misread.take());
        // Without a function for replies, only the receiver reads the data, and may know both types.
        let messages = if info.reply.is_some() {
            &mut self.reasons
        } else {
            &mut self.warnings
        };
        messages.extend(misread.or(inherited).map(|it| {
            format!("the messages that wait in {name} keep their old data, and {it}: deliver them first, or add another outbox")
        }));
        old.take_on(&new);
    }
}
