//! Checks a value against a shape, where the type itself is not available or does not tell.

use rkv_tuple::Kind;
use serde_json::Value;

use super::{Form, Shape, range_of};
use crate::json_schema::{entries, items};

const FORMATS: [&str; 8] = [
    "int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64",
];

impl Shape {
    /// False if a type with this shape cannot read the value. A shape does not know about `try_from` or all keys of a map,
    /// and ends where its type refers to itself.
    pub(crate) fn admits(&self, value: &Value) -> bool {
        self.0.iter().any(|it| it.admits(value))
    }

    /// A field at any depth that the value lacks.
    pub(crate) fn lacking_in(&self, value: &Value) -> Option<&str> {
        match self.0.iter().find(|it| it.admits(value)) {
            Some(form) => form.lacking_in(value),
            // The type may still read the value, for example with a deserializer of its own.
            None if value.is_object() || value.is_array() => {
                self.0.iter().find_map(|it| it.lacking_in(value))
            }
            None => None,
        }
    }

    /// The number of fields at any depth that a value can lack.
    pub(crate) fn defaults(&self) -> usize {
        let of_form = |form: &Form| -> usize {
            let parts = form.parts.iter();
            parts
                .map(|(part, it)| usize::from(form.default_rule(part).is_some()) + it.defaults())
                .sum()
        };
        self.0.iter().map(of_form).sum()
    }
}

impl Form {
    fn lacking_in(&self, value: &Value) -> Option<&str> {
        self.parts.iter().find_map(|(part, shape)| {
            match part.split_once('/').unwrap_or((part, "")) {
                ("properties", name) => value
                    .get(name)
                    .map_or(Some(name), |it| shape.lacking_in(it)),
                ("prefixItems", at) => shape.lacking_in(value.get(at.parse::<usize>().ok()?)?),
                ("anyOf" | "oneOf", _) if self.admits(value) && !shape.admits(value) => None,
                ("$ref" | "allOf" | "anyOf" | "oneOf", _) => shape.lacking_in(value),
                _ => (items(value).chain(entries(value).map(|it| it.1)))
                    .find_map(|it| shape.lacking_in(it)),
            }
        })
    }

    fn admits(&self, value: &Value) -> bool {
        let is_admitted = |shape: &Shape| shape.admits(value);
        let has_variant = |keyword| {
            let mut variants = self.listed(keyword).peekable();
            variants.peek().is_none() || variants.any(is_admitted)
        };
        self.rules.get("const").is_none_or(|it| it == value)
            && self.has_type_of(value)
            && self.admits_parts(value)
            && ["anyOf/", "oneOf/"].into_iter().all(has_variant)
            && (self.listed("allOf/").chain(self.listed("$ref"))).all(is_admitted)
    }

    fn listed(&self, prefix: &'static str) -> impl Iterator<Item = &Shape> {
        let parts = self.parts.iter();
        parts.filter_map(move |(name, it)| name.starts_with(prefix).then_some(it))
    }

    fn has_type_of(&self, value: &Value) -> bool {
        let text = |rule| self.rules.get(rule).and_then(Value::as_str);
        let integer = value.as_number().and_then(|it| it.as_i128());
        match (text("type"), self.range) {
            // serde does not enforce a range that the author has declared for the schema.
            (_, Some(range)) if !FORMATS.iter().any(|it| range_of(it) == Some(range)) => {
                integer.is_some()
            }
            (_, Some((min, max))) => {
                integer.is_some_and(|integer| (min.into()..=max.into()).contains(&integer))
            }
            (Some("integer"), _) => match (text("format"), value.as_f64()) {
                (Some("steady-ms"), _) => value.is_u64(),
                // `Value` makes a float of an integer beyond 64 bits.
                (format, Some(it)) => {
                    (integer.is_some() || it.abs() >= i64::MAX as f64)
                        && (it >= 0.0 || format != Some("uint128"))
                }
                (_, None) => false,
            },
            (kind @ Some("string" | "boolean"), _) => {
                let kind = Kind::of(kind, text("format"));
                let is_char = ["minLength", "maxLength"].map(|it| self.limit(it)) == [Some(1); 2];
                let fits = |text: &str| !is_char || text.chars().count() == 1;
                !value.is_null()
                    && value.as_str().is_none_or(fits)
                    && kind.parse_json(&value.to_string()).is_some()
            }
            (Some("number"), _) => value.is_number(),
            (Some("array"), _) => value.is_array(),
            (Some("object"), _) => value.is_object(),
            _ => true,
        }
    }

    fn admits_parts(&self, value: &Value) -> bool {
        let admits_item = |(at, item)| {
            let own = self.parts.get(&format!("prefixItems/{at}"));
            (own.or(self.parts.get("items"))).is_none_or(|it| it.admits(item))
        };
        let admits_member = |(name, member): (&String, &Value)| {
            let own = self.parts.get(&format!("properties/{name}"));
            let of_numbers = self.parts.get(r"patternProperties/^\d+$");
            let of_numbers = of_numbers.or(self.parts.get(r"patternProperties/^-?\d+$"));
            match own.or(self.parts.get("additionalProperties")) {
                Some(shape) => shape.admits(member),
                None => of_numbers
                    .is_none_or(|it| Kind::Integer.parse(name).is_some() && it.admits(member)),
            }
        };
        let is_missing = |part: &String| {
            let name = part.strip_prefix("properties/");
            name.is_some_and(|name| value.get(name).is_none()) && self.default_rule(part).is_none()
        };
        items(value).enumerate().all(admits_item)
            && entries(value).all(admits_member)
            && !self.parts.keys().any(is_missing)
            && self.admits_length(items(value).count() as u64)
    }

    fn limit(&self, rule: &str) -> Option<u64> {
        self.rules.get(rule)?.as_u64()
    }

    /// serde enforces only the length of a tuple or an array. A tuple may lack its last fields if they have defaults.
    fn admits_length(&self, length: u64) -> bool {
        self.fixed_length()
            .is_none_or(|it| length == it || length < it && !self.skipped.is_empty())
    }

    pub(super) fn fixed_length(&self) -> Option<u64> {
        self.limit("maxItems")
            .filter(|it| Some(*it) == self.limit("minItems"))
    }
}
