//! Outboxes whose messages and replies have Rust types.

use std::fmt::Display;
use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::failure::MALFORMED;
use crate::typed::{encode_data, parse_message};
use crate::{Result, Tx, refuse};

/// An outbox whose messages have a `T` as their data. A service has a constant for each outbox.
#[derive(Debug)]
pub struct Outbox<T> {
    name: &'static str,
    data: PhantomData<fn(T)>,
}

impl<T> Outbox<T> {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            data: PhantomData,
        }
    }
}

/// The schema of the reply that a function takes.
pub fn describe_reply<T, R: JsonSchema>(
    _: fn(&mut Tx<'_>, T, R) -> Result<()>,
    generator: &mut SchemaGenerator,
) -> Schema {
    generator.subschema_for::<R>()
}

/// Calls the function for a reply. Unknown fields are ignored, because the receiver of a message is another program.
///
/// # Errors
///
/// [`MALFORMED`] if the data or the reply has another type, and those of the function.
pub fn run_reply<
    T: Serialize + DeserializeOwned + JsonSchema,
    R: Serialize + DeserializeOwned + JsonSchema,
>(
    function: fn(&mut Tx<'_>, T, R) -> Result<()>,
    tx: &mut Tx<'_>,
    [data, reply]: [&str; 2],
) -> Result<()> {
    let data = parse_message(data);
    let data = data.or_else(|reason| refuse(MALFORMED, format!("the data: {reason}")))?;
    let reply = parse_message(reply);
    let reply = reply.or_else(|reason| refuse(MALFORMED, format!("the reply: {reason}")))?;
    function(tx, data, reply)
}

impl Tx<'_> {
    /// Stores a message until a consumer has acknowledged it. If the command is undone, so is the message.
    ///
    /// # Errors
    ///
    /// [`TOO_LONG`](crate::failure::TOO_LONG) if the data has more than 1 MiB. [`MALFORMED`] if the data could not be read back.
    pub fn send<T: Serialize + DeserializeOwned + JsonSchema>(
        &mut self,
        outbox: Outbox<T>,
        data: &T,
    ) -> Result<()> {
        self.send_typed(outbox.name, None, None, data)
    }

    /// Like [`send`](Self::send). The message is delivered only after all earlier messages with this key were acknowledged.
    ///
    /// # Errors
    ///
    /// As [`send`](Self::send), and [`TOO_LONG`](crate::failure::TOO_LONG) if the key has more than 1 KiB.
    pub fn send_in_order<T: Serialize + DeserializeOwned + JsonSchema>(
        &mut self,
        outbox: Outbox<T>,
        key: impl Display,
        data: &T,
    ) -> Result<()> {
        self.send_typed(outbox.name, None, Some(key.to_string()), data)
    }

    /// Like [`send`](Self::send), with an id such as `charge-17`. The receiver gets a UUID that depends only on this text and
    /// on the outbox, or the text itself if that is a UUID.
    ///
    /// # Errors
    ///
    /// As [`send`](Self::send), and [`MALFORMED`] unless the id has 1 to 200 bytes.
    pub fn send_with_id<T: Serialize + DeserializeOwned + JsonSchema>(
        &mut self,
        outbox: Outbox<T>,
        id: impl Display,
        data: &T,
    ) -> Result<()> {
        self.send_typed(outbox.name, Some(&id.to_string()), None, data)
    }

    /// Like [`send_in_order`](Self::send_in_order), with an id as in [`send_with_id`](Self::send_with_id).
    ///
    /// # Errors
    ///
    /// As [`send_in_order`](Self::send_in_order) and [`send_with_id`](Self::send_with_id).
    pub fn send_in_order_with_id<T: Serialize + DeserializeOwned + JsonSchema>(
        &mut self,
        outbox: Outbox<T>,
        key: impl Display,
        id: impl Display,
        data: &T,
    ) -> Result<()> {
        self.send_typed(
            outbox.name,
            Some(&id.to_string()),
            Some(key.to_string()),
            data,
        )
    }

    fn send_typed<T: Serialize + DeserializeOwned + JsonSchema>(
        &mut self,
        outbox: &str,
        id: Option<&str>,
        key: Option<String>,
        data: &T,
    ) -> Result<()> {
        match encode_data(data) {
            Ok(data) => self.send_json_with_id(outbox, id, key, data),
            Err(reason) => refuse(
                MALFORMED,
                format!(
                    "the data of a message for {outbox} could not be read back: {reason}. Use serde attributes that apply \
                     in both directions, and skip only the default of a field"
                ),
            ),
        }
    }
}
