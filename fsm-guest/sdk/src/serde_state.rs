//! Snapshots of serde types.
//!
//! Snapshots are encoded with [postcard](https://postcard.jamesmunns.com/wire-format). Equal states
//! must have equal bytes, which holds for `BTreeMap`, `BTreeSet` and `Vec`, but not for `HashMap`
//! and `HashSet`. [`decode`] checks this by encoding the state again, so a hash map fails in the
//! first test.
//!
//! Postcard does not write field names. So adding, removing or moving a field needs a new schema
//! and a migration, and attributes that depend on names, such as `flatten`, `untagged` and
//! `skip_serializing_if`, do not work.
//!
//! Commands wait while the state is encoded, so this is suitable for up to some ten megabytes. Keep
//! larger states in a persistent map and write them as [`Records`](crate::Records).

use std::fmt;

use postcard::ser_flavors::Flavor;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::located::located;
use crate::{Description, Failure, Restore, Snapshot, StateMachine, check_readable, failure};

/// A snapshot of an encoded state.
#[derive(Debug)]
pub struct Encoded {
    bytes: Vec<u8>,
    /// Number of bytes that were read.
    given: usize,
}

impl Encoded {
    /// Encodes a state.
    ///
    /// # Panics
    ///
    /// If postcard does not support the type.
    #[must_use]
    pub fn new(state: &impl Serialize) -> Self {
        match postcard::to_stdvec(state) {
            Ok(bytes) => Self { bytes, given: 0 },
            Err(error) => panic!("the state has a type that postcard cannot write: {error}"),
        }
    }
}

impl Snapshot for Encoded {
    fn read(&mut self, max_bytes: usize) -> Vec<u8> {
        let rest = &self.bytes[self.given..];
        let chunk = rest[..rest.len().min(max_bytes)].to_vec();
        self.given += chunk.len();
        chunk
    }
}

/// Converts the snapshot of a state machine `saved` with another schema.
pub type Migrate<M> = fn(saved: &Description, snapshot: &[u8]) -> Result<M, Failure>;

/// Collects the bytes of a snapshot and decodes them at the end.
pub struct Decoding<M> {
    saved: Description,
    bytes: Vec<u8>,
    migrate: Migrate<M>,
}

impl<M: StateMachine> Decoding<M> {
    /// Starts to restore a snapshot of `saved`. `migrate` is called if it has another schema.
    ///
    /// # Errors
    ///
    /// [`failure::FOREIGN_SNAPSHOT`] if `saved` has another name, or a schema that `M` cannot read.
    pub fn new(saved: Description, migrate: Migrate<M>) -> Result<Self, Failure> {
        check_readable(&M::describe(), &saved)?;
        Ok(Self {
            saved,
            bytes: Vec::new(),
            migrate,
        })
    }
}

impl<M: StateMachine + Serialize + DeserializeOwned> Restore for Decoding<M> {
    type Machine = M;

    fn write(&mut self, chunk: &[u8]) -> Result<(), Failure> {
        self.bytes.extend_from_slice(chunk);
        Ok(())
    }

    fn finish(self) -> Result<M, Failure> {
        if self.saved.schema == M::describe().schema {
            decode(&self.bytes)
        } else {
            (self.migrate)(&self.saved, &self.bytes)
        }
    }
}

impl<M> fmt::Debug for Decoding<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Decoding");
        debug.field("saved", &self.saved);
        debug.field("bytes", &self.bytes.len()).finish()
    }
}

/// Decodes a snapshot.
///
/// # Errors
///
/// [`failure::BAD_SNAPSHOT`] if the bytes are invalid, or not those that encoding the state
/// returns.
pub fn decode<S: Serialize + DeserializeOwned>(snapshot: &[u8]) -> Result<S, Failure> {
    let taken = postcard::take_from_bytes::<S>(snapshot);
    let (state, rest) = taken.map_err(|error| bad(located::<S>(snapshot, &error)))?;
    if !rest.is_empty() {
        return Err(bad(format_args!("{} bytes follow its end", rest.len())));
    }
    postcard::serialize_with_flavor(&state, Expected(snapshot)).map_err(|_| {
        bad("the state would be written with other bytes: are there hash maps in it?")
    })?;
    Ok(state)
}

fn bad(what: impl fmt::Display) -> Failure {
    Failure {
        code: failure::BAD_SNAPSHOT,
        message: format!("bad snapshot: {what}"),
    }
}

/// The snapshot's remaining bytes. The encoder's output is compared with them as it is produced, and not stored.
struct Expected<'a>(&'a [u8]);

impl Flavor for Expected<'_> {
    type Output = ();

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        let rest = self.0.strip_prefix(bytes);
        self.0 = rest.ok_or(postcard::Error::SerializeBufferFull)?;
        Ok(())
    }

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    fn finalize(self) -> postcard::Result<()> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(postcard::Error::SerializeBufferFull)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use super::*;
    use crate::testing::read_all;

    type Sorted = BTreeMap<String, u64>;

    fn sorted() -> Sorted {
        (0..20)
            .map(|number| (format!("key {number}"), number * number))
            .collect()
    }

    fn bytes_of(state: &impl Serialize) -> Vec<u8> {
        read_all(&mut Encoded::new(state), 4096)
    }

    #[test]
    fn a_state_is_restored_from_chunks_of_any_size() {
        let whole = bytes_of(&sorted());
        for max_bytes in [1, 7, 64, whole.len(), usize::MAX] {
            assert_eq!(read_all(&mut Encoded::new(&sorted()), max_bytes), whole);
        }
        assert_eq!(decode(&whole), Ok(sorted()));
    }

    #[test]
    fn truncated_extended_and_reordered_snapshots_are_refused() {
        let whole = bytes_of(&sorted());
        let assert_bad = |bytes: &[u8]| {
            let failure = decode::<Sorted>(bytes).unwrap_err();
            assert_eq!(failure.code, failure::BAD_SNAPSHOT, "{failure:?}");
        };
        for end in 0..whole.len() {
            assert_bad(&whole[..end]);
        }
        assert_bad(&[&whole[..], &[0]].concat());
        assert_bad(&bytes_of(&[("b", 1), ("a", 2)].as_slice()));
        assert_bad(&bytes_of(&[("a", 1), ("a", 2)].as_slice()));
        // The number 1 in an overlong encoding.
        assert_bad(&[1, 1, b'a', 0x81, 0x00]);
    }

    #[test]
    fn a_decode_error_names_the_field_that_cannot_be_read() {
        #[derive(Debug, serde::Serialize, serde::Deserialize)]
        struct Jobs {
            count: u64,
            payload: serde_json::Value,
        }
        let jobs = Jobs {
            count: 1,
            payload: serde_json::json!({"a": 1}),
        };
        let failure = decode::<Jobs>(&bytes_of(&jobs)).unwrap_err();
        for part in ["`payload` of ", "Jobs: ", "serde_json::Value"] {
            assert!(failure.message.contains(part), "{failure:?}");
        }
    }

    #[test]
    fn a_hash_map_is_refused() {
        let hashed: HashMap<String, u64> = sorted().into_iter().collect();
        let failure = decode::<HashMap<String, u64>>(&bytes_of(&hashed)).unwrap_err();
        assert!(failure.message.contains("hash maps"), "{failure:?}");
    }
}
