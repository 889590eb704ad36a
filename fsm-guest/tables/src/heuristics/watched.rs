//! A deserializer for a flattened field, which notes what the type of that field does with the members of the object.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt;

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{self, DeserializeSeed, EnumAccess, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::Value;

/// A record of the input that a flattened type has read. The outermost `Option` has level 1.
#[derive(Default)]
pub(super) struct Reading {
    /// The level of the `Option` that is to be read as `None`.
    none_at: Option<u32>,
    /// The number of `Option`s that were entered.
    level: Cell<u32>,
    /// The level of the innermost `Option` whose content has failed.
    pub(super) failed_at: Cell<Option<u32>>,
    /// The names of the members that serde has for the type, except those that are null.
    pub(super) given: RefCell<BTreeSet<String>>,
    /// Whether the type has named its fields or variants. serde then passes it only these members, and not to a later field.
    pub(super) is_selective: Cell<bool>,
}

impl Reading {
    pub(super) fn with_none_at(none_at: Option<u32>) -> Self {
        Self {
            none_at,
            ..Self::default()
        }
    }
}

/// A deserializer or visitor that fills in a [`Reading`].
pub(super) struct Watched<'a, T>(pub(super) T, pub(super) &'a Reading);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let (reading, level) = (self.1, self.1.level.get() + 1);
        reading.level.set(level);
        if reading.none_at == Some(level) {
            return visitor.visit_none();
        }
        let note = |_: &_| reading.failed_at.update(|inner| inner.or(Some(level)));
        visitor.visit_some(self).inspect_err(note)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.1.is_selective.set(true);
        self.0
            .deserialize_struct(name, fields, Watched(visitor, self.1))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.1.is_selective.set(true);
        self.0
            .deserialize_enum(name, variants, Watched(visitor, self.1))
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(Watched(visitor, self.1))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_map(Watched(visitor, self.1))
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        visitor.visit_unit()
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf seq tuple tuple_struct identifier
    }
}

/// serde passes a flattened type only a map, or an enum if one of its variants is present.
impl<'de, V: Visitor<'de>> Visitor<'de> for Watched<'_, V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        let mut members = Members {
            map,
            name: None,
            reading: self.1,
        };
        self.0.visit_map(&mut members).inspect_err(|_| {
            // The members after the wrong one belong to the type too.
            members.note_name();
            while let Ok(Some(_)) = members.next_entry::<IgnoredAny, IgnoredAny>() {}
        })
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.0.visit_enum(Watched(variant, self.1))
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for Watched<'_, A> {
    type Error = A::Error;
    type Variant = A::Variant;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, A::Variant), A::Error> {
        let (name, content) = self.0.variant::<Name<'de>>()?;
        self.1.given.borrow_mut().insert(name.text());
        Ok((name.give_to(seed)?, content))
    }
}

/// The name of a member. A type may need to borrow it from the input.
#[derive(Deserialize)]
#[serde(untagged)]
enum Name<'a> {
    Borrowed(&'a str),
    Other(Value),
}

impl<'de> Name<'de> {
    fn text(&self) -> String {
        match self {
            Self::Borrowed(text) => (*text).to_owned(),
            Self::Other(name) => name
                .as_str()
                .map_or_else(|| name.to_string(), str::to_owned),
        }
    }

    fn give_to<S: DeserializeSeed<'de>, E: de::Error>(self, seed: S) -> Result<S::Value, E> {
        let read = match self {
            Self::Borrowed(text) => seed.deserialize(Borrowed(text)),
            Self::Other(name) => seed.deserialize(name),
        };
        read.map_err(E::custom)
    }
}

/// Unlike serde's deserializer for a borrowed text, this one also reads a newtype and an `Option`.
struct Borrowed<'a>(&'a str);

impl<'de> Deserializer<'de> for Borrowed<'de> {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_borrowed_str(self.0)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        visitor.visit_enum(BorrowedStrDeserializer::new(self.0))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map
        struct identifier ignored_any
    }
}

struct Members<'a, A> {
    map: A,
    /// The name of the member whose value is next.
    name: Option<String>,
    reading: &'a Reading,
}

impl<A> Members<'_, A> {
    fn note_name(&mut self) {
        self.reading.given.borrow_mut().extend(self.name.take());
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Members<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        let Some(name) = self.map.next_key::<Name<'de>>()? else {
            return Ok(None);
        };
        self.name = Some(name.text());
        name.give_to(seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let name = &mut self.name;
        let value = self.map.next_value_seed(UnlessNull { seed, name });
        self.note_name();
        value
    }
}

/// Reads the value of a member, and clears its name if that value is null. Many clients send an absent value as null fields.
struct UnlessNull<'a, S> {
    seed: S,
    name: &'a mut Option<String>,
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for UnlessNull<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        from.deserialize_option(self)
    }
}

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for UnlessNull<'_, S> {
    type Value = S::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        self.seed.deserialize(from)
    }

    fn visit_none<E: de::Error>(self) -> Result<S::Value, E> {
        self.visit_unit()
    }

    fn visit_unit<E: de::Error>(self) -> Result<S::Value, E> {
        *self.name = None;
        self.seed.deserialize(Value::Null).map_err(E::custom)
    }
}

/// False if `T` is a struct without a flattened field. serde names the fields of only such a struct to its deserializer.
#[must_use]
pub fn may_have_flattened<T: de::DeserializeOwned>() -> bool {
    let reading = Reading::default();
    let _ = T::deserialize(Watched(Value::Null, &reading));
    !reading.is_selective.get()
}
