//! Finds the cursors in the arguments and results of a function, so that the host can seal them.
//!
//! A plain cursor is hexadecimal: a tag of its table and index, then the values of a row in that index. A live list joins two
//! cursors as `START.END`.
//!
//! In a result, a cursor is known by that form wherever it stands, also within a longer text. A sealed cursor is opened only in an
//! argument that is meant for one. Otherwise a caller could read it back from a function that transforms a text.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use rkv_tuple::Element;
use serde_json::Value;

use crate::{Kind, Schema};

/// SDKs up to 0.3.0 mark a cursor only by this description, which the comment of a field replaces.
const DESCRIPTION: &str = "The `next` of the page before";

/// An argument whose name contains one of these may be a cursor of an undeclared type.
const USUAL_NAMES: [&str; 4] = ["after", "before", "cursor", "next"];

/// Stands for the members of a map.
const ANY_NAME: &str = "*";

const TAG_DIGITS: usize = 8;

/// The SDK also reads `START.END` as one text: these digits, eight for a length, and both cursors.
const JOINED: &str = "ffffffffff";

/// A module refuses deeper JSON.
const MAX_DEPTH: usize = 128;

/// The arguments contain a cursor that is not sealed. With such cursors, a caller could search for the values of hidden rows.
#[derive(Debug, PartialEq, Eq)]
pub struct PlainCursor;

/// The cursors of a service.
#[derive(Debug)]
pub(crate) struct Cursors {
    tags: BTreeSet<u32>,
    /// For each open function.
    members: BTreeMap<String, Members>,
}

/// The names of the arguments that a function declares as cursors.
#[derive(Debug)]
struct Members {
    kind: Kind,
    arguments: BTreeSet<String>,
}

impl Cursors {
    fn of(schema: &Schema) -> Self {
        let tags = schema.tables.iter().flat_map(|(name, table)| {
            let indexes = table.indexes.iter();
            let indexes = indexes.map(|(name, index)| index.stored.as_deref().unwrap_or(name));
            indexes
                .chain([""])
                .map(|index| tag(table.stored(name), index))
        });
        let members = [Kind::Command, Kind::Query].into_iter().flat_map(|kind| {
            let open = schema.functions(kind).iter();
            let open = open.filter(|(_, function)| function.allow.is_some());
            open.map(move |(name, function)| {
                let arguments = declared(schema, &Value::Object(function.arguments.clone()));
                (name.clone(), Members { kind, arguments })
            })
        });
        Self {
            tags: tags.collect(),
            members: members.collect(),
        }
    }

    /// Whether `digits` begin as a cursor does.
    fn has_tag(&self, digits: &str) -> bool {
        let has_tag = |at: usize| {
            let tag = digits
                .get(at..at + TAG_DIGITS)
                .and_then(|hex| u32::from_str_radix(hex, 16).ok());
            tag.is_some_and(|tag| self.tags.contains(&tag))
        };
        let is_joined = digits
            .get(..JOINED.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(JOINED));
        has_tag(0) || is_joined && has_tag(JOINED.len() + 8)
    }

    /// Whether a module would take `text` for a cursor. That includes texts that no module has made.
    fn is_plain(&self, text: &str) -> bool {
        self.has_tag(text) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    /// Whether hexadecimal digits are a cursor, and not a hash that happens to begin with a tag.
    fn is_made(&self, digits: &str) -> bool {
        let is_tuple = || {
            let byte = |at: usize| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
            let bytes: Option<Vec<u8>> = (TAG_DIGITS..digits.len()).step_by(2).map(byte).collect();
            let mut rest = bytes.as_deref().unwrap_or_default();
            while Element::take(&mut rest).is_some() {
                if rest.is_empty() {
                    return true;
                }
            }
            false
        };
        self.has_tag(digits) && (digits.starts_with(JOINED) || is_tuple())
    }

    /// `text` with `seal` applied to each run of digits that is a cursor. `None` if there is none.
    fn seal_in(&self, text: &str, seal: impl Fn(&str) -> String) -> Option<String> {
        let is_other = |letter: char| !letter.is_ascii_hexdigit();
        text.split(is_other)
            .any(|word| self.is_made(word))
            .then(|| {
                let seal = |piece: &str| {
                    let (digits, rest) =
                        piece.split_at(piece.find(is_other).unwrap_or(piece.len()));
                    if self.is_made(digits) {
                        seal(digits) + rest
                    } else {
                        piece.to_owned()
                    }
                };
                text.split_inclusive(is_other).map(seal).collect()
            })
    }
}

impl Schema {
    fn cursors(&self) -> &Cursors {
        self.cursors.get_or_init(|| Cursors::of(self))
    }

    /// The result of a function, with `seal` applied to each cursor. `None` if the result has no cursor.
    pub fn seal_cursors(
        &self,
        function: &str,
        json: &[u8],
        seal: impl Fn(&str) -> String,
    ) -> Option<Vec<u8>> {
        let cursors = self.cursors();
        // With the name, a function can open its own cursors in any argument.
        let seal = |cursor: &str| seal(&format!("{cursor} {function}"));
        let sealed = rewrite::<Infallible>(json, |_, text| Ok(cursors.seal_in(text, seal)));
        sealed.unwrap_or_else(|never| match never {})
    }

    /// The arguments of a function, with each cursor that `open` accepts replaced. `None` if there is no such cursor.
    ///
    /// # Errors
    /// If any text is a plain cursor. The name of a member proves nothing here, because a field can have aliases.
    pub fn open_cursors(
        &self,
        function: &str,
        json: &[u8],
        open: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Vec<u8>>, PlainCursor> {
        let cursors = self.cursors();
        let is_meant = |members: &Members, name: &str, maker: &str| {
            if members.arguments.is_empty() {
                maker == function || members.kind == Kind::Query && is_usual(name)
            } else {
                contains(&members.arguments, name)
            }
        };
        let members = cursors.members.get(function);
        rewrite(json, |name, text| {
            let is_other = |letter: char| !letter.is_ascii_hexdigit();
            // A function that returns its argument would have a cursor within that text sealed.
            if halves(text).any(|half| cursors.is_plain(half))
                || text.split(is_other).any(|word| cursors.is_made(word))
            {
                return Err(PlainCursor);
            }
            let open = |sealed: &str| {
                let opened = open(sealed)?;
                let (cursor, maker) = opened.split_once(' ')?;
                is_meant(members?, name, maker).then(|| cursor.to_owned())
            };
            Ok(replace_halves(text, open))
        })
    }
}

/// The FNV-1a hash of `TABLE.INDEX`, as the SDK computes it.
fn tag(table: &str, index: &str) -> u32 {
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let bytes = [table, ".", index].into_iter().flat_map(str::bytes);
    bytes.fold(0x811c_9dc5, step)
}

fn is_usual(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    USUAL_NAMES.iter().any(|usual| name.contains(usual))
}

fn contains(names: &BTreeSet<String>, name: &str) -> bool {
    names.contains(name) || names.contains(ANY_NAME)
}

fn halves(text: &str) -> impl Iterator<Item = &str> {
    text.splitn(2, '.')
}

/// `None` if `replace` leaves both halves alone.
fn replace_halves(text: &str, replace: impl Fn(&str) -> Option<String>) -> Option<String> {
    let halves = halves(text).map(|half| replace(half).map_or(Cow::Borrowed(half), Cow::Owned));
    Some(halves.collect::<Vec<_>>().join(".")).filter(|sealed| sealed != text)
}

/// The names of the members of a type that are cursors, or lists of cursors. The whole value has the empty name.
fn declared(schema: &Schema, whole: &Value) -> BTreeSet<String> {
    let (mut names, mut followed) = (BTreeSet::new(), BTreeSet::new());
    let mut waiting = vec![("", whole)];
    while let Some((name, part)) = waiting.pop() {
        if part["x-cursor"] == true || part["description"] == DESCRIPTION {
            names.insert(name.to_owned());
        }
        let referred = schema.referred(part);
        let referred = referred.filter(|_| followed.insert((name, part["$ref"].as_str())));
        let lists = ["allOf", "anyOf", "oneOf", "prefixItems", "items"];
        let listed = lists
            .iter()
            .filter_map(|keyword| part[keyword].as_array())
            .flatten();
        let same = listed.chain(part.get("items")).chain(referred);
        waiting.extend(same.map(|schema| (name, schema)));
        let members = |keyword: &str| part[keyword].as_object().into_iter().flatten();
        waiting.extend(members("properties").map(|(name, member)| (name.as_str(), member)));
        let values = members("patternProperties").map(|(_, value)| value);
        let values = values.chain(part.get("additionalProperties"));
        waiting.extend(values.map(|schema| (ANY_NAME, schema)));
    }
    names
}

/// Calls `replace` with each text of a JSON value, and with the name of the innermost member that contains the text. Keeps all
/// other bytes, so that no number is rounded. `None` if nothing was replaced.
fn rewrite<E>(
    json: &[u8],
    mut replace: impl FnMut(&str, &str) -> Result<Option<String>, E>,
) -> Result<Option<Vec<u8>>, E> {
    let (mut rewritten, mut copied, mut at) = (Vec::new(), 0, 0);
    let (mut name, mut outer, mut depth) = (&b"\"\""[..], Vec::new(), 0_usize);
    while let Some(byte) = json.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'{' => {
                depth += 1;
                outer.extend((depth <= MAX_DEPTH).then_some(name));
            }
            b'}' => {
                if depth <= MAX_DEPTH {
                    name = outer.pop().unwrap_or(name);
                }
                depth = depth.saturating_sub(1);
            }
            b'"' => {
                at = end_of_text(json, at);
                let quoted = &json[start..at];
                if json[at..].trim_ascii_start().starts_with(b":") {
                    name = quoted;
                } else if let Some(new) = replace(&short_text(name), &text_of(quoted))? {
                    rewritten.extend_from_slice(&json[copied..start]);
                    rewritten.extend_from_slice(Value::from(new).to_string().as_bytes());
                    copied = at;
                }
            }
            _ => {}
        }
    }
    Ok((copied > 0).then(|| [&rewritten, &json[copied..]].concat()))
}

/// The position after the closing quote.
fn end_of_text(json: &[u8], mut at: usize) -> usize {
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

/// A name is decoded again for each text of its list, so a long name counts as none.
fn short_text(quoted: &[u8]) -> Cow<'_, str> {
    match quoted.len() {
        ..=256 => text_of(quoted),
        _ => Cow::Borrowed("-"),
    }
}

fn text_of(quoted: &[u8]) -> Cow<'_, str> {
    match quoted {
        [b'"', inner @ .., b'"'] if !inner.contains(&b'\\') => String::from_utf8_lossy(inner),
        _ => Cow::Owned(serde_json::from_slice(quoted).unwrap_or_default()),
    }
}
