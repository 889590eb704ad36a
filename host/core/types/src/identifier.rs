//! Random ids and checksums, written as hexadecimal digits.

use std::fmt;
use std::str::FromStr;

use hex::FromHex;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The random id of a cluster.
///
/// `rkvd recover` replaces the second half, so that nodes of the old cluster are refused. The first
/// half stays, because the results of commands depend on it, and must be the same when they are
/// applied again.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClusterId(pub [u8; 16]);

impl ClusterId {
    const HALF: usize = 8;

    /// The half that never changes.
    pub fn lineage(&self) -> &[u8] {
        &self.0[..Self::HALF]
    }

    /// The id of a cluster that continues the log of this one.
    #[must_use]
    pub fn renewed(mut self, random: Self) -> Self {
        self.0[Self::HALF..].copy_from_slice(&random.0[Self::HALF..]);
        self
    }
}

/// The random id of a data directory.
///
/// A node with a new data directory has the same [`NodeId`](super::NodeId) but another
/// `InstanceId`. Its peers refuse it, because it has lost its votes and log entries, which Raft
/// requires to be durable (section 5.2).
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct InstanceId(pub [u8; 16]);

/// The sha256 of a module, which identifies it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModuleId(pub [u8; 32]);

/// A sha256 of results or of a state, which nodes compare.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StateDigest(pub [u8; 32]);

macro_rules! hex_identifier {
    ($name:ident, $what:literal) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = InvalidHex;

            fn from_str(text: &str) -> Result<Self, InvalidHex> {
                let bytes = FromHex::from_hex(text);
                bytes.map(Self).map_err(|_| InvalidHex($what))
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(D::Error::custom)
            }
        }
    };
}

hex_identifier!(ClusterId, "a cluster id is 32 hexadecimal digits");
hex_identifier!(InstanceId, "an instance id is 32 hexadecimal digits");
hex_identifier!(ModuleId, "a module id is a sha256: 64 hexadecimal digits");
hex_identifier!(StateDigest, "a digest is a sha256: 64 hexadecimal digits");

/// The error for a text that is not a valid id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidHex(&'static str);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_round_trip_as_hex() {
        let id = ModuleId([0xab; 32]);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert_eq!(serde_json::to_string(&id).unwrap(), format!("\"{id}\""));
        assert!("zz".parse::<ClusterId>().is_err());
        assert!("+f".repeat(16).parse::<ClusterId>().is_err());
        assert!("é".repeat(16).parse::<ClusterId>().is_err());
    }
}
