//! Converts text and JSON to elements, by the type of a field.

use crate::{Element, decimal, text, time};

/// The type of a field, as far as keys are concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An integer of up to 128 bits.
    Integer,
    /// A boolean.
    Bool,
    /// A string, or an enum without fields.
    Text,
    /// A time in the format of RFC 3339. Its element is the text of [`time::format`].
    Timestamp,
    /// A decimal.
    Decimal,
    /// Bytes in base64.
    Bytes,
    /// A UUID. Its element is the text in lower case.
    Uuid,
}

impl Kind {
    /// The kind for the `type` and `format` of a JSON Schema.
    #[must_use]
    pub fn of(json_type: Option<&str>, format: Option<&str>) -> Self {
        match (json_type, format) {
            (Some("integer"), _) => Self::Integer,
            (Some("boolean"), _) => Self::Bool,
            (_, Some("date-time")) => Self::Timestamp,
            (_, Some("decimal")) => Self::Decimal,
            (_, Some("byte")) => Self::Bytes,
            (_, Some("uuid")) => Self::Uuid,
            _ => Self::Text,
        }
    }

    /// The name of the type, for messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Integer => "integer",
            Self::Bool => "boolean",
            Self::Text => "string",
            Self::Timestamp => "date-time",
            Self::Decimal => "decimal",
            Self::Bytes => "base64",
            Self::Uuid => "uuid",
        }
    }

    /// Whether JSON writes values of this kind as strings.
    #[must_use]
    pub fn is_quoted(self) -> bool {
        !matches!(self, Self::Integer | Self::Bool)
    }

    /// Reads a value from plain text. `None` if the text is no value of this kind.
    #[must_use]
    pub fn parse(self, plain: &str) -> Option<Element> {
        Some(match self {
            Self::Integer => {
                let digits = plain.strip_prefix('-').unwrap_or(plain);
                let magnitude = digits.parse().ok().filter(|_| !digits.starts_with('+'))?;
                Element::Integer(plain.starts_with('-') && magnitude > 0, magnitude)
            }
            Self::Bool => Element::Bool(plain.parse().ok()?),
            Self::Text => Element::Text(plain.to_owned()),
            Self::Timestamp => Element::Text(time::format(time::parse(plain)?)),
            Self::Decimal => decimal::encode(plain).map(|_| Element::Decimal(plain.to_owned()))?,
            Self::Bytes => Element::Bytes(text::from_base64(plain)?),
            Self::Uuid => Element::Text(text::format_uuid(text::parse_uuid(plain)?)),
        })
    }

    /// Reads a value from JSON. `None` if the JSON is neither null nor a value of this kind.
    #[must_use]
    pub fn parse_json(self, json: &str) -> Option<Element> {
        match (json.trim(), self) {
            ("null", _) => Some(Element::Null),
            (plain, Self::Integer | Self::Bool) => self.parse(plain),
            (plain, Self::Decimal) if !plain.starts_with('"') => self.parse(plain),
            (quoted, _) => self.parse(&serde_json::from_str::<String>(quoted).ok()?),
        }
    }
}
