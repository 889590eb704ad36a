//! Reads the pairs of a stored machine from a backup, without restoring the backup.

use std::io;

use rkv_map::ImportCheck;
use rkv_schema::{Pairs, Visit};
use rkv_state::Saved;
use rkv_wire::Proposal;

use super::backup::for_each_entry;

/// The pairs of a stored machine in a backup. Each scan reads them from the first one.
#[derive(Debug)]
pub struct BackupPairs(pub Saved);

impl Pairs for BackupPairs {
    fn scan(&self, start: &[u8], end: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let (mut parser, mut goes_on) = (ImportCheck::default(), true);
        let mut chunks = self.0.chunks();
        while goes_on && let Some(chunk) = chunks.next() {
            let parsed = parser.visit(&chunk?, |key, value| {
                goes_on = goes_on && key < end && (key < start || visit(key, value));
            });
            parsed.map_err(io::Error::other)?;
        }
        Ok(())
    }
}

impl super::Backup {
    /// The pairs of the stored machine with this name, which is not a store.
    ///
    /// # Errors
    /// Why the backup has no usable pairs of that machine.
    pub fn pairs_of(&self, name: &str) -> Result<BackupPairs, String> {
        let services = || {
            self.machines()
                .filter(|(_, meta)| {
                    meta.active.as_ref().is_some_and(|active| {
                        active.description.stored
                            && !active.description.speaks(rkv_kv_api::PROTOCOL)
                    })
                })
                .map(|(name, _)| name)
        };
        let Some(name) = services().find(|service| service.as_str() == name) else {
            let names = rkv_schema::listed(services().map(|name| name.as_str()));
            return Err(format!(
                "the backup has no service or stored machine `{name}`. It has: {names}"
            ));
        };
        let since = self.cluster().machines[name];
        let mut has_pending = false;
        let part = for_each_entry(&self.contents, since, |entry| {
            let is_call = entry.command().is_some_and(|call| !call.bytes.is_empty());
            has_pending |= is_call || matches!(entry.proposal, Some(Proposal::Activate(_)));
            Ok(())
        });
        let part = part
            .and_then(|()| self.contents.part(since))
            .map_err(|error| error.to_string())?;
        part.state.filter(|_| !has_pending).map(BackupPairs).ok_or_else(|| {
            format!(
                "the backup has commands that {name} had not applied yet, or only refers to its rows: start a node from it \
                 with `rkvd restore`, and export from that node"
            )
        })
    }
}
