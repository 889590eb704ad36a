//! Checks the rows that an operator sends.

use std::cell::OnceCell;

use rkv_tuple::TAG;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::columns::Shapes;
use crate::definition::{Layout, Row, TableInfo};
use crate::failure::{FIRST_OWN, MALFORMED};
use crate::key::{has_null, shown};
use crate::layout::{self, Import, SHAPES, json};
use crate::outbox::{self, OutboxInfo};
use crate::row::{self, Object, VERSION};
use crate::text::{brief, malformed};
use crate::write::check_length;
use crate::{Db, Failure, Result, members, refuse, schedules};

/// The quota overhead of a key-value pair: 32 bytes that the host adds, and up to 3 for the id at the start of the key.
const PAIR_BYTES: usize = 32 + 3;

/// The code for a row with another tag. No function of the author runs in an operator's command, so it is unambiguous.
const CHANGED: u32 = FIRST_OWN;

/// Rows for one table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch<'a> {
    pub(super) table: String,
    /// The version of the rows that have no `$v`. By default, that of the table.
    version: Option<u32>,
    /// The number that the start of the import has returned, if the rows are part of an import.
    pub(super) import: Option<u64>,
    /// Whether the table will be emptied first, so that its present rows cannot conflict.
    #[serde(default)]
    pub(super) replaces: bool,
    #[serde(borrow)]
    pub(super) rows: Vec<&'a RawValue>,
    /// Read when the first row needs them.
    #[serde(skip)]
    shapes: OnceCell<Shapes>,
}

/// A row of a batch.
pub(super) struct Input<'a> {
    pub(super) row: Row,
    /// The fields of the row that only other versions of the service know.
    pub(super) kept: Object<'a>,
    /// The stored row with the same key.
    pub(super) old: Option<Vec<u8>>,
    /// The number of a message whose data may be from any version.
    pub(super) edited: Option<u64>,
}

/// Fails unless the stored row has the `expected` tag. `None` expects that there is no row.
pub(super) fn expect_tag(
    layout: &Layout,
    key: &[u8],
    stored: Option<&[u8]>,
    expected: Option<&str>,
) -> Result<()> {
    let event = match (stored.map(rkv_tuple::tag), expected) {
        (found, _) if found.as_deref() == expected => return Ok(()),
        (None, _) => "has been deleted",
        (_, None) => "exists already",
        _ => "has changed",
    };
    refuse(
        CHANGED,
        format!(
            "the row {} of {} {event}: read it again",
            shown(key),
            layout.name
        ),
    )
}

/// The result of checking a batch.
#[derive(Default, Serialize)]
pub(super) struct Checked {
    /// For each valid row, its key and its values in unique indexes as JSON, each after the name of the index. The
    /// caller finds duplicates among all batches.
    claims: Vec<Vec<String>>,
    /// Why the row after those is invalid.
    error: Option<String>,
    /// How many more bytes of the quota the valid rows take, and how many are available now.
    growth: i64,
    room: i64,
}

impl Batch<'_> {
    /// Parses a row, and checks its tag if it has one.
    pub(super) fn read<'a>(
        &self,
        db: &Db<'_>,
        table: &TableInfo,
        input: &'a RawValue,
    ) -> Result<Input<'a>> {
        let (layout, names) = (table.layout, &db.place(table).kept);
        let mut tag = None;
        let mut read = || {
            let mut fields =
                row::object(input.get().as_bytes()).map_err(|_| "a row is a JSON object")?;
            let parsed = fields
                .remove(TAG)
                .map(|it| serde_json::from_str::<Option<String>>(it.get()));
            tag = parsed
                .transpose()
                .map_err(|_| "`$tag` is neither text nor null")?;
            let version = match fields.remove(VERSION) {
                Some(version) => version.get().parse().map_err(|_| "`$v` is not a version")?,
                None => self.version.unwrap_or(layout.version),
            };
            if version == layout.version - 1 {
                let old = json(&fields);
                let checked = table.rows.check_former(&String::from_utf8_lossy(&old));
                checked
                    .map_err(|reason| format!("the conversion from version {version}: {reason}"))?;
                let converted = table.rows.convert(&old)?;
                members::expect_none_lost(input.get(), || converted.clone())?;
                return Ok((
                    row::read_whole(table, &converted, &|_| true)?,
                    Object::new(),
                ));
            }
            if version != layout.version {
                let own = layout.version;
                return Err(format!(
                    "the row has version {version}, and the table version {own}: activate a module for version {version}"
                ));
            }
            let kept = fields
                .extract_if(.., |name, _| names.iter().any(|it| it == name))
                .collect();
            if let Some(name) = fields.keys().find(|name| !layout.has_field(name)) {
                return Err(format!(
                    "unknown field `{}`: if another version of the service has it, activate that version once",
                    brief(name)
                ));
            }
            let given = json(&fields);
            let row = table.rows.read_strictly(&String::from_utf8_lossy(&given))?;
            members::expect_none_lost(input.get(), || {
                row::to_stored(layout, &row.json, &kept).into()
            })?;
            if let Some(ignored) = row::ignored(table, [&given, &row.json], &|_| true) {
                return Err(ignored.message());
            }
            Ok((row, kept))
        };
        let (row, kept) = read().map_err(malformed)?;
        let old = (!self.replaces)
            .then(|| db.stored(table, &row.key))
            .flatten();
        if let Some(tag) = tag {
            expect_tag(layout, &row.key, old.as_deref(), tag.as_deref())?;
        }
        let import = match self.replaces {
            true => Some(Import::Replace),
            false => self.import.and(db.catalog.import),
        };
        let (row, edited) = match OutboxInfo::of(table) {
            Some(_) => outbox::operator::accept(
                db,
                (table, self.shapes(db)),
                &row,
                old.as_deref(),
                import,
            )?,
            None if import == Some(Import::Merge) => {
                (schedules::merged(table, row, old.as_deref()), None)
            }
            None => (row, None),
        };
        Ok(Input {
            row,
            kept,
            old,
            edited,
        })
    }

    fn shapes(&self, db: &Db<'_>) -> &Shapes {
        self.shapes.get_or_init(|| layout::read(db.map(), SHAPES))
    }

    /// Checks the fields that only other versions of the service know against the types that these versions have recorded.
    pub(super) fn check_kept(&self, db: &Db<'_>, layout: &Layout, kept: &Object<'_>) -> Result<()> {
        for (name, json) in kept {
            let field = self
                .shapes(db)
                .tables
                .get(layout.stored)
                .and_then(|it| it.columns.get(name));
            let Some(field) = field else { continue };
            // Only a field that takes any JSON can be a `RawValue`, which keeps a repetition.
            if !field.shape.has_any() {
                let unique = members::expect_none_lost(json.get(), Vec::new);
                unique.or_else(|reason| refuse(MALFORMED, format!("{name}: {reason}")))?;
            }
            let parsed = serde_json::from_str(json.get());
            if !parsed.map_or_else(|_| field.shape.has_any(), |it| field.shape.admits(&it)) {
                let shape = brief(&field.shape.to_string());
                let message = format!(
                    "{name}: another version of the service has this field, and expects `{shape}`: correct the value, or \
                     import the file while that version is active"
                );
                return refuse(MALFORMED, message);
            }
        }
        Ok(())
    }

    pub(super) fn check(&self, db: &Db<'_>, table: &TableInfo) -> Checked {
        let space = db.usage();
        let mut checked = Checked {
            room: i64::try_from(space.quota_bytes).unwrap_or(i64::MAX)
                - space.used_bytes.cast_signed(),
            ..Checked::default()
        };
        let failure = self
            .rows
            .iter()
            .try_for_each(|input| self.check_row(db, table, input, &mut checked));
        checked.error = failure.err().map(|it| it.message);
        checked
    }

    fn check_row(
        &self,
        db: &Db<'_>,
        table: &TableInfo,
        input: &RawValue,
        checked: &mut Checked,
    ) -> Result<()> {
        let (layout, Input { row, kept, old, .. }) = (table.layout, self.read(db, table, input)?);
        self.check_kept(db, layout, &kept)?;
        check_length(layout, "the key", row.key.len())?;
        let mut claims = vec![format!("key {}", rkv_tuple::to_json(&row.key))];
        for (at, values) in table.entries(&row.values) {
            let index = &layout.indexes[at];
            check_length(layout, index.name, values.len() + row.key.len())?;
            if index.unique && !has_null(values) {
                claims.push(format!("{} {}", index.name, rkv_tuple::to_json(values)));
                if !self.replaces {
                    let id = db.index_id(table, index);
                    db.check_entry((layout, index, id), values, &row.key)
                        .map_err(|failure| Failure {
                            message: format!(
                                "{}, so the row {} cannot have it",
                                failure.message,
                                shown(&row.key)
                            ),
                            ..failure
                        })?;
                }
            }
        }
        let bytes = |stored: &[u8], values: &[Option<Vec<u8>>]| {
            let pairs = table
                .entries(values)
                .map(|it| it.1.len())
                .chain([stored.len()]);
            pairs
                .map(|it| (PAIR_BYTES + row.key.len() + it) as i64)
                .sum::<i64>()
        };
        checked.growth += bytes(&row::to_stored(layout, &row.json, &kept), &row.values);
        if !self.replaces {
            db.check_feeds(layout, &row)?;
            checked.growth += outbox::operator::fed_bytes(db, table, &row) as i64;
        }
        if let Some(old) = old {
            let values = row::inspected(table, db.catalog, &old).map(|it| it.values);
            checked.growth -= bytes(&old, &values.unwrap_or_default());
        }
        checked.claims.push(claims);
        Ok(())
    }
}

/// Whether two JSON texts are the same value, whatever their spaces and their order of members.
pub(super) fn is_same(left: &RawValue, right: &RawValue) -> bool {
    // `Value` rounds integers of more than 64 bits, which have at least 19 digits.
    fn parsed(json: &RawValue) -> Option<(serde_json::Value, Vec<&str>)> {
        let numbers = json.get().split(|char: char| !char.is_ascii_digit());
        let mut long: Vec<_> = numbers.filter(|it| it.len() >= 19).collect();
        long.sort_unstable();
        Some((serde_json::from_str(json.get()).ok()?, long))
    }
    left.get() == right.get() || parsed(left).is_some_and(|it| Some(it) == parsed(right))
}
