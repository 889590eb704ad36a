//! Fields of the state that make its snapshots fail while they are set.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

/// Cannot be written while it is set.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Unwritable(pub(crate) bool);

impl Serialize for Unwritable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            true => Err(ser::Error::custom("writing is broken")),
            false => serializer.serialize_bool(false),
        }
    }
}

/// Cannot be read if it was set.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Unreadable(pub(crate) bool);

impl<'de> Deserialize<'de> for Unreadable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match bool::deserialize(deserializer)? {
            true => Err(de::Error::custom("reading is broken")),
            false => Ok(Self(false)),
        }
    }
}
