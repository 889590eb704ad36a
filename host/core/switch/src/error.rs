//! Why a switch, or another request about modules, has failed. The texts give no advice that names parameters: each
//! front end words the way out itself.

use rkv_api::switch::Objection;
use rkv_machine::{MAX_MACHINES, MachineError, MachineHandle, Rejection};
use rkv_raft::ProposeError;
use rkv_trial::{DryRun, TryError};
use rkv_types::settings::InvalidSetting;
use rkv_types::{Description, Failure, LogIndex, MachineName, ModuleId, NodeId};

use crate::RuleError;

const WHICH_ID: &str = "Use the id from the response to the upload, or from GET /fsm/modules: a core module is wrapped into a \
                        component, so its id is not the sha256sum of its file";

/// The name of all modules that have the map of the bundled store.
const STORE_NAME: &str = "kv";

/// The code with which the SDK refuses a state that it cannot read.
const FOREIGN_STATE: u32 = 5;

/// Why a request failed. Nothing was changed, unless the outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum SwitchError {
    /// The bytes are not a valid module.
    #[error("{0}")]
    Invalid(String),
    /// No module has an id that begins like this.
    #[error("no module was uploaded whose id begins with {0}. {WHICH_ID}")]
    UnknownPrefix(String),
    /// No such module.
    #[error("module {0} was not uploaded. {WHICH_ID}")]
    Unknown(ModuleId),
    /// No kept state has this id, and no machine this name.
    #[error("there is no kept state `{0}`: `rkv kept ls` and GET /kept list them")]
    NoSuchKept(String),
    /// The trial has found reasons not to switch.
    #[error(transparent)]
    Objected(Objected),
    /// The trial could not finish.
    #[error("nothing was changed, because the switch could not be tried: {0}")]
    Untried(#[from] TryError),
    /// Too few voters are ready for the module, or one cannot run it.
    #[error(
        "nodes {0:?} are not ready for the module: they are down, behind, still compiling, or cannot run it (see `rkv status`). \
         Start a node that is down, and update or stop one that cannot run the module"
    )]
    NotReady(Vec<NodeId>),
    /// The change contradicts the state of the cluster.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// A setting or the message is invalid.
    #[error(transparent)]
    Setting(#[from] InvalidSetting),
    /// A rule cannot be changed or shown.
    #[error(transparent)]
    Rule(#[from] RuleError),
    /// The new module has not got its state. The old module stays active on every node.
    #[error(transparent)]
    Refused(Refused),
    /// This node failed, for example its disk.
    #[error(transparent)]
    Node(#[from] MachineError),
    /// The change could not be proposed, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// An activation that every node has refused.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the module refuses the state: {} (code {})", .failure.message, .failure.code)]
pub struct Refused {
    /// The error from the module or the host.
    pub failure: Failure,
    /// The cause of `failure`.
    pub cause: Rejection,
    /// What the new module is to the present state.
    pub relation: Relation,
}

/// The findings that have stopped a switch.
#[derive(Debug, Clone, thiserror::Error)]
#[error("nothing was changed, because {}", clauses(.stops))]
pub struct Objected {
    /// The findings that the request has not accepted.
    pub stops: Vec<Objection>,

    /// What the new module is to the present state.
    pub relation: Relation,
    /// The whole report.
    pub report: Box<DryRun>,
}

fn clauses(stops: &[Objection]) -> String {
    let texts: Vec<&str> = stops.iter().map(|stop| &*stop.text).collect();
    texts.join(", and ")
}

/// What a module is to the present state of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// The module was not given the present state.
    None,
    /// The rollback state belongs to the module.
    OwnsRollbackState,
    /// The module is another version of the active service.
    NextVersion,
    /// The module is a store, and has refused only the layout of the store's map.
    EarlierStore,
    /// Any other module.
    Stranger,
}

impl Relation {
    /// The relation of `module` to the present state of `machine`. `failure` is set if the module has refused that state.
    pub fn of(module: ModuleId, machine: &MachineHandle, failure: Option<&Failure>) -> Self {
        let both = machine.active().zip(machine.registry().description(module));
        let are_stores = both.is_some_and(|(active, new)| {
            let is_store = |module: &Description| module.stored && module.name == STORE_NAME;
            is_store(&active.description)
                && is_store(&new)
                && new.reads_schemas.contains(&active.description.schema)
        });
        if are_stores && failure.is_some_and(|failure| failure.code == FOREIGN_STATE) {
            Self::EarlierStore
        } else if machine
            .view()
            .previous
            .as_ref()
            .is_some_and(|kept| kept.active.module == module)
        {
            Self::OwnsRollbackState
        } else if machine.is_next_version(module) {
            Self::NextVersion
        } else {
            Self::Stranger
        }
    }
}

/// The ways in which a request can contradict the state of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Conflict {
    #[error("module {expected} was expected to be active, but {} is", named(*.active))]
    Unexpected {
        expected: ModuleId,
        active: Option<ModuleId>,
    },
    #[error("the state machine {machine} already exists, and has the module {module}")]
    Exists {
        machine: MachineName,
        module: ModuleId,
    },
    #[error("the state machine {0} was removed")]
    Removed(MachineName),
    #[error("the leader's state is quarantined ({0})")]
    Quarantined(String),
    #[error(
        "the leader's state is quarantined ({reason}), so it cannot be kept. Node {sound} has the state: wait for the repair \
         or let that node lead"
    )]
    OnlyPeerHasState { reason: String, sound: NodeId },
    #[error("node {node} can give a module {} MiB of memory, and {} MiB were requested", .available >> 20, .wanted >> 20)]
    TooMuchMemory {
        node: NodeId,
        available: u64,
        wanted: u64,
    },
    #[error("this module keeps its state in memory, and only a stored machine has a quota")]
    QuotaOfMemoryMachine,
    #[error(
        "every voter must have a snapshot since log index {since}, where the current state began. The voters have no such \
         snapshot in common, and none could be taken now"
    )]
    NoCommonSnapshot {
        since: LogIndex,
        has_leader_one: bool,
    },
    #[error(
        "more than {limit} commands have failed since the snapshot at log index {base}, which is too many for a switch from that snapshot"
    )]
    TooManyFailures { limit: usize, base: LogIndex },
    #[error("no module was active before this one. {UNDO}")]
    NoEarlierModule { has_rollback_state: bool },
    #[error("no state was kept from before the last activation. {UNDO}")]
    NoRollbackState,
    #[error(
        "that kept state no longer exists, or the machine has no kept state: `rkv kept ls` lists the kept states"
    )]
    Ended,
    #[error("{machine} has several kept states, so name one by its id. The newest is {newest}")]
    SeveralKept {
        machine: MachineName,
        newest: LogIndex,
    },
    #[error(
        "nothing was changed, because {0} is loading or behind, so its state cannot be kept: try again later"
    )]
    Loading(MachineName),
    #[error(
        "nothing was changed, because the leader has no state that it could keep ({0}): wait for the repair"
    )]
    NoStateToKeep(String),
    #[error(
        "nothing was changed, because there is no room for the state that this would replace: {0}. `rkv kept rm` deletes kept states"
    )]
    NoRoomToKeep(String),
    #[error(
        "nothing was changed, because this request discards a state, and the cluster can keep a discarded state for recovery \
         only after `rkv upgrade finish`"
    )]
    UpgradeUnfinished,
    #[error(
        "nothing was changed, because the rollback state has writes that the present state lacks, and deleting the rollback \
         state would lose those writes"
    )]
    OnlyCopy,
    #[error(
        "nothing was changed, because concurrent switches changed {0} during every attempt: try again"
    )]
    Overtaken(MachineName),
    #[error(
        "nothing was changed, because the active module {name} {version} is a store of your own, and the bundled store would \
         replace its custom logic: build your module again with the new SDK, and ship it"
    )]
    OwnStore { name: String, version: String },
    #[error(
        "nothing was changed, because the store has rules, and module {0} cannot run beside rules: remove them with `rkv rule rm`, \
         or build the store again with the SDK of `rkv module new --store`"
    )]
    HasRules(ModuleId),
    #[error("module {module} is needed by the rule {rule}, or by its rollback")]
    ModuleOfRule { module: ModuleId, rule: String },
    #[error("the machine has no module whose settings could change")]
    NothingToConfigure,
    #[error("a cluster has at most {MAX_MACHINES} state machines beside the main one")]
    TooManyMachines,
    #[error(
        "module {module} is needed by the kept state {id} of {machine}: `rkv kept rm {id}` deletes that state"
    )]
    ModuleIsKept {
        module: ModuleId,
        machine: MachineName,
        id: LogIndex,
    },
    #[error("module {module} is active, or needed for a rollback, in the state machine {machine}")]
    ModuleInUse {
        module: ModuleId,
        machine: MachineName,
    },
    #[error(
        "the state machine {machine} is quarantined on the leader, which cannot tell whether it needs module {module}"
    )]
    ModuleMayBeInUse {
        module: ModuleId,
        machine: MachineName,
    },
    /// The reason is a text of the log's rules, or of a dry run.
    #[error("{0}")]
    Rejected(String),
}

const UNDO: &str = "docs/operating/undo.md shows other ways to undo a mistake";

fn named(module: Option<ModuleId>) -> String {
    module.map_or_else(|| "no module".to_owned(), |module| module.to_string())
}
