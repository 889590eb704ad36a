//! Compares a JSON text with the text that a type writes after it has read the first one.
//!
//! `Deserialize` and `From` are arbitrary code, so a schema cannot show all that a type does with a value. serde reads a flattened
//! `Option` as `None` after any error, and an untagged enum as its next variant. The functions here look only at the data:
//!
//! - [`changed`] finds the values that do not come back. A switch asks before it accepts them.
//! - [`ignored`] finds a member that the type does not read at all. Input with such a member is refused.

use std::collections::{BTreeMap, BTreeSet};

use crate::members::{MAX_DEPTH, children, is_container, member_text, without_order};
use crate::text::brief;

/// The number of members that are tested in one text. Each test reads the whole text up to three times.
const MAX_TESTS: usize = 16;

/// Only a type that takes any JSON accepts this value.
const ODD_VALUE: &str = "[[{}],true]";

/// Decodes a text, and encodes the result.
pub(crate) type Rewrite<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>, String>;

/// Selects members. Also gets the name of the outermost member around each one.
pub(crate) type Filter<'a> = &'a dyn Fn(&Node<'_>, &str) -> bool;

/// A value at any depth of a JSON text.
pub(crate) struct Node<'a> {
    /// `None` for an item of a list, and for the whole text.
    pub(crate) name: Option<String>,
    /// The members of the outermost object have depth 1.
    pub(crate) depth: u32,
    pub(crate) text: &'a str,
    parent: usize,
    position: usize,
}

impl Node<'_> {
    /// Whether the value says no more than an absent member.
    pub(crate) fn is_empty(&self) -> bool {
        ["null", "[]", "{}"].contains(&self.text)
    }
}

/// All values of a text, the outer ones first.
struct Tree<'a>(Vec<Node<'a>>);

impl<'a> Tree<'a> {
    fn of(json: &'a [u8]) -> Self {
        let mut nodes = vec![Node {
            name: None,
            depth: 0,
            text: str::from_utf8(json).unwrap_or_default().trim(),
            parent: 0,
            position: 0,
        }];
        let mut parent = 0;
        while let Some(node) = nodes.get(parent).filter(|node| node.depth <= MAX_DEPTH) {
            let (depth, inner) = (node.depth + 1, children(node.text).unwrap_or_default());
            for (position, (name, text)) in inner.into_iter().enumerate() {
                nodes.push(Node {
                    name,
                    depth,
                    text,
                    parent,
                    position,
                });
            }
            parent += 1;
        }
        Self(nodes)
    }

    /// A node and the nodes around it, from the inside, without the whole text.
    fn ancestors(&self, at: usize) -> impl Iterator<Item = usize> {
        let parents = std::iter::successors(Some(at), |at| Some(self.0[*at].parent));
        parents.take_while(|at| *at > 0)
    }

    /// The outermost member that has a node.
    fn field(&self, at: usize) -> &Node<'a> {
        &self.0[self.ancestors(at).last().unwrap_or(at)]
    }

    /// The names and positions that lead to a node.
    fn path(&self, at: usize) -> Vec<String> {
        let step = |node: &Node<'_>| node.name.clone().unwrap_or(node.position.to_string());
        let mut path = Vec::from_iter(self.ancestors(at).map(|at| step(&self.0[at])));
        path.reverse();
        path
    }

    /// The value of a node without content. An empty list or object stands for its name, which may be the key of a map.
    fn value(&self, at: usize) -> Option<&str> {
        let node = &self.0[at];
        if !node.is_empty() {
            return (!is_container(node.text)).then_some(node.text);
        }
        let mut outer = self.ancestors(at).map(|at| &self.0[at]);
        let named = outer.find(|outer| outer.name.is_some())?;
        (named.depth > 1 && named.text != "null").then_some(named.name.as_deref()?)
    }

    fn values(&self) -> impl Iterator<Item = &str> {
        (0..self.0.len()).filter_map(|at| self.value(at))
    }

    /// Identifies a member regardless of its value and of the order of lists, which a set can change.
    fn member(&self, at: usize) -> Option<(u32, &str, bool)> {
        let node = &self.0[at];
        Some((node.depth, node.name.as_deref()?, node.is_empty()))
    }

    fn members(&self) -> impl Iterator<Item = (u32, &str, bool)> {
        (0..self.0.len()).filter_map(|at| self.member(at))
    }

    /// Whether the object of a member has that name twice.
    fn is_repeated(&self, at: usize) -> bool {
        let own = (self.0[at].parent, &self.0[at].name);
        self.0
            .iter()
            .filter(|node| (node.parent, &node.name) == own)
            .count()
            > 1
    }

    fn is_part_of(&self, other: &[u8]) -> bool {
        surplus(self.members(), Tree::of(other).members()).is_empty()
    }

    /// The whole text, after `edit` has changed the members of the object that has the member `at`.
    fn edited(&self, at: usize, edit: impl FnOnce(&mut Vec<String>, usize)) -> Vec<u8> {
        let (whole, node) = (self.0[0].text, &self.0[at]);
        let object = self.0[node.parent].text;
        let members = children(object).into_iter().flatten();
        let members = members.map(|(name, value)| member_text(&name.unwrap_or_default(), value));
        let mut members = Vec::from_iter(members);
        edit(&mut members, node.position);
        let start = object.as_ptr().addr() - whole.as_ptr().addr();
        let (before, after) = (&whole[..start], &whole[start + object.len()..]);
        format!("{before}{{{}}}{after}", members.join(",")).into_bytes()
    }

    fn without(&self, at: usize) -> Vec<u8> {
        self.edited(at, |members, own| drop(members.remove(own)))
    }
}

/// The items that occur more often in `given` than in `written`.
fn surplus<T: Ord>(
    given: impl Iterator<Item = T>,
    written: impl Iterator<Item = T>,
) -> BTreeSet<T> {
    let mut counts = BTreeMap::<T, i64>::new();
    given.for_each(|item| *counts.entry(item).or_default() += 1);
    written.for_each(|item| *counts.entry(item).or_default() -= 1);
    let surplus = counts.into_iter().filter(|(_, count)| *count > 0);
    surplus.map(|(item, _)| item).collect()
}

/// For each of these `fields` of the row `given`, describes a value that `written` has nowhere. A conversion may move a value.
pub(crate) fn changed(given: &[u8], written: &[u8], fields: &[String]) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    if fields.is_empty() || given == written {
        return found;
    }
    let (given, written) = (Tree::of(given), Tree::of(written));
    let missing = surplus(given.values(), written.values());
    let is_kept = |field: &Node<'_>| {
        let mut others = written.0.iter().take_while(|other| other.depth <= 1);
        others.any(|other| other.name == field.name && other.text == field.text)
    };
    for at in 1..given.0.len() {
        if !given.value(at).is_some_and(|value| missing.contains(value)) {
            continue;
        }
        let path = given.path(at);
        if fields.contains(&path[0]) && !found.contains_key(&path[0]) && !is_kept(given.field(at)) {
            let (place, value) = (brief(&path.join(".")), brief(given.0[at].text));
            let text = format!("`{place}` would be lost or changed, and is {value} now");
            found.insert(path[0].clone(), text);
        }
    }
    found
}

/// A member that a type does not read.
pub(crate) struct Ignored {
    pub(crate) path: Vec<String>,
    /// Whether the type takes another member for the same one.
    pub(crate) is_displaced: bool,
}

impl Ignored {
    pub(crate) fn message(&self) -> String {
        let cause = if self.is_displaced {
            "its object has the same key twice, in any spelling, or two variants of one enum"
        } else {
            "its type does not read that field, or cannot read its value or that of a field beside it"
        };
        let path = brief(&self.path.join("."));
        format!("`{path}` would be lost, because {cause}")
    }
}

/// Finds a member of `given` that `rewrite` does not read, among those that `is_wanted` selects. `written` is its result for `given`.
///
/// A member that is not written back may also have an alias, be a skipped default, or be a key with another spelling. So the text is read
/// again: with the member repeated, which a struct refuses; without the member, which takes an entry from a map; and with the member in
/// front, which matters only if it shares its key with another member.
pub(crate) fn ignored(
    [given, written]: [&[u8]; 2],
    rewrite: Rewrite<'_>,
    is_wanted: Filter<'_>,
) -> Option<Ignored> {
    if given == written {
        return None;
    }
    let (input, output) = (Tree::of(given), Tree::of(written));
    let suspects = suspects(&input, &output, is_wanted);
    let expected = suspects.first().map(|_| without_order(written))?;
    let found = |at, is_displaced| {
        let path = input.path(at);
        Some(Ignored { path, is_displaced })
    };
    let keeps_all = |text: Vec<u8>| rewrite(&text).is_ok_and(|result| output.is_part_of(&result));
    let mut entry = None;
    for &at in suspects.iter().take(MAX_TESTS) {
        if !keeps_all(input.edited(at, |members, own| members.insert(own, members[own].clone()))) {
            continue;
        }
        if keeps_all(input.without(at)) {
            let name = input.0[at].name.as_deref().unwrap_or_default();
            let odd = input.edited(at, |members, own| {
                members[own] = member_text(name, ODD_VALUE)
            });
            return found(at, input.is_repeated(at) || rewrite(&odd).is_err());
        }
        let in_front = input.edited(at, |members, own| members[..=own].rotate_right(1));
        if !rewrite(&in_front).is_ok_and(|result| without_order(&result) == expected) {
            return found(at, true);
        }
        entry = Some(at);
    }
    // Too many keys have other spellings to test each one, but their number shows that two have merged.
    let entry = entry.filter(|_| suspects.len() > MAX_TESTS)?;
    let width = |tree: &Tree<'_>| {
        tree.members()
            .filter(|(depth, ..)| *depth == input.0[entry].depth)
            .count()
    };
    found(entry, true).filter(|_| width(&output) < width(&input))
}

/// The path of a member of `given` that `rewrite` ignores, or that it writes back under another name or as an object in place of a
/// list. Members for which `may_be_renamed` holds are only tested for the first.
pub(crate) fn renamed(
    [given, written]: [&[u8]; 2],
    rewrite: Rewrite<'_>,
    may_be_renamed: &dyn Fn(&str) -> bool,
) -> Option<String> {
    fn form<'a>(node: &'a Node<'_>) -> Option<(u32, &'a str, bool)> {
        let name = node.name.as_deref().filter(|_| node.text != "null")?;
        Some((node.depth, name, node.text.starts_with('[')))
    }
    if given == written {
        return None;
    }
    if let Some(ignored) = ignored([given, written], rewrite, &|_, _| true) {
        return Some(ignored.path.join("."));
    }
    let (input, output) = (Tree::of(given), Tree::of(written));
    let missing = surplus(
        input.0.iter().filter_map(form),
        output.0.iter().filter_map(form),
    );
    let is_missing = |at: &usize| {
        form(&input.0[*at]).is_some_and(|own| missing.contains(&own) && !may_be_renamed(own.1))
    };
    // A skipped default has no effect.
    let has_effect = |at: &usize| {
        let result = rewrite(&input.without(*at));
        !result.is_ok_and(|result| without_order(&result) == without_order(written))
    };
    let renamed = (0..input.0.len())
        .filter(is_missing)
        .take(MAX_TESTS)
        .find(has_effect)?;
    Some(input.path(renamed).join("."))
}

/// The members that `output` may lack. Those with a missing value come first, and then one member of each name.
fn suspects(input: &Tree<'_>, output: &Tree<'_>, is_wanted: Filter<'_>) -> Vec<usize> {
    let names = surplus(input.members(), output.members());
    let is_lacking = |at: &usize| {
        input.member(*at).is_some_and(|name| names.contains(&name))
            && is_wanted(
                &input.0[*at],
                input.field(*at).name.as_deref().unwrap_or_default(),
            )
    };
    let lacking = Vec::from_iter((0..input.0.len()).filter(is_lacking));
    if lacking.is_empty() {
        return lacking;
    }
    let values = surplus(input.values(), output.values());
    let missing = (0..input.0.len())
        .filter(|at| input.value(*at).is_some_and(|value| values.contains(value)));
    let around_missing = BTreeSet::from_iter(missing.flat_map(|at| input.ancestors(at)));
    let (likely, others): (Vec<_>, Vec<_>) = lacking
        .into_iter()
        .partition(|at| around_missing.contains(at));
    let mut seen = BTreeSet::new();
    let (first, repeated): (Vec<_>, Vec<_>) = others
        .into_iter()
        .partition(|at| seen.insert(input.member(*at)));
    [likely, first, repeated].concat()
}
