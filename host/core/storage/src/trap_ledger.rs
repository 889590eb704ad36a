//! Records commands that trapped, so that a replay skips them. A lost record only costs time: the
//! command traps again, and the state is rebuilt.

use std::collections::BTreeMap;

use redb::{ReadableTable, TableDefinition};

use super::schema::{decode_value, encode_value};
use super::{DataDir, Database, StorageError};
use rkv_types::{LogIndex, TrapKind};

/// Key: the index of the activation of the module, and the index of the command.
const TRAPS: TableDefinition<'_, (LogIndex, LogIndex), &[u8]> = TableDefinition::new("traps");

/// Stands for all activations: the command is skipped whichever module is active.
pub const ANY_MODULE: LogIndex = LogIndex::MAX;

/// The trapped commands, on disk and in memory.
#[derive(Debug)]
pub struct TrapLedger {
    database: Database,
    traps: BTreeMap<(LogIndex, LogIndex), TrapKind>,
}

impl TrapLedger {
    /// Reads the records.
    pub fn open(database: Database) -> Result<Self, StorageError> {
        let mut traps = BTreeMap::new();
        let transaction = database.begin_write()?;
        {
            let table = transaction
                .open_table(TRAPS)
                .map_err(StorageError::database("open the traps"))?;
            for record in table
                .iter()
                .map_err(StorageError::database("read the traps"))?
            {
                let (key, value) = record.map_err(StorageError::database("read the traps"))?;
                traps.insert(key.value(), decode_value("trap", value.value())?);
            }
        }
        transaction
            .commit()
            .map_err(StorageError::database("commit the traps"))?;
        Ok(Self { database, traps })
    }

    /// How the command at `index` trapped, with the module that was activated at `since` or with
    /// [`ANY_MODULE`].
    pub fn get(&self, since: LogIndex, index: LogIndex) -> Option<TrapKind> {
        let trap = self.traps.get(&(since, index));
        trap.or_else(|| self.traps.get(&(ANY_MODULE, index)))
            .copied()
    }

    /// The number of records.
    pub(super) fn len(&self) -> usize {
        self.traps.len()
    }

    /// The entries that trapped when they were first applied, by any module. Excludes entries that
    /// trapped only when they were replayed into a module that was activated later.
    pub fn first_traps(&self) -> BTreeMap<LogIndex, TrapKind> {
        let traps = self.traps.iter();
        let first = traps.filter(|((since, index), _)| since < index || *since == ANY_MODULE);
        first.map(|((_, index), kind)| (*index, *kind)).collect()
    }

    /// Records a trap, durably. Deletes the records of entries up to `covered`: all snapshots cover
    /// them, so they are never replayed.
    pub fn add(
        &mut self,
        since: LogIndex,
        index: LogIndex,
        kind: TrapKind,
        covered: Option<LogIndex>,
    ) -> Result<(), StorageError> {
        let transaction = self.database.begin_write()?;
        {
            let mut table = transaction
                .open_table(TRAPS)
                .map_err(StorageError::database("open the traps"))?;
            let value = encode_value(&kind);
            table
                .insert((since, index), value.as_slice())
                .map_err(StorageError::database("write the traps"))?;
            table
                .retain(|(_, entry), _| Some(entry) > covered)
                .map_err(StorageError::database("prune the traps"))?;
        }
        transaction
            .commit()
            .map_err(StorageError::database("commit the traps"))?;
        self.traps.insert((since, index), kind);
        self.traps.retain(|(_, entry), _| Some(*entry) > covered);
        Ok(())
    }
}

/// Records the command at `index` as trapped, in a data directory that no node uses.
pub fn skip_entry(dir: &DataDir, index: LogIndex) -> Result<(), StorageError> {
    let mut ledger = TrapLedger::open(Database::open(dir.database())?)?;
    ledger.add(ANY_MODULE, index, TrapKind::Crash, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_wasm_traps_survive_a_restart_until_a_snapshot_covers_their_log_index() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("node.redb");
        let mut ledger = TrapLedger::open(Database::open(&path).unwrap()).unwrap();
        ledger.add(3, 10, TrapKind::OutOfFuel, None).unwrap();
        ledger.add(12, 10, TrapKind::Table, None).unwrap();
        drop(ledger);
        let mut ledger = TrapLedger::open(Database::open(&path).unwrap()).unwrap();
        assert_eq!(ledger.get(3, 10), Some(TrapKind::OutOfFuel));
        assert_eq!(ledger.get(12, 10), Some(TrapKind::Table));
        assert_eq!(ledger.get(3, 11), None);
        ledger.add(ANY_MODULE, 9, TrapKind::Crash, None).unwrap();
        assert_eq!(ledger.get(3, 9), Some(TrapKind::Crash));

        ledger.add(12, 20, TrapKind::Arithmetic, Some(10)).unwrap();
        assert_eq!(ledger.first_traps().into_keys().collect::<Vec<_>>(), [20]);
        drop(ledger);
        let ledger = TrapLedger::open(Database::open(&path).unwrap()).unwrap();
        assert_eq!(ledger.get(3, 10), None);
        assert_eq!(ledger.first_traps().into_keys().collect::<Vec<_>>(), [20]);
    }
}
