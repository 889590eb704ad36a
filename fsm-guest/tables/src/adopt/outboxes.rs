//! The checks of an activation for outboxes.

use rkv_tuple::{numbered, skip};
use schemars::SchemaGenerator;
use serde_json::json;

use super::Adoption;
use super::columns::{Columns, Stored};
use crate::definition::{Definition, TableInfo};
use crate::key::span_of;
use crate::outbox::operator::{WHOLE_DATA, renamed_field};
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
    /// The number and the row of the oldest or the newest message in the outbox with this stored name.
    fn waiting(&self, outbox: &str, is_newest: bool) -> Option<(u64, Vec<u8>)> {
        let keys = span_of(&numbered(self.catalog.tables.get(outbox)?.id));
        let (key, row) = self.map.page(&keys, is_newest, 1, 0).pairs.pop()?;
        Some((outbox::number_of(skip(&key, 1)), row))
    }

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
        let adds_replies = info.reply.is_some() && !stored.has_replies;
        stored.has_replies |= adds_replies;
        let new = fields_of(info);
        let [waiting, newest] = [false, true].map(|it| self.waiting(layout.stored, it));
        let earlier = std::mem::replace(&mut stored.last_message, newest.map(|it| it.0));
        let Some((old, (oldest, row))) = stored.messages.as_mut().zip(waiting) else {
            (stored.messages, stored.misread) = (Some(Columns::new(&new)), None);
            return;
        };
        if earlier.is_none_or(|it| it < oldest) {
            old.forget_earlier_modules();
            stored.misread = None;
        }
        let (added, removed) = (old.added(&new).join(", "), old.removed(&new).join(", "));
        let is_rename = !added.is_empty() && !removed.is_empty();
        let misreadings = match is_rename {
            true => vec![format!("{name} loses {removed} and gains {added}")],
            false => old.misreadings(name, &new, self.definition.language),
        };
        old.take_on(&new);
        // A version that adds a function for replies must not inherit a change that was only warned about.
        let inherited = stored.misread.clone().filter(|_| info.reply.is_some());
        // A later activation finds these again, unless its type has corrected them.
        let recurring = old.misreadings(name, &new, self.definition.language);
        let lasting = misreadings.iter().find(|it| !recurring.contains(it));
        stored.misread = lasting.cloned().or(stored.misread.take());
        // So far, an import has accepted any data. Its messages are the oldest ones.
        let imported = renamed_field(old, &row).filter(|_| adds_replies);
        let imported = imported.map(|it| format!("the oldest one {it}"));
        let misread = misreadings.into_iter().next().or(imported);
        // Without a function for replies, only the receiver reads the data, and may know both types.
        let messages = if info.reply.is_some() {
            &mut self.reasons
        } else {
            &mut self.warnings
        };
        messages.extend(misread.or(inherited).map(|it| {
            format!("the messages that wait in {name} keep their old data, and {it}: deliver them first, or add another outbox")
        }));
    }
}
