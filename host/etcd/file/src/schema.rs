//! etcd's buckets, keys and messages. Numbers in keys are big-endian.

use prost::Message;
use rkv_auth::Permission;

use crate::error::{Error, Result, shown};

/// A version of a key, by its [`Revision`]. The value is a `KeyValue`. It is empty where a restore has raised the revision.
pub(crate) const KEYS: &[u8] = b"key";
/// A [`Lease`] by its id.
pub(crate) const LEASES: &[u8] = b"lease";
pub(crate) const META: &[u8] = b"meta";
pub(crate) const AUTH: &[u8] = b"auth";
/// A [`User`] by its name.
pub(crate) const USERS: &[u8] = b"authUsers";
/// A [`Role`] by its name.
pub(crate) const ROLES: &[u8] = b"authRoles";
pub(crate) const ALARMS: &[u8] = b"alarm";
/// The buckets about the cluster itself, which no restore keeps.
pub(crate) const OF_CLUSTER: [&[u8]; 4] = [ALARMS, b"cluster", b"members", b"members_removed"];

/// Keys of [`META`] with the [`Revision`] of a compaction. etcd completes a scheduled compaction when it starts.
pub(crate) const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
/// The key of [`META`] with the index of the last log entry that the database reflects.
pub(crate) const APPLIED: &[u8] = b"consistent_index";
/// Keys of [`META`] about etcd's log.
pub(crate) const OF_LOG: [&[u8]; 3] = [b"confState", APPLIED, b"term"];
/// The key of [`META`] with the version of this schema, which etcd writes from 3.6 on.
pub(crate) const STORAGE_VERSION: &[u8] = b"storageVersion";

/// The key of [`AUTH`] with one byte, which is 1 if authentication is on.
pub(crate) const AUTH_ENABLED: &[u8] = b"authEnabled";
/// The key of [`AUTH`] with the number of changes to users and roles.
pub(crate) const AUTH_REVISION: &[u8] = b"authRevision";

/// The revision of an empty store.
pub(crate) const FIRST_REVISION: u64 = 1;

/// Far more than a cluster reaches, and far from an overflow.
const MAX_REVISION: u64 = 1 << 60;

/// The place of a change in the history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Revision {
    pub(crate) main: u64,
    /// Orders the changes of one transaction.
    pub(crate) position: u64,
    pub(crate) is_deletion: bool,
}

impl Revision {
    pub(crate) fn start_of(main: u64) -> Self {
        Self {
            main,
            position: 0,
            is_deletion: false,
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let [main, position] = [self.main, self.position].map(u64::to_be_bytes);
        let mark: &[u8] = if self.is_deletion { b"t" } else { b"" };
        [&main[..], b"_", &position, mark].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let parse = || {
            let (main, rest) = bytes.split_first_chunk()?;
            let (position, mark) = rest.strip_prefix(b"_")?.split_first_chunk()?;
            let revision = Self {
                main: u64::from_be_bytes(*main),
                position: u64::from_be_bytes(*position),
                is_deletion: mark == b"t",
            };
            (matches!(mark, b"" | b"t") && revision.main <= MAX_REVISION).then_some(revision)
        };
        parse().ok_or_else(|| Error::damaged(format!("{} is not a revision", shown(bytes))))
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(int64, tag = "2")]
    pub(crate) ttl_seconds: i64,
    /// 0 unless etcd runs with lease checkpoints.
    #[prost(int64, tag = "3")]
    pub(crate) remaining_seconds: i64,
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct User {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) name: Vec<u8>,
    /// A bcrypt hash.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) password: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub(crate) roles: Vec<Vec<u8>>,
    #[prost(message, optional, tag = "4")]
    pub(crate) options: Option<UserOptions>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct UserOptions {
    #[prost(bool, tag = "1")]
    pub(crate) no_password: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Role {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) name: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) permissions: Vec<Permission>,
}

/// Decodes a value of the file. `what` names it in the error.
pub(crate) fn decode<T: Message + Default>(what: &str, bytes: &[u8]) -> Result<T> {
    T::decode(bytes).map_err(|error| Error::damaged(format!("{what} cannot be read: {error}")))
}
