//! The entrance of this crate, and the locks that order the switches of a node.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use rkv_raft::{Consensus, RaftMachine};
use rkv_types::MachineName;
use rkv_wire::Proposal;
use tokio::sync::Mutex;

use crate::modules::carry_out;
use crate::{ActivateRequest, Activations, Conflict, Modules, StartWith, SwitchError, Switched};

/// Carries out the switches of a node. Clones share their locks.
#[derive(Debug, Clone)]
pub struct Switches {
    /// The node.
    pub consensus: Arc<Consensus>,
    /// Uploads and removes modules.
    pub modules: Modules,
    turns: Arc<parking_lot::Mutex<BTreeMap<MachineName, Weak<Mutex<()>>>>>,
    /// Locked while a state machine is added.
    adding: Arc<Mutex<()>>,
}

impl Switches {
    /// A node needs exactly one.
    pub fn new(consensus: Arc<Consensus>) -> Self {
        Self {
            modules: Modules::new(&consensus.node),
            consensus,
            turns: Arc::default(),
            adding: Arc::default(),
        }
    }

    /// The lock that orders the switches of one machine.
    fn turn_of(&self, name: &MachineName) -> Arc<Mutex<()>> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(name).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(name.clone(), Arc::downgrade(&turn));
        turn
    }

    /// The switches of one machine.
    pub fn of(&self, machine: &RaftMachine) -> Activations {
        Activations {
            node: Arc::clone(&self.consensus.node),
            handle: machine.handle.clone(),
            status: self.consensus.status.clone(),
            commands: machine.commands.clone(),
            checkpoints: machine.checkpoints.clone(),
            safekeeping: self.consensus.safekeeping().clone(),
            turn: self.turn_of(machine.handle.name()),
            removals: Arc::clone(&self.modules.removals),
        }
    }

    /// Adds a state machine with a module and an empty state, unless a machine with this name and
    /// module exists. Also returns whether the machine is new. If the activation fails, the machine
    /// is removed again.
    pub async fn add_machine(
        &self,
        name: &MachineName,
        request: ActivateRequest,
    ) -> Result<(Switched, bool), SwitchError> {
        // Two concurrent requests for the same machine would both activate the module, and the
        // second activation would discard the writes in between.
        let _turn = self.adding.lock().await;
        let node = &self.consensus.node;
        node.expect_leader()?;
        let (machine, module) = (name.clone(), request.module);
        carry_out(node, Proposal::AddMachine { machine }).await?;
        let machine = self.consensus.machine(name);
        let machine = machine.ok_or_else(|| Conflict::Removed(name.clone()))?;
        // Otherwise "no module" could mean that the machine has not applied its activation yet.
        node.wait_for_machine(&machine.handle).await?;
        match machine.handle.active() {
            None => {
                let request = ActivateRequest {
                    start: StartWith::First,
                    ..request
                };
                let activated = self.of(&machine).activate(request).await;
                if activated.is_err()
                    && !name.is_main()
                    && let Err(error) = self.of(&machine).remove_if_empty().await
                {
                    tracing::warn!(machine = %name, %error, "a machine without a module may be left: add it again, or remove it");
                }
                Ok((activated?, true))
            }
            Some(active) if active.module == module => {
                let switched = Switched {
                    module,
                    index: Some(active.since),
                    dropped_commands: 0,
                    backup: None,
                    warnings: Vec::new(),
                };
                Ok((switched, false))
            }
            Some(active) => {
                let (machine, module) = (name.clone(), active.module);
                Err(Conflict::Exists { machine, module }.into())
            }
        }
    }
}
