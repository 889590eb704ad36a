//! Building a store from the bytes of a snapshot.

use prost::encoding::{WireType, decode_key, decode_varint};
use prost::{DecodeError, Message, decode_length_delimiter};
use rkv_fsm::{Failure, Reassembly, failure};
use rkv_kv_api::snapshot::{DEFAULT_LIMITS, End, Header, Item, Kind, StoredChange, StoredLease};

use crate::change::Change;
use crate::data::{Head, Lease, Write};
use crate::key::Key;
use crate::pace::{MAX_DEBT, Pace};
use crate::record::Meta;
use crate::snapshot::{end_of, meta_of};

/// The longest encoding of a length.
const MAX_LENGTH_BYTES: usize = 10;

/// Temporary data that a restore keeps about earlier items. It can be as large as the state.
pub(crate) trait Notes<D: Write> {
    /// Attaches a key to a lease that does not exist yet: the leases follow all keys.
    fn attach_early(&mut self, data: &mut D, lease: i64, key: &Key);

    /// Remembers the record that a change has written, because a later change of the key needs it as its previous
    /// record.
    fn keep(&mut self, data: &mut D, key: &Key, record: &D::Record);

    /// Removes and returns the record that [`keep`](Self::keep) has remembered.
    fn take(&mut self, data: &mut D, key: &Key) -> Option<D::Record>;
}

/// Reads a snapshot into empty data.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    bytes: Reassembly,
    builder: Builder,
}

impl Reader {
    pub(crate) fn write<D: Write>(
        &mut self,
        data: &mut D,
        notes: &mut impl Notes<D>,
        chunk: &[u8],
    ) -> Result<(), Failure> {
        let builder = &mut self.builder;
        self.bytes.feed(chunk, |bytes| {
            let length = match decode_length_delimiter(bytes) {
                Ok(length) => length,
                Err(_) if bytes.len() < MAX_LENGTH_BYTES => return Ok(0),
                Err(error) => return Err(malformed(error)),
            };
            let start = prost::length_delimiter_len(length);
            let end = start.saturating_add(length);
            let Some(item) = bytes.get(start..end) else {
                return Ok(0);
            };
            builder.add(data, notes, item)?;
            Ok(end)
        })
    }

    /// Checks that the snapshot is complete.
    pub(crate) fn finish(&self) -> Result<(), Failure> {
        match self.builder.is_complete && self.bytes.is_empty() {
            true => Ok(()),
            false => Err(bad("it is incomplete".to_owned())),
        }
    }
}

#[derive(Debug, Default)]
struct Builder {
    last_key: Option<Key>,
    last_lease: Option<i64>,
    /// The lowest revision that the next change may have.
    last_revision: u64,
    has_header: bool,
    is_complete: bool,
}

impl Builder {
    fn add<D: Write>(
        &mut self,
        data: &mut D,
        notes: &mut impl Notes<D>,
        item: &[u8],
    ) -> Result<(), Failure> {
        if self.is_complete {
            return Err(bad("something follows its end".to_owned()));
        }
        if self.has_header
            && let Some(key) = key_of(item)?
        {
            return self.add_key(data, notes, key);
        }
        match Item::decode(item).map_err(malformed)?.kind {
            Some(Kind::Header(header)) if !self.has_header => self.begin(data, &header),
            Some(Kind::Lease(lease)) if self.has_header => self.add_lease(data, &lease)?,
            Some(Kind::Change(change)) if self.has_header => {
                self.add_change(data, notes, change)?
            }
            Some(Kind::End(end)) if self.has_header => self.end(data, end)?,
            _ => return Err(bad("an item is unknown or in the wrong place".to_owned())),
        }
        Ok(())
    }

    fn begin(&mut self, data: &mut impl Write, header: &Header) {
        self.has_header = true;
        self.last_revision = header.first;
        *data.head_mut() = Head {
            revision: header.revision,
            state_since: header.state_since,
            first: header.first,
            limits: header.limits.unwrap_or(DEFAULT_LIMITS),
            resumed_ms: 0,
            grace_until_ms: header.grace_until_ms,
            expiry: Pace {
                debt: header.expiry_debt.min(MAX_DEBT),
                settled_ms: header.expiry_settled_ms,
                was_tick: header.expiry_was_tick,
            },
        };
    }

    fn add_key<D: Write>(
        &mut self,
        data: &mut D,
        notes: &mut impl Notes<D>,
        stored: &[u8],
    ) -> Result<(), Failure> {
        let (key, meta, value) = key_and_record(stored)?;
        let key = Key::from(key);
        if self.last_key.as_ref().is_some_and(|last| *last >= key) {
            return Err(bad("its keys are out of order".to_owned()));
        }
        if meta.lease != 0 {
            notes.attach_early(data, meta.lease, &key);
        }
        let record = data.new_record(meta, value);
        data.set(&key, &record, true);
        self.last_key = Some(key);
        Ok(())
    }

    fn add_lease(&mut self, data: &mut impl Write, lease: &StoredLease) -> Result<(), Failure> {
        if self.last_lease.replace(lease.id) >= Some(lease.id) {
            return Err(bad("its leases are out of order".to_owned()));
        }
        let restored = Lease {
            ttl_seconds: lease.ttl_seconds,
            deadline_ms: lease.deadline_ms,
            is_of_key: lease.is_of_key,
        };
        data.insert_lease(lease.id, restored);
        Ok(())
    }

    fn add_change<D: Write>(
        &mut self,
        data: &mut D,
        notes: &mut impl Notes<D>,
        stored: StoredChange,
    ) -> Result<(), Failure> {
        if !(self.last_revision..=data.head().revision).contains(&stored.revision) {
            return Err(bad("its changes are out of order".to_owned()));
        }
        self.last_revision = stored.revision;
        let missing = || bad("a change refers to a state that is not there".to_owned());
        let key = Key::from(stored.key.as_slice());
        let before = match stored.before {
            Some(record) => Some(data.new_record(meta_of(&record), &record.value)),
            None if stored.follows => Some(notes.take(data, &key).ok_or_else(missing)?),
            None => None,
        };
        let after = match stored.after {
            Some(record) => {
                let record = data.new_record(meta_of(&record), &record.value);
                notes.keep(data, &key, &record);
                Some(record)
            }
            None if stored.is_current => {
                Some(data.get(&stored.key).ok_or_else(missing)?.into_owned())
            }
            None => None,
        };
        data.push(Change {
            revision: stored.revision,
            key,
            before,
            after,
        });
        Ok(())
    }

    fn end(&mut self, data: &impl Write, end: End) -> Result<(), Failure> {
        let found = end_of(data);
        if found != end {
            return Err(bad(format!("it should have {end:?}, and has {found:?}")));
        }
        self.is_complete = true;
        Ok(())
    }
}

/// The encoded [`StoredKey`](rkv_kv_api::snapshot::StoredKey) of an [`Item`], if it has one.
fn key_of(mut item: &[u8]) -> Result<Option<&[u8]>, Failure> {
    match next_field(&mut item)? {
        (2, Value::Bytes(key)) if item.is_empty() => Ok(Some(key)),
        _ => Ok(None),
    }
}

/// Decodes a [`StoredKey`](rkv_kv_api::snapshot::StoredKey) in place. A restart decodes all keys, and
/// allocating their parts took a quarter of its time.
fn key_and_record(mut stored: &[u8]) -> Result<(&[u8], Meta, &[u8]), Failure> {
    let mut key = &[][..];
    let mut record = None;
    while !stored.is_empty() {
        match next_field(&mut stored)? {
            (1, Value::Bytes(bytes)) => key = bytes,
            (2, Value::Bytes(bytes)) => record = Some(bytes),
            _ => {}
        }
    }
    let mut record = record.ok_or_else(|| bad("a key has no record".to_owned()))?;
    let mut meta = Meta::default();
    let mut value = &[][..];
    while !record.is_empty() {
        match next_field(&mut record)? {
            (1, Value::Bytes(bytes)) => value = bytes,
            (2, Value::Number(revision)) => meta.create_revision = revision,
            (3, Value::Number(revision)) => meta.mod_revision = revision,
            (4, Value::Number(version)) => meta.version = version,
            (5, Value::Number(lease)) => meta.lease = lease as i64,
            _ => {}
        }
    }
    Ok((key, meta, value))
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Removes the first field of a message, and returns its tag and value.
fn next_field<'a>(message: &mut &'a [u8]) -> Result<(u32, Value<'a>), Failure> {
    let (tag, wire_type) = decode_key(message).map_err(malformed)?;
    let number = decode_varint(message).map_err(malformed)?;
    let value = match wire_type {
        WireType::Varint => Some(Value::Number(number)),
        WireType::LengthDelimited => usize::try_from(number)
            .ok()
            .and_then(|length| message.split_off(..length))
            .map(Value::Bytes),
        _ => None,
    };
    let value = value.ok_or_else(|| bad(format!("field {tag} is malformed")))?;
    Ok((tag, value))
}

fn malformed(error: DecodeError) -> Failure {
    bad(error.to_string())
}

fn bad(what: String) -> Failure {
    Failure {
        code: failure::BAD_SNAPSHOT,
        message: format!("bad snapshot: {what}"),
    }
}
