//! Notes the errors that serde hides. serde reads a flattened `Option` as `None` after any error, whether its fields are absent or
//! wrong. The value that is read stays the same as with plain serde, and [`super::lost`] decides whether it lacks a part of the input.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::{fmt, iter};

use serde::de::value::MapDeserializer;
use serde::de::{DeserializeSeed, EnumAccess, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

use crate::call::{brief, without_position};

/// The number of different errors that a message lists.
const MAX_REASONS: usize = 3;

thread_local! {
    /// The errors so far, while [`Hidden::during`] runs. A deserializer cannot carry them: serde hides it from a flattened field.
    static FOUND: RefCell<Option<Hidden>> = const { RefCell::new(None) };
}

/// The errors of the flattened `Option`s that were read as `None` although the input had fields for them to read.
#[derive(Default)]
pub(super) struct Hidden {
    pub(super) count: usize,
    /// The errors that the input has caused.
    certain: BTreeSet<String>,
    /// The errors that an absent value gives too, so that the fields may belong to another flattened type.
    possible: BTreeSet<String>,
}

impl Hidden {
    pub(super) fn during<T>(read: impl FnOnce() -> T) -> (T, Self) {
        let outer = FOUND.replace(Some(Self::default()));
        let value = read();
        (value, FOUND.replace(outer).unwrap_or_default())
    }

    pub(super) fn is_certain(&self) -> bool {
        !self.certain.is_empty()
    }

    /// Appends the most probable errors to a message.
    pub(super) fn explain(&self, message: String) -> String {
        let reasons = match self.is_certain() {
            true => &self.certain,
            false => &self.possible,
        };
        let reasons: Vec<_> = reasons.iter().map(String::as_str).collect();
        match reasons.is_empty() {
            true => message,
            false => format!("{message}: {}", reasons.join(", or ")),
        }
    }

    fn add(&mut self, error: &str, is_certain: bool) {
        self.count += 1;
        let reasons = match is_certain {
            true => &mut self.certain,
            false => &mut self.possible,
        };
        if reasons.len() < MAX_REASONS {
            reasons.insert(brief(without_position(error)));
        }
    }
}

/// The `deserialize_with` of each flattened field of a `#[data]` type. `T` need not be an `Option`.
///
/// # Errors
///
/// The errors that serde returns for a flattened `T`.
pub fn read_flattened<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    let reading = Reading::default();
    let error = match T::deserialize(Watched(from, &reading)) {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    let from_nothing = |none_at| {
        let empty = MapDeserializer::<_, D::Error>::new(iter::empty::<((), ())>());
        let reading = Reading {
            none_at,
            ..Reading::default()
        };
        T::deserialize(Watched(empty, &reading))
    };
    // If a conversion between two nested `Option`s refuses `None`, serde hides that error in the outer `Option`.
    let mut levels = (1..=reading.failed_at.get().unwrap_or(0)).rev();
    let Some(value) = levels.find_map(|level| from_nothing(Some(level)).ok()) else {
        return Err(error);
    };
    if reading.has_fields.get() {
        let error = error.to_string();
        let is_usual = || from_nothing(None).is_err_and(|it| it.to_string() == error);
        let is_certain = reading.is_selective.get() || !is_usual();
        FOUND.with_borrow_mut(|found| found.iter_mut().for_each(|it| it.add(&error, is_certain)));
    }
    Ok(value)
}

/// What a flattened type has done with its input. The outermost `Option` has level 1.
#[derive(Default)]
struct Reading {
    /// The level of the `Option` that is to be read as `None`.
    none_at: Option<u32>,
    /// The number of `Option`s that were entered.
    level: Cell<u32>,
    /// The level of the innermost `Option` whose content has failed.
    failed_at: Cell<Option<u32>>,
    /// Whether the type was given at least one field.
    has_fields: Cell<bool>,
    /// Whether the type has named its fields or variants. serde then passes it no other fields.
    is_selective: Cell<bool>,
}

/// A deserializer, visitor or map that fills in a [`Reading`].
struct Watched<'a, T>(T, &'a Reading);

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
        self.0.visit_map(Watched(map, self.1))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.1.has_fields.set(true);
        self.0.visit_enum(variant)
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        let key = self.0.next_key_seed(seed);
        if !matches!(key, Ok(None)) {
            self.1.has_fields.set(true);
        }
        key
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}
