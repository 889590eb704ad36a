//! Describes shapes, and their differences, for people.

use std::fmt;

use serde_json::Value;

use super::{Form, Shape, skipped};
use crate::language::Language;
use crate::text::brief;

impl Shape {
    /// Describes the innermost part of `old` that this shape does not read, as text to follow the name of the field.
    pub(crate) fn misreading(&self, old: &Self, language: Language) -> Option<String> {
        let unread = old.0.iter().find(|old| !self.reads_form(old))?;
        if self.0.iter().any(|it| it.reads(unread)) {
            let [stored, variant] = [unread, unread.variant()].map(|it| brief(&it.to_string()));
            return Some(format!(
                " may have {variant} stored as {stored}, which the new type gives to another variant: choose another name for \
                 that variant"
            ));
        }
        let is_untagged = |form: &Form| {
            form.parts.contains_key("anyOf/0") && form.rules.get("type") == Some(&Value::Null)
        };
        if language == Language::Rust && is_untagged(unread) && self.0.iter().any(is_untagged) {
            let [old, new] = [old, self].map(|it| brief(&it.to_string()));
            return Some(format!(
                " is stored as `{old}`, which `{new}` does not read: an untagged enum cannot change, because a value \
                 could then be read as another variant"
            ));
        }
        let inner = self
            .most_like(unread)
            .and_then(|new| new.misread_part(unread, language));
        Some(inner.unwrap_or_else(|| match unread.rules.get("const") {
            Some(name @ Value::String(text)) => format!(
                " has the stored variant {name}, which the new type lacks ({} declares a rename)",
                language.variant_alias(text)
            ),
            _ => {
                let [old, new] = [old, self].map(|it| brief(&it.to_string()));
                match old == new {
                    true => format!(" is stored as `{old}`, and the new type differs in which of these values may be missing, \
                         or what they may contain"),
                    false => format!(" is stored as `{old}`, which `{new}` does not read"),
                }
            }
        }))
    }

    /// The form that has probably replaced `old`: it has the same type, if possible the same tag, and reads the most of its parts.
    fn most_like(&self, old: &Form) -> Option<&Form> {
        let shares_parts = |new: &&Form| new.parts.keys().any(|name| old.parts.contains_key(name));
        let read_parts = |new: &&Form| {
            let both = new
                .parts
                .iter()
                .filter_map(|(name, it)| Some((it, old.parts.get(name)?)));
            let read = both.filter(|(new, old)| new.reads(old));
            let is_tag =
                |it: &Self| matches!(&it.0[..], [only] if only.rules.contains_key("const"));
            (read.clone().any(|(_, old)| is_tag(old)), read.count())
        };
        let forms = self
            .0
            .iter()
            .filter(|new| new.rules.get("type") == old.rules.get("type"));
        forms.filter(shares_parts).max_by_key(read_parts)
    }
}

impl Form {
    fn misread_part(&self, old: &Self, language: Language) -> Option<String> {
        // The fields of a variant or of a flattened type belong to the object itself.
        let is_inline = |part: &str| {
            ["$ref", "allOf/", "anyOf/", "oneOf/"]
                .iter()
                .any(|it| part.starts_with(it))
        };
        let step = |part: &str| match part.strip_prefix("properties/") {
            Some(name) => format!(".{name}"),
            None if is_inline(part) => String::new(),
            None => "[]".to_owned(),
        };
        let changed = old
            .parts
            .iter()
            .find_map(|(part, old)| match self.parts.get(part) {
                Some(new) => Some(step(part) + &new.misreading(old, language)?),
                None if is_inline(part) => {
                    Some(" has a variant or a flattened type that the new type lacks".to_owned())
                }
                None => Some(step(part) + " is stored, and the new type lacks it"),
            });
        let mut added = self.parts.keys().filter(|it| !old.parts.contains_key(*it));
        let required = added.find(|part| self.default_rule(part).is_none());
        let with_other_default = |part: &String| {
            let change = skipped::change(self, old, part)?;
            Some(format!("{} {change} where it is missing", step(part)))
        };
        let describe_added = |part: &String| match is_inline(part) {
            true => {
                " has a new variant or flattened type, which could read stored values differently"
                    .to_owned()
            }
            false => step(part) + " is required, and stored rows lack it",
        };
        changed
            .or_else(|| required.map(describe_added))
            .or_else(|| old.parts.keys().find_map(with_other_default))
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let forms: Vec<String> = self.0.iter().map(Form::to_string).collect();
        f.write_str(&forms.join(" | "))
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |rule| self.rules.get(rule).and_then(Value::as_str);
        match (self.rules.get("const"), self.range) {
            (Some(constant), _) => write!(f, "{constant}"),
            (_, Some((min, max))) => match (min < 0, u64::BITS - max.leading_zeros()) {
                (false, bits) if min == 0 && bits % 8 == 0 => write!(f, "u{bits}"),
                (true, bits) if bits % 8 == 7 => write!(f, "i{}", bits + 1),
                _ => write!(f, "{min}..={max}"),
            },
            _ if self.parts.is_empty() => {
                f.write_str(text("format").or(text("type")).unwrap_or("any"))
            }
            _ => {
                let part = |(name, shape): (&String, &Shape)| match name.strip_prefix("properties/")
                {
                    Some(name) => format!("{name}: {shape}"),
                    None if name == "additionalProperties" => format!("text keys: {shape}"),
                    None if name.starts_with("patternProperties/") => {
                        format!("integer keys: {shape}")
                    }
                    None => shape.to_string(),
                };
                let parts: Vec<String> = self.parts.iter().map(part).collect();
                let length = self.fixed_length();
                match text("type") {
                    None if self.parts.contains_key("anyOf/0") => f.write_str(&parts.join(" | ")),
                    Some("array")
                        if let Some(length) =
                            length.filter(|_| self.parts.contains_key("items")) =>
                    {
                        write!(f, "[{}; {length}]", parts.join(", "))
                    }
                    Some("array") if self.rules.get("uniqueItems") == Some(&Value::Bool(true)) => {
                        write!(f, "[{}] without duplicates", parts.join(", "))
                    }
                    Some("array") => write!(f, "[{}]", parts.join(", ")),
                    _ => write!(f, "{{{}}}", parts.join(", ")),
                }
            }
        }
    }
}
