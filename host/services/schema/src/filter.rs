//! Conditions on rows, such as `show=1` or `customer^=an`.

use std::cmp::Ordering;

use rkv_tuple::{Element, Kind};
use serde_json::Value;

use crate::columns::Type;
use crate::rows::{Rows, packed, packed_items};
use crate::{Error, listed};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operator {
    /// Holds for these results of the comparison: less, equal, greater.
    Compares([bool; 3]),
    BeginsWith,
}

const EQUAL: Operator = Operator::Compares([false, true, false]);
const UNEQUAL: Operator = Operator::Compares([true, false, true]);

/// Longer symbols come first.
const OPERATORS: [(&str, Operator); 7] = [
    ("!=", UNEQUAL),
    ("<=", Operator::Compares([true, true, false])),
    (">=", Operator::Compares([false, true, true])),
    ("^=", Operator::BeginsWith),
    ("=", EQUAL),
    ("<", Operator::Compares([true, false, false])),
    (">", Operator::Compares([false, false, true])),
];

#[derive(Debug)]
enum Operand {
    Null,
    /// A value as a tuple, which sorts as the value does.
    Packed(Kind, Vec<u8>),
    /// An item of a list, as a tuple. It is equal to each list that has it.
    Item(Kind, Vec<u8>),
    Float(f64),
    Json(Value),
    /// The start of a value's plain text.
    Start(Kind, String),
}

#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) field: String,
    operator: Operator,
    operand: Operand,
}

impl Filter {
    /// The value is plain text, or a JSON string. `null` without quotes is null, if the field can be null.
    pub(crate) fn parse(rows: &Rows<'_>, text: &str) -> Result<Self, Error> {
        let wrong = |reason: String| Error::Request(format!("where `{text:.200}`: {reason}"));
        let (field, rest) =
            text.split_at(text.find(['!', '<', '>', '^', '=']).unwrap_or(text.len()));
        let found = OPERATORS
            .iter()
            .find_map(|(symbol, operator)| Some((*operator, rest.strip_prefix(symbol)?.trim())));
        let (operator, value) = found
            .filter(|(_, value)| !value.starts_with(['=', '>']))
            .ok_or_else(|| {
                wrong(
                    "expected a field, one of = != < <= > >= ^= and a value, as in show=1"
                        .to_owned(),
                )
            })?;
        let column = rows.column(field.trim()).ok_or_else(|| {
            wrong(format!(
                "{} has the fields {}",
                rows.name,
                listed(rows.columns.iter().map(|column| column.name))
            ))
        })?;
        let (plain, is_equality) = (
            serde_json::from_str::<String>(value),
            [EQUAL, UNEQUAL].contains(&operator),
        );
        let plain = plain.as_deref().unwrap_or(value);
        let item = column.item.filter(|_| !value.starts_with('['));
        let operand = match (column.r#type.kind(), operator) {
            _ if value == "null" && column.nullable && is_equality => Some(Operand::Null),
            (Some(kind), Operator::BeginsWith) => Some(Operand::Start(kind, plain.to_owned())),
            (Some(kind), _) => kind
                .parse(plain)
                .map(|element| Operand::Packed(kind, packed(element))),
            (None, Operator::Compares(_)) if column.r#type == Type::Float => {
                plain.parse().ok().map(Operand::Float)
            }
            (None, _) if is_equality => match item {
                Some(kind) => {
                    let other = || wrong(format!("the items have the type {}", kind.name()));
                    let element = kind.parse(plain).ok_or_else(other)?;
                    Some(Operand::Item(kind, packed(element)))
                }
                None => Some(Operand::Json(
                    serde_json::from_str(value).unwrap_or_else(|_| plain.into()),
                )),
            },
            (None, _) => {
                return Err(wrong(
                    "this comparison does not apply to the field's type".to_owned(),
                ));
            }
        };
        Ok(Self {
            field: column.name.to_owned(),
            operator,
            operand: operand
                .ok_or_else(|| wrong(format!("the field has the type {}", column.r#type.name())))?,
        })
    }

    /// The packed value that each matching row has in an index on the field, if there is such a value.
    pub(crate) fn only_value(&self) -> Option<Vec<u8>> {
        match &self.operand {
            _ if self.operator != EQUAL => None,
            Operand::Packed(_, tuple) | Operand::Item(_, tuple) => Some(tuple.clone()),
            Operand::Null => Some(packed(Element::Null)),
            Operand::Json(Value::Array(items)) if items.is_empty() => Some(packed(Element::Null)),
            _ => None,
        }
    }

    /// Whether a field with this JSON matches. A null, or a value of another type, is unequal to the operand, and neither
    /// less nor greater.
    pub(crate) fn matches(&self, json: &str) -> bool {
        let element = |kind: &Kind| {
            kind.parse_json(json)
                .filter(|element| *element != Element::Null)
        };
        let equal = |is_equal: bool| is_equal.then_some(Ordering::Equal);
        let order = match &self.operand {
            Operand::Start(kind, start) => {
                return element(kind).is_some_and(|element| element.to_text().starts_with(start));
            }
            Operand::Null => equal(json == "null"),
            Operand::Packed(kind, tuple) => element(kind).map(|element| packed(element).cmp(tuple)),
            Operand::Item(kind, tuple) => {
                equal(packed_items(*kind, json).any(|item| item == *tuple))
            }
            Operand::Float(number) => json
                .parse::<f64>()
                .ok()
                .and_then(|parsed| parsed.partial_cmp(number)),
            Operand::Json(value) => {
                equal(serde_json::from_str::<Value>(json).is_ok_and(|parsed| parsed == *value))
            }
        };
        match (self.operator, order) {
            (Operator::Compares(holds), Some(order)) => holds[(order as i8 + 1) as usize],
            (operator, _) => operator == UNEQUAL,
        }
    }
}
