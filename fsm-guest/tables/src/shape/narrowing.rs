//! Compares a shape with a wider one, and checks whether a stored value of the wider shape also has the narrower one.

use serde_json::Value;

use super::{Field, Form, Shape};
use crate::members::{children, is_container, member_text};
use crate::text::brief;

/// The part of a value that a narrower shape cannot hold.
#[derive(Debug)]
pub(crate) struct Misfit {
    /// Follows the name of the field, as in `.lines[2].state`.
    pub(crate) path: String,
    pub(crate) value: String,
}

impl Misfit {
    fn of(json: &str) -> Self {
        Self {
            path: String::new(),
            value: brief(json),
        }
    }

    fn within(mut self, step: &str) -> Self {
        self.path.insert_str(0, step);
        self
    }
}

/// The name of a member or `None` for an item, and the JSON.
type Child<'a> = (Option<String>, &'a str);

impl Field {
    /// Whether `wide` reads all values of this field, and [`Shape::fit`] can tell which values of `wide` this field reads.
    pub(crate) fn narrows(&self, wide: &Self) -> bool {
        let is_plain = |it: &Self| !it.flattens && it.shape.is_plain();
        is_plain(self)
            && is_plain(wide)
            && self.map_keys == wide.map_keys
            && wide.shape.reads(&self.shape)
            && self.shape.keeps_variants(&wide.shape)
    }
}

impl Shape {
    /// False for recursive types, and for serde's attributes whose effect a shape does not show in full.
    fn is_plain(&self) -> bool {
        self.0.iter().all(|form| {
            let has = |prefix: &str| form.parts.keys().any(|key| key.starts_with(prefix));
            let has_entries = has("additionalProperties") || has("patternProperties/");
            let is_flattened = has_entries && has("properties/");
            !is_flattened
                && !["allOf/", "anyOf/", "oneOf/"].into_iter().any(has)
                && !form.rules.contains_key("recursive")
                && form.skipped.is_empty()
                && form.parts.values().all(Self::is_plain)
        })
    }

    /// False if two names of one variant of `wide` are two variants here, or if a part differs that [`Self::fit`] does not visit.
    fn keeps_variants(&self, wide: &Self) -> bool {
        let pairs: Vec<(&Form, &Form)> = (self.0.iter())
            .filter_map(|own| Some((own, wide.0.iter().find(|it| it.reads(own))?)))
            .collect();
        pairs.iter().all(|(own, reader)| {
            let is_split = pairs
                .iter()
                .any(|it| it.1.variant() == reader.variant() && it.0.variant() != own.variant());
            let is_kept = |(name, part): (&String, &Self)| {
                reader.parts.get(name).is_some_and(|it| match &**name {
                    "$ref" | "propertyNames" => part == it,
                    _ => part.keeps_variants(it),
                })
            };
            !is_split && own.parts.iter().all(is_kept)
        })
    }

    /// Checks a value of `wide`, which this shape [narrows](Field::narrows). If the value has nested fields that only `wide`
    /// knows, and all have their defaults, returns the value without these fields.
    pub(crate) fn fit(&self, wide: &Self, json: &str) -> Result<Option<String>, Misfit> {
        if self == wide {
            return Ok(None);
        }
        let inner = children(json).unwrap_or_default();
        let [own, wide] = [self, wide].map(|it| it.0.iter().find(|it| it.matches(json, &inner)));
        let (own, wide) = own.zip(wide).ok_or_else(|| Misfit::of(json))?;
        let (mut kept, mut is_changed) = (Vec::new(), false);
        for (at, (name, value)) in inner.iter().enumerate() {
            let step = || match name {
                Some(name) => format!(".{}", brief(name)),
                None => format!("[{at}]"),
            };
            let mut trimmed = None;
            if let Some((part, wider)) = wide.part_of(name.as_deref(), at) {
                let Some(shape) = own.parts.get(part) else {
                    let default = wide.default_rule(part).and_then(|it| wide.rules.get(it));
                    if !default.is_some_and(|default| is_json_of(default, value)) {
                        return Err(Misfit::of(value).within(&step()));
                    }
                    is_changed = true;
                    continue;
                };
                trimmed = shape.fit(wider, value).map_err(|it| it.within(&step()))?;
            }
            is_changed |= trimmed.is_some();
            kept.push((name, *value, trimmed));
        }
        Ok(is_changed.then(|| {
            let texts = kept.iter().map(|(name, value, trimmed)| {
                let value = trimmed.as_deref().unwrap_or(value);
                match name {
                    Some(name) => member_text(name, value),
                    None => value.to_owned(),
                }
            });
            let content = texts.collect::<Vec<_>>().join(",");
            match json.starts_with('{') {
                true => format!("{{{content}}}"),
                false => format!("[{content}]"),
            }
        }))
    }

    /// Describes the values of this shape that `narrow` lacks, as in "the value `refunded` in orders.state".
    pub(crate) fn beyond(&self, narrow: &Self, path: &str) -> Vec<String> {
        let mut found = Vec::new();
        // No row is written with the former name of a variant.
        let written = self.0.iter().filter(|it| it.alias_of.is_none());
        for form in written.filter(|it| !narrow.reads_form(it)) {
            let Some(former) = narrow.0.iter().find(|it| form.reads(it)) else {
                found.push(format!("the value `{}` in {path}", form.label()));
                continue;
            };
            if form.parts.is_empty() {
                found.push(format!("a value outside `{former}` in {path}"));
            }
            for (part, shape) in &form.parts {
                let path = match part.strip_prefix("properties/") {
                    Some(name) => format!("{path}.{name}"),
                    None => format!("{path}[]"),
                };
                match former.parts.get(part) {
                    Some(it) => found.extend(shape.beyond(it, &path)),
                    None => found.push(format!("another value than the default in {path}")),
                }
            }
        }
        found
    }
}

fn is_json_of(value: &Value, json: &str) -> bool {
    match value.as_str() {
        Some(text) if !json.contains('\\') => {
            json.strip_prefix('"').and_then(|it| it.strip_suffix('"')) == Some(text)
        }
        _ => serde_json::from_str::<Value>(json).is_ok_and(|it| it == *value),
    }
}

impl Form {
    fn label(&self) -> String {
        match self.rules.get("const") {
            Some(Value::String(name)) => brief(name),
            _ => brief(&self.to_string()),
        }
    }

    /// Whether a value is of this variant. Looks at the tag and the required names of an object, but no deeper.
    fn matches(&self, json: &str, inner: &[Child<'_>]) -> bool {
        if let Some(constant) = self.rules.get("const") {
            return is_container(json) == (constant.is_object() || constant.is_array())
                && is_json_of(constant, json);
        }
        if let Some((min, max)) = self.range {
            let range = i128::from(min)..=i128::from(max);
            return json.parse::<i128>().is_ok_and(|it| range.contains(&it));
        }
        let has_property = |(part, shape): (&String, &Shape)| {
            let Some(name) = part.strip_prefix("properties/") else {
                return true;
            };
            let member = inner.iter().find(|it| it.0.as_deref() == Some(name));
            match (member, &shape.0[..]) {
                (None, _) => self.default_rule(part).is_some(),
                (Some(member), [tag]) if tag.rules.contains_key("const") => {
                    tag.matches(member.1, &[])
                }
                _ => true,
            }
        };
        match self.rules.get("type").and_then(Value::as_str) {
            Some("object") => json.starts_with('{') && self.parts.iter().all(has_property),
            Some("array") => json.starts_with('['),
            Some("string") => json.starts_with('"'),
            Some("boolean") => json.starts_with(['t', 'f']),
            Some(_) => json.starts_with(|it: char| it == '-' || it.is_ascii_digit()),
            None => true,
        }
    }

    /// The part that describes the member `name`, or else the item at a position.
    fn part_of(&self, name: Option<&str>, at: usize) -> Option<(&String, &Shape)> {
        let (own, others) = match name {
            Some(name) => (
                format!("properties/{name}"),
                &["additionalProperties", "patternProperties/"][..],
            ),
            None => (format!("prefixItems/{at}"), &["items"][..]),
        };
        self.parts.get_key_value(&own).or_else(|| {
            let mut parts = self.parts.iter();
            parts.find(|it| others.iter().any(|prefix| it.0.starts_with(*prefix)))
        })
    }
}
