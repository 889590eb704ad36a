//! Reads a flattened field. serde reads a flattened `Option` as `None` after any error, and so drops its stored fields. Here such an
//! error is returned. `docs/services/schema-changes.md` lists the errors that cannot be told from an absent value.

use std::cell::RefCell;
use std::{fmt, iter};

use serde::de::value::MapDeserializer;
use serde::de::{self, DeserializeSeed, EnumAccess, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Value, json};

/// The `deserialize_with` of each flattened field of a `#[data]` type. `T` need not be an `Option`.
///
/// # Errors
///
/// The errors of `T`, and those of the content of an `Option` that is present.
pub fn read_flattened<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    /// Gives the value that serde reads for `T` if there are no fields.
    #[derive(Deserialize)]
    struct Alone<T> {
        #[serde(flatten)]
        value: T,
    }

    let presence = RefCell::new(Presence::Unknown(Vec::new()));
    T::deserialize(Watched(from, &presence)).or_else(|error| {
        let is_absent = match presence.into_inner() {
            Presence::Absent => true,
            Presence::Present => false,
            Presence::Unknown(keys) => ignores::<T>(keys, &error.to_string()),
            // For an empty object, an enum with an internal tag fails earlier, possibly with the same text as for a nested field.
            Presence::Buffered => {
                matches!(attempt::<T>(None), (Some(it), Presence::Buffered) if it == error.to_string())
            }
        };
        let empty = MapDeserializer::<_, D::Error>::new(iter::empty::<((), ())>());
        let absent = is_absent.then(|| Alone::deserialize(empty).ok());
        absent.flatten().map(|it| it.value).ok_or(error)
    })
}

/// Whether `T` fails with `error` for an empty object, and also whatever value one of these keys has. No type of a field except
/// `Value` accepts both of the values that are tried.
fn ignores<'de, T: Deserialize<'de>>(keys: Vec<Value>, error: &str) -> bool {
    let entries = keys
        .into_iter()
        .flat_map(|key| [(key.clone(), json!(true)), (key, json!([[]]))]);
    let mut objects = iter::once(None).chain(entries.map(Some));
    objects.all(|entry| attempt::<T>(entry).0.is_some_and(|it| it == error))
}

/// Reads `T` from an object with at most one entry, and returns the error.
fn attempt<'de, T: Deserialize<'de>>(entry: Option<(Value, Value)>) -> (Option<String>, Presence) {
    let presence = RefCell::new(Presence::Absent);
    let error = T::deserialize(Watched(MapDeserializer::new(entry.into_iter()), &presence)).err();
    (error.map(|it| it.to_string()), presence.into_inner())
}

/// Whether the input has a field of the flattened type.
enum Presence {
    Absent,
    Present,
    /// The type has not named its fields, so the keys that it has seen include those of other flattened types.
    Unknown(Vec<Value>),
    /// The type has copied all fields, to read them afterwards.
    Buffered,
}

/// A deserializer, visitor or map that notes the [`Presence`].
struct Watched<'a, T>(T, &'a RefCell<Presence>);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        visitor.visit_some(self)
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
        self.1.replace(Presence::Absent);
        self.0
            .deserialize_struct(name, fields, Watched(visitor, self.1))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.1.replace(Presence::Absent);
        self.0
            .deserialize_enum(name, variants, Watched(visitor, self.1))
    }

    /// An enum with an internal tag reads only its tag in this call. Another flattened enum may use the same tag for its variants.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let read = self.0.deserialize_any(visitor);
        read.inspect(|_| _ = self.1.replace(Presence::Buffered))
            .inspect_err(|error| {
                let error = error.to_string();
                if error.starts_with("unknown variant")
                    || error.contains("expected variant identifier")
                {
                    self.1.replace(Presence::Absent);
                }
            })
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

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf seq tuple tuple_struct identifier
        ignored_any
    }
}

/// serde passes a struct only its own fields, and visits an enum only if one of its variants is present.
impl<'de, V: Visitor<'de>> Visitor<'de> for Watched<'_, V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(Watched(map, self.1))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.1.replace(Presence::Present);
        self.0.visit_enum(variant)
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        let Some(key) = self.0.next_key::<Value>()? else {
            return Ok(None);
        };
        match &mut *self.1.borrow_mut() {
            Presence::Unknown(keys) => keys.push(key.clone()),
            presence => *presence = Presence::Present,
        }
        seed.deserialize(key).map(Some).map_err(de::Error::custom)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}
