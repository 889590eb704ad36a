//! Exports the raw pairs of a stored machine.

use std::io::{self, Write};

use rkv_api::machines::pairs::{PairEdit, PairsHeader};
use rkv_machine::{BackupPairs, MachineError, MachineHandle};
use rkv_map::ImportCheck;
use rkv_state::{HELD, Saved};
use rkv_types::Description;

/// The pairs of a stored machine at one moment. Drop them soon: they can keep the file of the live map from reusing pages.
#[derive(Debug)]
pub struct RawPairs(pub(crate) Saved);

impl From<BackupPairs> for RawPairs {
    fn from(pairs: BackupPairs) -> Self {
        Self(pairs.0)
    }
}

impl RawPairs {
    /// Whether the data of a module is exported as raw pairs. Services have rows, and stores have keys.
    pub fn suit(module: &Description) -> bool {
        module.stored
            && !module.speaks(rkv_schema::PROTOCOL)
            && !module.speaks(rkv_kv_api::PROTOCOL)
    }

    /// The present pairs. `None` unless they [suit](Self::suit) the active module.
    ///
    /// # Errors
    /// If this node has no state that it can use.
    pub async fn of(machine: &MachineHandle) -> Result<Option<Self>, MachineError> {
        if machine
            .active()
            .is_none_or(|active| !Self::suit(&active.description))
        {
            return Ok(None);
        }
        let copy = machine
            .copy()
            .await?
            .filter(|(copy, _)| Self::suit(copy.setup.module.description()));
        Ok(copy.and_then(|(copy, frozen)| Some(Self(Saved::of_map(frozen.map()?, copy.setup)))))
    }

    /// Writes a header, a line of JSON for each pair, and a line that marks the end.
    ///
    /// # Errors
    /// If the pairs cannot be read, or `out` fails.
    pub fn export(&self, out: &mut impl Write) -> io::Result<()> {
        let mut start = ImportCheck::default();
        start
            .write(&self.0.chunks().next().transpose()?.unwrap_or_default())
            .map_err(io::Error::other)?;
        let header = PairsHeader {
            rkv_pairs: 1,
            module: self.0.description().name.clone(),
            schema: self.0.description().schema,
            wake_ms: start.stats().wake_ms,
            unfinished_import: start.stats().paused_ms == Some(HELD),
        };
        write_line(out, &header)?;
        let (mut parser, mut written) = (ImportCheck::default(), Ok(()));
        for chunk in self.0.chunks() {
            let parsed = parser.visit(&chunk?, |key, value| {
                if written.is_ok() {
                    written = write_line(out, &PairEdit::new(key, Some(value)));
                }
            });
            parsed.map_err(io::Error::other)?;
            std::mem::replace(&mut written, Ok(()))?;
        }
        parser.finish().map_err(io::Error::other)?;
        writeln!(out, r#"{{"end":true}}"#)?;
        out.flush()
    }
}

fn write_line(out: &mut impl Write, line: &impl serde::Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, line)?;
    writeln!(out)
}
