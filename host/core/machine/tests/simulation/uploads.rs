//! Steps that upload and remove modules.

use rkv_types::ModuleId;
use rkv_wire::Proposal;

use crate::Checked;
use crate::model::Expected;
use crate::node::Purpose;
use crate::world::World;

impl World<'_> {
    /// Picks a random version of the module, and uploads it first if the cluster lacks it.
    pub(crate) fn some_module(&mut self) -> Checked<ModuleId> {
        let modules = self.record.modules;
        let may_be_stored = self.record.has_maps && self.model.state.has_new_rules;
        let versions = if may_be_stored && self.chance(70) {
            &modules.stored_versions
        } else {
            &modules.versions
        };
        let (module, bytes) = self.rng.choice(versions).unwrap();
        let (module, size) = (*module, bytes.len() as u64);
        if self.model.modules.contains(&module) {
            return Ok(module);
        }
        let cut = self.rng.usize(1..bytes.len());
        for piece in [0..cut, cut..bytes.len()] {
            let (offset, bytes) = (piece.start as u64, bytes.slice(piece));
            let chunk = Proposal::ModuleChunk {
                module,
                offset,
                bytes,
            };
            self.append(Some(chunk), Expected::DONE);
            // A snapshot may have half of an upload.
            if self.chance(15) {
                self.lead()?;
                self.replicas[self.leader].write_now(Purpose::Kept, &mut self.record)?;
            }
        }
        self.model.modules.insert(module);
        let commit = Proposal::ModuleCommit { module, size };
        self.propose("upload", modules.label(module), commit, Expected::DONE);
        Ok(module)
    }

    pub(crate) fn remove_module(&mut self) {
        let machines = &self.model.state.machines;
        let mut unused = self.model.modules.clone();
        unused.retain(|module| !machines.values().any(|machine| machine.needs(*module)));
        if let Some(module) = self.rng.choice(unused) {
            self.model.modules.remove(&module);
            let label = self.record.modules.label(module);
            let proposal = Proposal::RemoveModule { module };
            self.propose("remove module", label, proposal, Expected::DONE);
        }
    }
}
