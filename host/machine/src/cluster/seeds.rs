//! The random bits that a module gets with each entry.

use rkv_storage::Database;
use rkv_types::{ClusterId, LogIndex};
use sha2::{Digest, Sha256};

use crate::error::MachineError;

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

    /// Eight bytes of a sha256 over the cluster's lineage and the index. Clients can choose neither.
    pub(crate) fn at(&mut self, index: LogIndex) -> Result<u64, MachineError> {
        if let Some((_, seed)) = self.last.filter(|(last, _)| *last == index) {
            return Ok(seed);
        }
        let digest = Sha256::new()
            .chain_update(self.cluster()?.lineage())
            .chain_update(index.to_le_bytes())
            .finalize();
        let seed = u64::from_le_bytes(std::array::from_fn(|at| digest[at]));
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
