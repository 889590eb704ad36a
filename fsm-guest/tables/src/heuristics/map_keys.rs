//! Finds two keys of a map that a type reads as one, such as two spellings of a date.
//!
//! No schema says which keys a type merges, so the check asks the type. Each member that is not written back under its
//! own name is a suspect. The row is read again with the suspects changed, and is refused unless these readings show that
//! each suspect is a distinct key, a field of a struct, or ignored.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat_n;

use crate::definition::{Row, TableInfo};
use crate::members::{Members, levels, may_be_nested, member_text};
use crate::text::brief;

/// The most readings for one row. Three are usually enough for all maps or all structs at one depth. Each renamed field of a
/// struct that keeps or refuses unknown fields needs about three.
pub(crate) const MAX_READINGS: u32 = 1_000;

/// Only a type that takes any JSON accepts this value, and such a type writes it back.
pub(crate) const ODD_VALUE: &str = r#"[true,"",[{"?":null}]]"#;

/// Decodes a row, and encodes the result.
pub(crate) type Rewrite<'a> = dyn Fn(&[u8]) -> Result<Vec<u8>, String> + 'a;

/// The type whose maps are checked.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) rewrite: &'a Rewrite<'a>,
    /// Whether the result has another type, in which an entry of a map can occur any number of times.
    pub(crate) converts: bool,
}

/// As [`expect_distinct`], for a row of a table's own version.
pub(crate) fn expect_distinct_in(table: &TableInfo, row: &[u8], read: &Row) -> Result<(), String> {
    let reader = Reader {
        rewrite: &|it| table.rows.read(it).map(|it| it.json),
        converts: false,
    };
    expect_distinct(row, &read.json, reader)
}

/// Fails if a map in `row` has two keys that are read as one. `written` is the result of `reader` for `row`.
pub(crate) fn expect_distinct(
    row: &[u8],
    written: &[u8],
    reader: Reader<'_>,
) -> Result<(), String> {
    if row == written || !may_be_nested(row) {
        return Ok(());
    }
    let [row, written] = [row, written].map(String::from_utf8_lossy);
    let (mut given, mut results) = (levels(&row), levels(&written).skip(1));
    let fields = given.next().and_then(|mut it| it.pop());
    let fields = fields.map(|it| it.list).unwrap_or_default();
    let readings = Cell::new(0);
    for (objects, depth) in given.zip(1..) {
        let results = results.next().unwrap_or_default();
        let level = Level {
            row: &row,
            fields: &fields,
            written: &written,
            reader,
            readings: &readings,
            depth,
            objects: &objects,
            results: &results,
        };
        level.clear(&level.suspects())?;
    }
    Ok(())
}

/// The objects at one depth of a row.
struct Level<'a> {
    row: &'a str,
    /// The members of the row itself.
    fields: &'a [(String, &'a str)],
    written: &'a str,
    reader: Reader<'a>,
    readings: &'a Cell<u32>,
    depth: usize,
    objects: &'a [Members<'a>],
    /// The objects at this depth in `written`.
    results: &'a [Members<'a>],
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Suspect<'a> {
    /// The position of the first object that has the same names and is in the same field, and the suspect's name. Suspects
    /// of one kind are likely to be cleared together.
    kind: (usize, &'a str),
    object: usize,
    member: usize,
}

/// An object with suspects, taken apart.
struct Parts<'a> {
    all: Vec<Member<'a>>,
    /// All members in their order, and each suspect twice.
    with_repeats: Vec<Member<'a>>,
    suspects: Vec<Member<'a>>,
    others: Vec<Member<'a>>,
}

/// Returns the members that an object with suspects is to have.
type Edit<'a> = fn(Parts<'a>) -> Vec<Member<'a>>;

/// A name, and a value as JSON.
type Member<'a> = (&'a str, &'a str);

/// The number of objects, and the number of their members.
fn size(objects: &[Members<'_>]) -> (usize, usize) {
    (objects.len(), objects.iter().map(|it| it.list.len()).sum())
}

/// Returns a test of whether a text occurs at least as often in `written` as in `given`.
fn kept_in<'a>(
    given: impl Iterator<Item = &'a str>,
    written: impl Iterator<Item = &'a str>,
) -> impl Fn(&str) -> bool {
    let mut gains = BTreeMap::<_, i64>::new();
    for (text, step) in given.map(|it| (it, -1)).chain(written.map(|it| (it, 1))) {
        *gains.entry(text).or_default() += step;
    }
    move |text| gains.get(text).is_none_or(|it| *it >= 0)
}

fn all_names<'a>(objects: &'a [Members<'_>]) -> impl Iterator<Item = &'a str> {
    objects
        .iter()
        .flat_map(|it| &it.list)
        .map(|it| it.0.as_str())
}

/// Whether two readings have the same bytes in any order. A `HashSet` is written in another order each time.
fn is_same(left: &str, right: &str) -> bool {
    let counts = |text: &str| {
        let mut counts = [0_usize; 256];
        text.bytes().for_each(|it| counts[usize::from(it)] += 1);
        counts
    };
    left == right || left.len() == right.len() && counts(left) == counts(right)
}

impl<'a> Level<'a> {
    fn suspects(&self) -> Vec<Suspect<'a>> {
        let results = self.results;
        let is_name_kept = kept_in(all_names(self.objects), all_names(results));
        let is_text_kept = kept_in(
            self.objects.iter().map(|it| it.text),
            results.iter().map(|it| it.text),
        );
        let by_path: BTreeMap<_, _> = results.iter().map(|it| (it.path, it.names())).collect();
        let (mut kinds, mut suspects) = (BTreeMap::new(), Vec::new());
        for (object, members) in self.objects.iter().enumerate() {
            let name = |member: usize| members.list[member].0.as_str();
            let names = members.names();
            let has_repeats = names.windows(2).any(|it| it[0] == it[1]);
            // No result has this path if a parent is written with another name. In a set, the path can lead to another item,
            // so the totals of the names count too.
            let result = by_path.get(&members.path).filter(|_| !has_repeats);
            let is_copied = is_text_kept(members.text);
            let is_lost = |it: &usize| match result {
                Some(written) => {
                    written.binary_search(&name(*it)).is_err()
                        || !is_copied && !is_name_kept(name(*it))
                }
                None => !is_copied,
            };
            let mut lost: Vec<_> = (0..members.list.len()).filter(is_lost).collect();
            // It is enough to test one of two spellings, and some types refuse or omit an empty map.
            lost.truncate(members.list.len().saturating_sub(1));
            if lost.is_empty() {
                continue;
            }
            let first = *kinds.entry((self.field(object), names)).or_insert(object);
            suspects.extend(lost.into_iter().map(|member| Suspect {
                kind: (first, name(member)),
                object,
                member,
            }));
        }
        suspects.sort_unstable();
        suspects
    }

    /// Tests all suspects at once, and then each half if they are not alike.
    fn clear(&self, suspects: &[Suspect<'_>]) -> Result<(), String> {
        let (Some(first), Some(last)) = (suspects.first(), suspects.last()) else {
            return Ok(());
        };
        // A map takes no notice of a repeated member.
        let is_clear = match self.is_unchanged(suspects, |it| it.with_repeats)? {
            true => self.are_distinct_or_ignored(suspects)?,
            false => suspects.len() == 1 || self.are_in_structs(suspects)?,
        };
        if is_clear {
            return Ok(());
        }
        if suspects.len() == 1 {
            return self.expect_effect(suspects);
        }
        let mut middle = suspects.len() / 2;
        if first.kind != last.kind {
            let kind = suspects[middle].kind;
            middle = suspects.partition_point(|it| it.kind < kind || it.kind == first.kind);
        }
        self.clear(&suspects[..middle])?;
        self.clear(&suspects[middle..])
    }

    /// Removing a distinct key removes one member of the result. Removing one of two spellings removes none.
    fn are_distinct_or_ignored(&self, suspects: &[Suspect<'_>]) -> Result<bool, String> {
        let Some(removed) = self.read(suspects, |it| it.others)? else {
            // A flattened enum takes no notice of a repeated variant either, but needs one.
            return self.are_in_structs(suspects);
        };
        let left = levels(&removed).nth(self.depth).unwrap_or_default();
        let (objects, members) = size(&left);
        let can_count = suspects.len() == 1 || !self.reader.converts;
        // A suspect also counts if it has replaced a value that the map drops, such as a zero. In reverse order, that
        // value replaces the suspect.
        let reversed = |it: Parts<'a>| it.all.into_iter().rev().collect();
        if can_count
            && (objects, members + suspects.len()) == size(self.results)
            && self.is_unchanged(suspects, reversed)?
        {
            return Ok(true);
        }
        // At both ends, because a map can keep the first or the last value of a key.
        let with_odd_values = |it: Parts<'a>| {
            let odd: Vec<_> = it.suspects.iter().map(|it| (it.0, ODD_VALUE)).collect();
            [odd.clone(), it.others, odd].concat()
        };
        Ok(is_same(&removed, self.written) && self.is_unchanged(suspects, with_odd_values)?)
    }

    /// A struct takes no notice of an unknown member, and a map refuses or keeps it.
    fn are_in_structs(&self, suspects: &[Suspect<'_>]) -> Result<bool, String> {
        self.is_unchanged(suspects, |it| [it.all, vec![("?", ODD_VALUE)]].concat())
    }

    fn is_unchanged(&self, suspects: &[Suspect<'_>], edit: Edit<'a>) -> Result<bool, String> {
        let read = self.read(suspects, edit)?;
        Ok(read.is_some_and(|it| is_same(&it, self.written)))
    }

    /// Fails unless one member matters when it stands between two copies of the other members, where another spelling
    /// would replace it. This clears the keys of a map that a type checks as a whole, or that a conversion adds up.
    fn expect_effect(&self, suspect: &[Suspect<'_>]) -> Result<(), String> {
        let with = self.read(suspect, |it| {
            [it.others.clone(), it.suspects, it.others].concat()
        })?;
        let without = self.read(suspect, |it| it.others.repeat(2))?;
        if with.is_some_and(|with| without.is_none_or(|it| !is_same(&it, &with))) {
            return Ok(());
        }
        let is_unwritten = self.is_unchanged(suspect, |_| Vec::new())?;
        let (field, name) = (
            brief(self.field(suspect[0].object)),
            brief(suspect[0].kind.1),
        );
        Err(match is_unwritten {
            true => format!(
                "{field}: the map with the key `{name}` is not written back, so two spellings of one key cannot be ruled out: \
                 leave out the keys that the type drops, or remove its `skip_serializing`"
            ),
            false => format!(
                "{field}: a map has two spellings of one key, and `{name}` is one of them, or its type drops that key: \
                 write each key once, and leave out the keys that the type drops"
            ),
        })
    }

    /// Reads the row with an edit of each object that has suspects. Returns `None` if the type refuses that row.
    fn read(&self, suspects: &[Suspect<'_>], edit: Edit<'a>) -> Result<Option<String>, String> {
        if self.readings.replace(self.readings.get() + 1) >= MAX_READINGS {
            return Err(format!(
                "{}: too many names are not written back as they are given, so two spellings of one key cannot be ruled \
                 out: write the names as the type does, or convert stored rows with `version` and `from`",
                brief(self.field(suspects[0].object))
            ));
        }
        let mut places = BTreeMap::<_, BTreeSet<_>>::new();
        for it in suspects {
            places.entry(it.object).or_default().insert(it.member);
        }
        let (mut row, mut copied) = (String::with_capacity(self.row.len()), 0);
        for (object, places) in places {
            let object = &self.objects[object];
            let all: Vec<_> = object.list.iter().map(|it| (it.0.as_str(), it.1)).collect();
            let others = (0..all.len()).filter(|it| !places.contains(it));
            let copies = |it| repeat_n(all[it], 1 + usize::from(places.contains(&it)));
            let parts = Parts {
                suspects: places.iter().map(|it| all[*it]).collect(),
                others: others.map(|it| all[it]).collect(),
                with_repeats: (0..all.len()).flat_map(copies).collect(),
                all,
            };
            let text = |(name, value)| member_text(name, value);
            let members: Vec<_> = edit(parts).into_iter().map(text).collect();
            let start = object.text.as_ptr().addr() - self.row.as_ptr().addr();
            row.extend([&self.row[copied..start], "{", &members.join(","), "}"]);
            copied = start + object.text.len();
        }
        row.push_str(&self.row[copied..]);
        let written = (self.reader.rewrite)(row.as_bytes()).ok();
        Ok(written.and_then(|it| String::from_utf8(it).ok()))
    }

    /// The name of the row's field that contains an object.
    fn field(&self, object: usize) -> &'a str {
        let start = self.objects[object].text.as_ptr();
        let earlier = self.fields.partition_point(|it| it.1.as_ptr() <= start);
        &self.fields[earlier - 1].0
    }
}
