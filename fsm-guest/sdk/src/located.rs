//! Finds the type and the field at which decoding a state failed. postcard's errors name neither.

use serde::de::value::Error as Unread;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use serde::forward_to_deserialize_any;
use serde_path_to_error::Segment;

/// Describes a decoding error of postcard, with the type and the field at which it occurred.
pub(crate) fn located<S: DeserializeOwned>(snapshot: &[u8], error: &postcard::Error) -> String {
    let mut decoder = postcard::Deserializer::from_bytes(snapshot);
    let again = serde_path_to_error::deserialize::<_, S>(&mut decoder);
    let hint = match error {
        postcard::Error::WontImplement => {
            ". Data that describe themselves, such as serde_json::Value, cannot be read from postcard: keep them as text"
        }
        _ => "",
    };
    let field = again
        .err()
        .map_or_else(String::new, |error| field::<S>(error.path()));
    let state = std::any::type_name::<S>();
    format!("{field}{state}: {error}{hint}")
}

/// The start of the message if a field of a struct has failed, such as "balance of ". postcard stores no names, so the path
/// starts with the field's position.
fn field<S: DeserializeOwned>(path: &serde_path_to_error::Path) -> String {
    let mut names: &[&str] = &[];
    // This always fails, but only after the type has passed its field names.
    let _ = S::deserialize(Fields(&mut names));
    match path.iter().next() {
        Some(Segment::Seq { index }) => names
            .get(*index)
            .map_or_else(String::new, |name| format!("the field `{name}` of ")),
        _ => String::new(),
    }
}

/// A deserializer that only records the field names of a struct.
struct Fields<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for Fields<'_> {
    type Error = Unread;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Unread> {
        Err(Unread::custom("nothing is read"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Unread> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
