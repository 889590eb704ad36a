//! The random bits that a module gets with each entry.

use rkv_storage::Database;
use rkv_types::{ClusterId, LogIndex, Secret};
use sha2::{Digest, Sha256};

use super::ClusterState;
use crate::error::MachineError;

/// The seeds of one entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntrySeeds {
    /// For the command, or for `adopt`.
    pub(super) own: u64,
    /// For the timers that run before the command, if they do not share its seed.
    pub(super) timers: Option<u64>,
}

/// Makes seeds, which are the same on all nodes.
#[derive(Debug, Clone)]
pub(crate) struct Seeds {
    database: Database,
    /// Read from the database on first use, because a new node has no cluster id yet.
    cluster: Option<ClusterId>,
    /// The last seed and its index, cached because all queries at one index use the same seed.
    last: Option<(LogIndex, u64)>,
}

impl Seeds {
    pub(crate) fn new(database: Database) -> Self {
        Self {
            database,
            cluster: None,
            last: None,
        }
    }

    /// The seeds of the entry at `index`. With the cluster's secret, no seed tells anything about another one, or about the
    /// seed of a query. That matters because one UUID of an SDK up to 0.3.0 reveals its seed.
    pub(super) fn of_entry(
        &mut self,
        cluster: &ClusterState,
        index: LogIndex,
        wall_ms: u64,
    ) -> Result<EntrySeeds, MachineError> {
        let wall_ms = cluster.rules().seeds_by_time.then_some(wall_ms);
        Ok(match &cluster.secret {
            Some(secret) => of_secret(secret, index, wall_ms),
            None => EntrySeeds {
                own: self.public(index)?,
                timers: None,
            },
        })
    }

    /// Eight bytes of a sha256 over the cluster's lineage and the index. Clients can compute them, but can choose neither.
    pub(crate) fn public(&mut self, index: LogIndex) -> Result<u64, MachineError> {
        if let Some((_, seed)) = self.last.filter(|(last, _)| *last == index) {
            return Ok(seed);
        }
        let digest = Sha256::new()
            .chain_update(self.cluster()?.lineage())
            .chain_update(index.to_le_bytes())
            .finalize();
        let seed = word(&digest, 0);
        self.last = Some((index, seed));
        Ok(seed)
    }

    fn cluster(&mut self) -> Result<ClusterId, MachineError> {
        if let Some(cluster) = self.cluster {
            return Ok(cluster);
        }
        let identity = self.database.identity()?;
        let cluster = identity.and_then(|identity| identity.cluster);
        Ok(*self.cluster.insert(cluster.ok_or(MachineError::NoCluster)?))
    }
}

/// One block of sha256, where an HMAC would take four. The input is never longer, so it cannot be extended.
fn of_secret(secret: &Secret, index: LogIndex, wall_ms: Option<u64>) -> EntrySeeds {
    let mut hash = Sha256::new()
        .chain_update(secret.0)
        .chain_update(b"seed")
        .chain_update(index.to_le_bytes());
    if let Some(wall_ms) = wall_ms {
        hash.update(wall_ms.to_le_bytes());
    }
    let digest = hash.finalize();
    EntrySeeds {
        own: word(&digest, 0),
        timers: Some(word(&digest, 1)),
    }
}

fn word(digest: &[u8], number: usize) -> u64 {
    u64::from_le_bytes(std::array::from_fn(|at| digest[8 * number + at]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are from Python's `hashlib`. They decide on results, so they are part of log version 12.
    #[test]
    fn seeds_are_derived_deterministically_from_the_secret_and_the_log_index() {
        let expected = EntrySeeds {
            own: 0x9037_2ecc_8be9_3df6,
            timers: Some(0x9a02_eb83_ef7e_c8ed),
        };
        assert_eq!(of_secret(&Secret([1; 32]), 7, None), expected);
        assert_ne!(of_secret(&Secret([2; 32]), 7, None).own, expected.own);
        assert_ne!(of_secret(&Secret([1; 32]), 8, None).own, expected.own);
    }
}
