//! A machine that applies a log by hand, for tests.

use openraft::entry::RaftEntry;
use rkv_guest_tools::link_compiled;
use rkv_machine::{MachineHandle, NodeMemory};
use rkv_types::{Limits, Secret};
use rkv_wasm::Engine;
use rkv_wire::{Activation, Command, Entry, LogId, Proposal, Reply, StateSource, versions};
use tempfile::TempDir;

use crate::past::{Host, Scratch};
use crate::{Candidate, DryRun, Options, try_switch};

/// Enough for all tests of this process at once.
pub(crate) const TOTAL_BYTES: u64 = 64 << 30;

pub(crate) struct Node {
    scratch: Scratch,
    pub(crate) next: u64,
    _folder: TempDir,
}

impl Node {
    pub(crate) async fn start() -> Self {
        let folder = TempDir::new().unwrap();
        link_compiled(folder.path());
        let host = Host {
            engine: Engine::new(Some(folder.path().to_owned())).unwrap(),
            memory: NodeMemory {
                each: 1 << 30,
                total: TOTAL_BYTES,
            },
        };
        let scratch = Scratch::empty(&folder.path().join("node"), host);
        let mut node = Self {
            scratch,
            next: 0,
            _folder: folder,
        };
        for raise in versions::raising(1, versions::newest_log(), Secret([7; 32])) {
            node.apply(raise).await;
        }
        node
    }

    pub(crate) async fn apply(&mut self, proposal: Proposal) -> Reply {
        let entry = Entry::new_normal(LogId::new_term_index(1, self.next), proposal.into());
        self.next += 1;
        self.scratch
            .apply(vec![entry], true)
            .await
            .unwrap()
            .remove(0)
    }

    pub(crate) async fn upload(&mut self, wasm: &[u8]) -> Candidate {
        let (module, size) = (rkv_storage::module_id(wasm), wasm.len() as u64);
        for (piece, offset) in wasm.chunks(1 << 18).zip((0..).step_by(1 << 18)) {
            let bytes = piece.to_vec().into();
            self.apply(Proposal::ModuleChunk {
                module,
                offset,
                bytes,
            })
            .await;
        }
        self.apply(Proposal::ModuleCommit { module, size }).await;
        let limits = Limits {
            memory_bytes: 64 << 20,
            quota_bytes: 1 << 30,
            fuel_per_entry: 200_000_000,
            ..Limits::DEFAULT
        };
        Candidate {
            module,
            limits,
            log_version: versions::newest_log(),
            secret: None,
            settings: Default::default(),
        }
    }

    pub(crate) async fn activate(&mut self, wasm: &[u8]) -> Candidate {
        self.activate_on(wasm, StateSource::Reset).await
    }

    pub(crate) async fn activate_on(&mut self, wasm: &[u8], state: StateSource) -> Candidate {
        let candidate = self.upload(wasm).await;
        let activation = Activation {
            module: candidate.module,
            time_ms: 0,
            limits: candidate.limits.clone(),
            fingerprint: self.main().registry().fingerprint(),
            expect: None,
            state,
            keep_previous: false,
            skip: Vec::new(),
            only_first: false,
            extras: Box::default(),
            user: None,
            is_rollback: false,
            spares_last_copy: false,
            keeping: Default::default(),
        };
        let reply = self.apply(Proposal::Activate(activation)).await;
        assert!(matches!(reply, Reply::Activated { .. }), "{reply:?}");
        candidate
    }

    pub(crate) async fn send(&mut self, command: &'static str) {
        let bytes = command.into();
        self.apply(Proposal::Command(Command {
            bytes,
            ..Command::default()
        }))
        .await;
    }

    pub(crate) fn main(&self) -> &MachineHandle {
        self.scratch.machines.main()
    }

    pub(crate) async fn tried(&self, candidate: &Candidate, options: Options) -> DryRun {
        try_switch(self.main(), candidate.clone(), options)
            .await
            .unwrap()
    }
}
