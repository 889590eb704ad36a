//! The tables and keys of the database, and how values are stored in it.
//!
//! ```text
//! table  key                   value
//! meta   "schema"              PREVIOUS_SCHEMA or SCHEMA_VERSION, 4 bytes, little-endian
//!        "log_version"         a log version that the node's cluster has reached, 4 bytes, little-endian
//!        "identity"            Identity
//!        "log"                 the id of the log's file, 16 bytes
//!        "authorities"         Authorities, so that a node that starts knows the others before it knows their log
//!        "new_password"        NewUser, whose password the node sets in its cluster: see rkvd reset-root
//!        "term_changes"        TermChanges, which a leader sends with a snapshot
//!        "host_addresses"      HostAddresses, for a start without a name server
//! traps  activation and entry  TrapKind (trap_ledger.rs)
//!
//! A value has one byte for its format, then a protobuf message.
//! ```

use bytes::Bytes;
use redb::TableDefinition;

use super::StorageError;
use rkv_wire::Wire;

pub(super) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
pub(super) const SCHEMA: &str = "schema";
pub(super) const LOG_VERSION: &str = "log_version";
pub(super) const IDENTITY: &str = "identity";
pub(super) const LOG: &str = "log";
pub(super) const AUTHORITIES: &str = "authorities";
pub(super) const NEW_PASSWORD: &str = "new_password";
pub(super) const TERM_CHANGES: &str = "term_changes";
pub(super) const HOST_ADDRESSES: &str = "host_addresses";

/// The schema version of format 1. No release used an earlier one.
pub(super) const FIRST_SCHEMA: u32 = 4;

/// The schema version of format 7, which the previous release opens. A database has it until its cluster finishes the upgrade.
pub(super) const PREVIOUS_SCHEMA: u32 = 8;

/// The schema version of format 8. All formats have the same tables, and the version only keeps earlier releases out of a
/// directory whose other files they would misread. New fields of a value do not change it: see [`rkv_wire`].
pub(super) const SCHEMA_VERSION: u32 = 9;

const VALUE_FORMAT: u8 = 2;

pub(super) fn encode_value(value: &impl Wire) -> Vec<u8> {
    let mut stored = vec![VALUE_FORMAT];
    value.write(&mut stored);
    stored
}

/// `name` is for errors.
pub(super) fn decode_value<T: Wire>(name: &str, stored: &[u8]) -> Result<T, StorageError> {
    let what = || format!("the stored {name}");
    check_format(what, stored, VALUE_FORMAT)?;
    T::read(Bytes::copy_from_slice(&stored[1..]))
        .map_err(|error| StorageError::damaged(what(), error))
}

/// Checks the first byte of `stored`.
pub(super) fn check_format(
    what: impl Fn() -> String,
    stored: &[u8],
    known: u8,
) -> Result<(), StorageError> {
    match stored.first() {
        Some(&found) if found == known => Ok(()),
        Some(&found) if found > known => Err(StorageError::NewerFormat {
            what: what(),
            found: found.into(),
            known: known.into(),
        }),
        found => Err(StorageError::damaged(
            what(),
            format!("its format byte is {found:?}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rkv_wire::LogId;

    #[test]
    fn a_newer_format_is_refused() {
        let id = LogId::new_term_index(3, 9);
        let mut value = encode_value(&id);
        assert_eq!(decode_value::<LogId>("purged", &value).unwrap(), id);
        value[0] = VALUE_FORMAT + 1;
        let error = decode_value::<LogId>("purged", &value).unwrap_err();
        let expected = "has format 3, and this rkvd reads formats up to 2";
        assert!(error.to_string().contains(expected), "{error}");
    }
}
