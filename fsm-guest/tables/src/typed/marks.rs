//! Finds the values that their JSON does not identify. `Some(None)` is `null` like `None`, and two variants of an untagged
//! enum can have the same JSON. A flattened field shares one object with other fields.
//! Comparing JSON cannot show that such a value is read back as another.

use std::any::type_name;
use std::cell::RefCell;
use std::fmt::Display;

use serde::ser::{self, Serialize, Serializer};

use crate::members::children;

const SOME_NULL: &str = "a `Some` whose value is null";
const OTHER_KEY: &str = "a map key that is not a string";

thread_local! {
    /// The marks so far, while [`Marks::of`] runs. A serializer cannot carry them: serde hides it from a flattened enum.
    static FOUND: RefCell<Option<Vec<Mark>>> = const { RefCell::new(None) };
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Clone, Copy)]
enum Mark {
    /// A description of the value.
    Value(&'static str),
    /// A flattened field, and the number of members that it writes. `None` has no number.
    Flattened {
        members: Option<usize>,
        position: usize,
        type_name: &'static str,
    },
}

impl Mark {
    fn record(self) {
        FOUND.with_borrow_mut(|found| found.iter_mut().for_each(|it| it.push(self)));
    }
}

/// Records an ambiguous value. The `Serialize` that `#[data]` generates calls this for the variant of an untagged enum.
pub fn mark(description: &'static str) {
    Mark::Value(description).record();
}

/// Records a flattened field, as its `skip_serializing_if`, and skips nothing. `POSITION` tells the fields of a `#[data]` type apart.
#[must_use]
pub fn mark_flattened<const POSITION: usize, T: Serialize>(value: &T) -> bool {
    // The marks within the value are recorded only once, when serde writes the field.
    if let Some(found) = FOUND.take() {
        let json = serde_json::to_string(value).unwrap_or_default();
        FOUND.set(Some(found));
        let (position, type_name) = (POSITION, type_name::<T>());
        let members = (json != "null" || is_optional_map(type_name))
            .then(|| children(&json).map_or(0, |members| members.len()));
        Mark::Flattened {
            members,
            position,
            type_name,
        }
        .record();
    }
    false
}

/// A flattened `None` of such a type is read as an empty map, which says the same.
fn is_optional_map(type_name: &str) -> bool {
    const MAPS: [&str; 5] = [
        "::map::BTreeMap",
        "::map::HashMap",
        "::map::IndexMap",
        "serde_json::map::Map",
        "serde_json::value::Value",
    ];
    let mut types = type_name.split(['<', '>']);
    let content = types.find(|it| !it.ends_with("::Option") && !it.ends_with("::Box"));
    content.is_some_and(|content| MAPS.iter().any(|it| content.ends_with(it)))
}

/// The ambiguous parts of a value. They are sorted, because a set may change its order.
pub(crate) struct Marks(Vec<Mark>);

impl Marks {
    pub(crate) fn of(value: &impl Serialize) -> Self {
        FOUND.set(Some(Vec::new()));
        // Writing the value as JSON reports the same error.
        let _ = value.serialize(Walk);
        let mut marks = FOUND.take().unwrap_or_default();
        marks.sort_unstable();
        Self(marks)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Describes a mark that `other` has less often.
    pub(crate) fn lost_in(&self, other: &impl Serialize) -> Option<String> {
        if self.is_empty() {
            return None;
        }
        let Self(others) = Self::of(other);
        let mut others = others.iter();
        let mut own = self.0.iter();
        Some(match own.find(|mark| !others.any(|other| other == *mark))? {
            Mark::Value(value) => format!("{value} has the JSON of another value: use an enum with tags"),
            Mark::Flattened { members: None, .. } => "a flattened `None` would be read as `Some`: give the content of the `Option` a \
                required field whose name no other flattened type has, or remove `flatten`".to_owned(),
            Mark::Flattened { .. } => "a member of a flattened field would be read into another field: use each name only once, also as \
                the key of a flattened map, or remove `flatten`".to_owned(),
        })
    }
}

/// Visits all parts of a value.
struct Walk;

/// The kind of JSON value that the serializer writes.
#[derive(Clone, Copy, PartialEq)]
enum Json {
    Null,
    Text,
    Other,
}

type Walked = Result<Json, std::fmt::Error>;

/// Implements methods of `Serializer` that ignore their arguments.
macro_rules! constant {
    ($result:expr => $output:ty: $($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$output, Self::Error> {
            Ok($result)
        })*
    };
}

impl Serializer for Walk {
    type Ok = Json;
    type Error = std::fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    constant!(Json::Null => Json: serialize_none() serialize_unit() serialize_unit_struct(&'static str));
    constant!(Json::Other => Json:
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_bytes(&[u8])
    );
    constant!(Json::Text => Json:
        serialize_char(char) serialize_str(&str) serialize_unit_variant(&'static str, u32, &'static str)
    );
    constant!(Walk => Self:
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_struct(&'static str, usize) serialize_tuple_struct(&'static str, usize)
        serialize_struct_variant(&'static str, u32, &'static str, usize)
        serialize_tuple_variant(&'static str, u32, &'static str, usize)
    );

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Walked {
        let json = value.serialize(self)?;
        if json == Json::Null {
            mark(SOME_NULL);
        }
        Ok(json)
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(self, _: &'static str, value: &T) -> Walked {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Walked {
        value.serialize(self).map(|_| Json::Other)
    }

    fn collect_str<T: ?Sized + Display>(self, _: &T) -> Walked {
        Ok(Json::Text)
    }
}

/// Implements serde's traits for the parts of a list or a struct.
macro_rules! compound {
    ($($name:ident { $method:ident($($key:ty)?) })*) => {
        $(impl ser::$name for Walk {
            type Ok = Json;
            type Error = std::fmt::Error;

            fn $method<T: ?Sized + Serialize>(&mut self, $(_: $key,)? value: &T) -> Result<(), Self::Error> {
                value.serialize(Self).map(drop)
            }

            fn end(self) -> Walked {
                Ok(Json::Other)
            }
        })*
    };
}

compound! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeStruct { serialize_field(&'static str) }
    SerializeStructVariant { serialize_field(&'static str) }
}

impl ser::SerializeMap for Walk {
    type Ok = Json;
    type Error = std::fmt::Error;

    /// JSON has every key as a string.
    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<(), Self::Error> {
        if key.serialize(Self)? != Json::Text {
            mark(OTHER_KEY);
        }
        Ok(())
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), Self::Error> {
        value.serialize(Self).map(drop)
    }

    fn end(self) -> Walked {
        Ok(Json::Other)
    }
}
