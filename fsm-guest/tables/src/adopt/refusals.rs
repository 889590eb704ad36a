//! The reasons for refusing a module that follow from its declarations alone.

use crate::columns::{Columns, Stored};
use crate::definition::{Definition, Layout};
use crate::language::Language;
use crate::outbox::OutboxInfo;
use crate::schema::TableFields;

/// Why the module cannot use the stored rows of a table.
pub(super) fn of_table(
    layout: &Layout,
    new: &TableFields,
    stored: &Stored,
    is_converting: bool,
    language: Language,
) -> Vec<String> {
    let (name, version, next) = (layout.name, stored.version, stored.version + 1);
    let fields = &new.fields;
    let floats = fields.iter().filter(|(_, field)| field.shape.has_float());
    let floats =
        floats.map(|(it, _)| format!("{name}.{it} has a float, and JSON has no NaN: use `Finite`"));
    let mut reasons: Vec<String> = floats.collect();
    if layout.stored_names(layout.key) != stored.key
        || !stored.key.iter().all(|it| stored.keeps_order(it, fields))
    {
        let key = stored.key.join(", ");
        reasons.push(format!(
            "the key of {name} is ({key}), and its fields, types and variant names cannot change: copy the rows to a new table"
        ));
    }
    let of_former = |columns: &Columns, missing: String| {
        let Some(former) = &new.former else {
            return vec![missing];
        };
        let mut reasons = columns.misreadings(&format!("in `from`, {name}"), former, language);
        let (unknown, unread) = (
            columns.added(former).join(", "),
            columns.unread(former).join(", "),
        );
        if !unknown.is_empty() && !unread.is_empty() {
            reasons.push(format!(
                "in `from`, {name} reads {unknown}, which no row has, and would lose {unread}: use the stored names"
            ));
        }
        reasons
    };
    if layout.version == version {
        let mut misread = stored.columns.misreadings(name, fields, language);
        let taken = layout
            .renamed()
            .filter(|it| stored.columns.get(it.name).is_some());
        misread.extend(taken.map(|it| {
            format!("{name}.{} cannot be the new name of {}, because rows may have another field of that name", it.name, it.stored)
        }));
        let (added, removed) = (stored.columns.added(fields), stored.columns.removed(fields));
        if let ([_, ..], [first, ..]) = (&added[..], &removed[..]) {
            let (added, removed) = (added.join(", "), removed.join(", "));
            misread.push(format!(
                "{name} loses {removed} and gains {added}, which looks like a rename (declare one with \
                 {}, or ship the two changes one after the other)",
                language.field_alias(first)
            ));
        }
        if !misread.is_empty() {
            misread.push(format!(
                "to convert the rows, write {}",
                language.conversion(name, next)
            ));
        }
        reasons.extend(misread);
        if is_converting {
            let missing = format!("the rows of {name} are still being converted: keep `from`");
            reasons.extend(of_former(&stored.former, missing));
            // Its values would stay only in the rows that are converted already.
            let early = removed
                .iter()
                .filter(|it| stored.columns.is_in_all_rows(it));
            reasons.extend(early.map(|it| {
                format!("the rows of {name} are still being converted: remove {it} after that job")
            }));
        }
    } else if layout.version != next {
        let own = layout.version;
        reasons.push(format!(
            "{name} is stored in version {version}, so only versions {version} and {next} can read it, not {own}"
        ));
    } else if is_converting {
        reasons.push(format!(
            "the rows of {name} are still being converted to version {version}: wait for that job"
        ));
    } else {
        let missing = format!(
            "version {next} of {name} needs {}, for the stored rows",
            language.former()
        );
        reasons.extend(of_former(&stored.columns, missing));
    }
    reasons
}

/// Refuses to replace the table `name`, which has rows, by a `new` table that has its latest name, or all of its fields
/// and the same key.
pub(super) fn renamed_table(
    name: &str,
    stored: &Stored,
    new: &[(&Layout, &TableFields)],
    definition: &Definition,
) -> Option<String> {
    let is_alike = |(layout, new): &&(&Layout, &TableFields)| {
        [layout.name, layout.stored].contains(&stored.name.as_str())
            || layout.stored_names(layout.key) == stored.key
                && stored.columns.removed(&new.fields).is_empty()
    };
    let layout = new.iter().find(is_alike)?.0;
    let (new, language) = (layout.name, definition.language);
    let alias = match definition.table(layout.stored).and_then(OutboxInfo::of) {
        Some(_) => format!("the option `alias` of the outbox {new}"),
        None => language.table_alias(new, name),
    };
    Some(format!(
        "the table {name} is removed and {new} is added, which looks like a rename: declare one with \
         {alias}, or delete the old rows with {}",
        language.dropping(name)
    ))
}
