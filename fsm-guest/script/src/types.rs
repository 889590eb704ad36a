//! The types of the SDK's `t`. One function checks every value against its type, whether it comes from JSON or JavaScript.

use std::borrow::Cow;
use std::str::FromStr;

use rkv_tables::{Cursor, Uuid};

pub(crate) use rkv_tables::untyped::list as listed;

use crate::data::{Data, Fault, MAX_SAFE, Magnitude, Members};
use crate::fields::{accept_fields, accept_some_fields};

#[derive(Debug, Clone)]
pub(crate) struct Type {
    pub(crate) kind: Kind,
    /// The name of the type in the schema, if it is the row of a table.
    pub(crate) name: Option<&'static str>,
    pub(crate) doc: Option<&'static str>,
    /// For a field: its value if it is missing, and its former name.
    pub(crate) default: Option<Data>,
    pub(crate) alias: Option<&'static str>,
    /// Whether the type is or contains a [`Kind::Partial`].
    pub(crate) has_partial: bool,
}

pub(crate) type Fields = &'static [(&'static str, &'static Type)];

#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Bool,
    Integer(&'static Integer),
    Number,
    String,
    Timestamp,
    Decimal,
    Uuid,
    Bytes,
    Cursor,
    Json,
    Optional(&'static Type),
    List(&'static Type),
    Tuple(&'static [&'static Type]),
    /// Has the type of its keys if they are integers.
    Record(Option<&'static Integer>, &'static Type),
    Object(Fields),
    /// An object whose omitted fields stay absent.
    Partial(Fields),
    /// The variants of an enum. Without a tag, a variant is its name, or an object with its content under its name.
    Variants(Option<&'static str>, &'static [Variant]),
}

#[derive(Debug, Clone)]
pub(crate) struct Variant {
    pub(crate) name: &'static str,
    pub(crate) aliases: Vec<&'static str>,
    pub(crate) content: Option<&'static Type>,
}

#[derive(Debug)]
pub(crate) struct Integer {
    pub(crate) name: &'static str,
    pub(crate) min: i128,
    pub(crate) max: u128,
}

macro_rules! integers {
    ($($name:ident)+) => {
        [
            $(Integer { name: stringify!($name), min: $name::MIN as i128, max: $name::MAX as u128 },)+
            Integer { name: "int", min: -MAX_SAFE as i128, max: MAX_SAFE as u128 },
            Integer { name: "steady", min: 0, max: MAX_SAFE as u128 },
        ]
    };
}

pub(crate) static INTEGERS: [Integer; 12] = integers!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128);

impl Integer {
    fn accept(&self, data: &Data) -> Result<Data, Fault> {
        let fits = |&(is_negative, magnitude): &(bool, u128)| {
            magnitude
                <= if is_negative {
                    self.min.unsigned_abs()
                } else {
                    self.max
                }
        };
        let is_big = self.max > MAX_SAFE as u128;
        match (data.integer().filter(fits), data.small()) {
            (Some((is_negative, magnitude)), _) if is_big => {
                Ok(Data::Big(is_negative, Magnitude(magnitude)))
            }
            (Some(_), Some(number)) => Ok(Data::Int(number)),
            _ => Err(expected(
                format_args!("an integer from {} to {}", self.min, self.max),
                data,
            )),
        }
    }
}

/// Where a value comes from, which decides on unknown and missing fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A client or a function. An unknown field is refused.
    Input,
    /// The data of a waiting message. An unknown field is refused, and so is the former name of a field.
    Message,
    /// A stored row, which may have the fields of other versions.
    Stored,
    /// A conversion. A missing field is refused too, because its default would replace the values of all rows.
    Converted,
}

fn expected(what: impl std::fmt::Display, found: &Data) -> Fault {
    Fault::new(format!("expected {what}, found {}", found.shown()))
}

fn parsed<T: FromStr<Err = &'static str>>(text: &str) -> Result<T, Fault> {
    text.parse().map_err(Fault::new)
}

impl From<Kind> for Type {
    fn from(kind: Kind) -> Self {
        let has_partial = match kind {
            Kind::Partial(_) => true,
            Kind::Optional(it) | Kind::List(it) | Kind::Record(_, it) => it.has_partial,
            Kind::Tuple(types) => types.iter().any(|it| it.has_partial),
            Kind::Object(fields) => fields.iter().any(|it| it.1.has_partial),
            Kind::Variants(_, all) => all
                .iter()
                .filter_map(|it| it.content)
                .any(|it| it.has_partial),
            _ => false,
        };
        Self {
            kind,
            has_partial,
            name: None,
            doc: None,
            default: None,
            alias: None,
        }
    }
}

impl Type {
    /// The type without `t.optional`.
    pub(crate) fn required(&self) -> &Self {
        match self.kind {
            Kind::Optional(inner) => inner.required(),
            _ => self,
        }
    }

    pub(crate) fn is_optional(&self) -> bool {
        matches!(self.kind, Kind::Optional(_))
    }

    pub(crate) fn fields(&self) -> Fields {
        match self.kind {
            Kind::Object(fields) => fields,
            _ => &[],
        }
    }

    /// The type of the items, if this is a list or an optional one.
    pub(crate) fn item(&self) -> Option<&'static Self> {
        match self.required().kind {
            Kind::List(item) => Some(item),
            _ => None,
        }
    }

    /// Whether the values have an order in keys and indexes.
    pub(crate) fn is_ordered(&self) -> bool {
        match self.kind {
            Kind::Bool
            | Kind::Integer(_)
            | Kind::String
            | Kind::Timestamp
            | Kind::Decimal
            | Kind::Uuid
            | Kind::Bytes => true,
            Kind::Variants(None, variants) => {
                variants.iter().all(|variant| variant.content.is_none())
            }
            _ => false,
        }
    }

    /// Like [`accept`](Self::accept), for JSON.
    pub(crate) fn read(&self, json: &[u8], origin: Origin) -> Result<Data, Fault> {
        self.accept(Data::parse(json)?, origin)
    }

    /// Returns the value in the one form that this type gives it, with all fields in their declared order.
    pub(crate) fn accept(&self, data: Data, origin: Origin) -> Result<Data, Fault> {
        Ok(match (self.kind, data) {
            (Kind::Optional(_), Data::Null) => Data::Null,
            (Kind::Optional(inner), data) => inner.accept(data, origin)?,
            (Kind::Integer(integer), data) => integer.accept(&data)?,
            (Kind::Json, data) => plain(data)?,
            (Kind::Bool, data @ Data::Bool(_))
            | (Kind::Number, data @ Data::Float(_))
            | (Kind::String, data @ Data::Text(_))
            | (Kind::Timestamp, data @ Data::Time(_))
            | (Kind::Decimal, data @ Data::Decimal(_))
            | (Kind::Bytes, data @ Data::Bytes(_)) => data,
            (Kind::Number, big @ Data::Big(..))
                if origin == Origin::Converted && big.small().is_none() =>
            {
                return Err(Fault::new(format!(
                    "{} would be rounded: call `Number(..)` if that is intended",
                    big.shown()
                )));
            }
            (Kind::Number, Data::Int(number)) => Data::Float(number as f64),
            (Kind::Number, Data::Big(is_negative, magnitude)) => {
                Data::Float(magnitude.0 as f64 * if is_negative { -1.0 } else { 1.0 })
            }
            (Kind::Timestamp, Data::Text(text)) => Data::Time(parsed(&text)?),
            (Kind::Decimal, Data::Text(text)) => Data::Decimal(parsed(&text)?),
            (Kind::Bytes, Data::Text(text)) => Data::Bytes(parsed(&text)?),
            (Kind::Uuid, Data::Text(text)) => Data::Text(parsed::<Uuid>(&text)?.to_string()),
            (Kind::Cursor, Data::Text(text)) => {
                Data::Text(Cursor::try_from(text).map_err(Fault::new)?.into())
            }
            (Kind::List(item), Data::List(items)) => {
                accept_items(std::iter::repeat(item), items, origin)?
            }
            (Kind::Tuple(types), Data::List(items)) if types.len() == items.len() => {
                accept_items(types.iter().copied(), items, origin)?
            }
            (Kind::Record(key, value), Data::Object(members) | Data::Record(members)) => {
                accept_record(key, value, members, origin)?
            }
            (Kind::Object(fields), Data::Object(members) | Data::Record(members)) => {
                Data::Object(accept_fields(fields, members, origin)?)
            }
            (Kind::Partial(fields), Data::Object(members) | Data::Record(members)) => {
                Data::Object(accept_some_fields(fields, members, origin)?)
            }
            (Kind::Variants(None, variants), data) => accept_variant(variants, data, origin)?,
            (
                Kind::Variants(Some(tag), variants),
                Data::Object(members) | Data::Record(members),
            ) => accept_tagged(tag, variants, members, origin)?,
            (kind, data) => return Err(expected(kind.expectation(), &data)),
        })
    }
}

impl Kind {
    fn expectation(self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::Bool => "true or false",
            Self::Number => "a number",
            Self::Timestamp => "a time",
            Self::Decimal => "a decimal such as \"19.90\"",
            Self::Bytes => "bytes",
            Self::String | Self::Uuid | Self::Cursor => "a string",
            Self::List(_) => "a list",
            Self::Tuple(types) => return format!("a list of {} values", types.len()).into(),
            _ => "an object",
        })
    }
}

/// A value of `t.json`. Refuses what would be read back as a value of another type.
fn plain(data: Data) -> Result<Data, Fault> {
    Ok(match data {
        Data::Time(_) | Data::Decimal(_) | Data::Bytes(_) => {
            return Err(Fault::new(
                "`t.json` has no times, decimals or bytes: give the field a type, or pass a string",
            ));
        }
        Data::Big(..) => data.small().map_or(data, Data::Int),
        Data::List(items) => {
            let item = |(at, item)| plain(item).map_err(|error| error.within(at));
            Data::List(
                items
                    .into_iter()
                    .enumerate()
                    .map(item)
                    .collect::<Result<_, _>>()?,
            )
        }
        Data::Object(members) | Data::Record(members) => {
            accept_record(None, &Kind::Json.into(), members, Origin::Input)?
        }
        other => other,
    })
}

fn accept_items(
    types: impl Iterator<Item = &'static Type>,
    items: Vec<Data>,
    origin: Origin,
) -> Result<Data, Fault> {
    let item = |(at, (own, item)): (usize, (&Type, Data))| {
        own.accept(item, origin).map_err(|error| error.within(at))
    };
    types
        .zip(items)
        .enumerate()
        .map(item)
        .collect::<Result<_, _>>()
        .map(Data::List)
}

/// Sorts the keys, so that a row does not depend on the order in which they were set.
fn accept_record(
    key: Option<&Integer>,
    value: &Type,
    mut members: Members,
    origin: Origin,
) -> Result<Data, Fault> {
    members.sort_by(|a, b| a.0.cmp(&b.0));
    if let Some(pair) = members.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Err(Fault::new("is given twice").within(&pair[0].0));
    }
    for (name, member) in &mut members {
        if let Some(integer) = key {
            // Another spelling, such as 01, would be a second key for the same number.
            let number = Data::big(name).filter(|it| it.json() == name.as_bytes());
            let number = number.unwrap_or_else(|| Data::Text(name.to_string()));
            integer.accept(&number).map_err(|it| it.within("a key"))?;
        }
        *member = value
            .accept(std::mem::take(member), origin)
            .map_err(|error| error.within(&name))?;
    }
    Ok(Data::Record(members))
}

fn variant_named(variants: &'static [Variant], name: &Data) -> Result<&'static Variant, Fault> {
    let is_named = |it: &&Variant| matches!(name, Data::Text(name) if it.name == name || it.aliases.contains(&&**name));
    let found = variants.iter().find(is_named);
    found.ok_or_else(|| {
        expected(
            format_args!("one of {}", listed(variants.iter().map(|it| it.name))),
            name,
        )
    })
}

fn accept_variant(variants: &'static [Variant], data: Data, origin: Origin) -> Result<Data, Fault> {
    let (name, content) = match data {
        Data::Object(mut members) | Data::Record(mut members) if members.len() == 1 => {
            let (name, content) = members.remove(0);
            (Data::Text(name.into_owned()), Some(content))
        }
        name => (name, None),
    };
    let Variant {
        name, content: own, ..
    } = variant_named(variants, &name)?;
    match (own, content) {
        (None, None) => Ok(Data::Text((*name).to_owned())),
        (Some(own), Some(content)) => Ok(Data::object([(
            name,
            own.accept(content, origin)
                .map_err(|error| error.within(name))?,
        )])),
        (None, Some(_)) => Err(Fault::new(format!("{name} has no content: write {name:?}"))),
        (Some(_), None) => Err(Fault::new(format!(
            "{name} needs its content: write {{{name:?}: ...}}"
        ))),
    }
}

fn accept_tagged(
    tag: &'static str,
    variants: &'static [Variant],
    mut members: Members,
    origin: Origin,
) -> Result<Data, Fault> {
    let name = members
        .iter()
        .position(|it| it.0 == tag)
        .map(|at| members.remove(at).1);
    let variant =
        variant_named(variants, &name.unwrap_or_default()).map_err(|error| error.within(tag))?;
    let mut members = accept_fields(variant.content.map_or(&[], Type::fields), members, origin)?;
    members.insert(0, (tag.into(), Data::Text(variant.name.to_owned())));
    Ok(Data::Object(members))
}
