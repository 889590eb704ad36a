//! The cluster state: the replicated state that belongs to no machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rkv_auth::{Auth, Origins};
use rkv_state::Rules;
use rkv_types::{LogIndex, MachineName, ModuleId, NodeId, Secret, UnknownFields};
use rkv_wire::{LogId, Proposal, StoredMembership, versions};
use sha2::{Digest, Sha256};

/// The maximum number of concurrent uploads. Each can take as much memory as the largest module.
const MAX_UPLOADS: usize = 4;

/// The maximum number of state machines besides the main one. Each costs an instance, and a part of
/// every snapshot.
pub const MAX_MACHINES: usize = 100;

/// The maximum number of removed machines that still have kept states. The leader enforces both limits.
pub const MAX_REMOVED_MACHINES: usize = 100;

/// The maximum number of raised alarms. Each is part of every snapshot.
const MAX_ALARMS: usize = 100;

/// The `since` index of the main state machine, which no entry has added.
pub(crate) const MAIN: LogIndex = 0;

/// The replicated state of the cluster itself.
///
/// Fields that seldom change are shared with the published `Cluster`, so that publishing does not
/// copy them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterState {
    /// The last entry applied. Stored in the snapshot's metadata, as the membership is.
    pub applied: Option<LogId>,
    /// The membership at that entry.
    pub membership: StoredMembership,
    /// Ids of removed nodes. They must not be used again.
    pub retired: Arc<BTreeSet<NodeId>>,
    /// The members for which a client has raised etcd's alarm `NOSPACE`.
    pub alarms: Arc<BTreeSet<u64>>,
    /// The log version in use, see `rkv_wire::versions`.
    pub log_version: u32,
    /// The source of the random bytes of modules, from log version 12. No route shows it.
    pub secret: Option<Secret>,
    /// The value of `family()`, once the first secret has been replaced.
    pub family: Option<u64>,
    /// Uploaded modules with their sizes in bytes.
    pub modules: Arc<BTreeMap<ModuleId, u64>>,
    /// Users, roles and tokens.
    pub auth: Arc<Auth>,
    /// The state machines, with the entries that added them.
    pub machines: Arc<BTreeMap<MachineName, LogIndex>>,
    /// Modules of which only a part was uploaded so far.
    pub uploads: BTreeMap<ModuleId, Vec<u8>>,
    /// Fields that a newer build added to the header of a snapshot. Written back unchanged.
    pub unknown: UnknownFields,
}

impl Default for ClusterState {
    fn default() -> Self {
        Self {
            applied: None,
            membership: StoredMembership::default(),
            retired: Arc::default(),
            alarms: Arc::default(),
            log_version: versions::FIRST_LOG,
            secret: None,
            family: None,
            modules: Arc::default(),
            auth: Arc::default(),
            machines: Arc::new(BTreeMap::from([(MachineName::main(), MAIN)])),
            uploads: BTreeMap::new(),
            unknown: UnknownFields::default(),
        }
    }
}

impl ClusterState {
    /// The rules for the next entry.
    pub(crate) fn rules(&self) -> Rules {
        Rules::of(self.log_version)
    }

    /// Raises the log version to at least `version`. `secret` becomes the cluster's secret, unless the cluster has one.
    pub(crate) fn raise(&mut self, version: u32, secret: Secret) {
        self.log_version = self.log_version.max(version);
        self.secret.get_or_insert(secret);
    }

    pub(crate) fn replace_secret(&mut self, secret: Secret) {
        (self.family, self.secret) = (self.family(), Some(secret));
    }

    /// An id that a cluster shares with all clusters that were restored or recovered from it. Archives are named by it.
    pub(crate) fn family(&self) -> Option<u64> {
        self.family.or_else(|| {
            let hash = Sha256::new().chain_update(self.secret?.0);
            let digest = hash.chain_update(b"family").finalize();
            Some(u64::from_be_bytes(std::array::from_fn(|at| digest[at])))
        })
    }

    /// Sets the membership, and retires the nodes that are no longer in it.
    pub(crate) fn set_membership(&mut self, membership: StoredMembership) {
        let stays = |id: &NodeId| membership.membership().get_node(id).is_some();
        let gone = self
            .membership
            .nodes()
            .map(|(id, _)| *id)
            .filter(|id| !stays(id));
        Arc::make_mut(&mut self.retired).extend(gone);
        self.membership = membership;
    }

    /// Raises or disarms an alarm. An error is the same on every node.
    pub(crate) fn set_alarm(&mut self, member: u64, is_raised: bool) -> Result<(), String> {
        let alarms = Arc::make_mut(&mut self.alarms);
        if !is_raised {
            alarms.remove(&member);
        } else if alarms.len() < MAX_ALARMS {
            alarms.insert(member);
        } else if !alarms.contains(&member) {
            return Err(format!("{MAX_ALARMS} alarms are raised: disarm them first"));
        }
        Ok(())
    }

    /// Adds a state machine, unless there is one of that name. An error is the same on every node.
    pub(crate) fn add_machine(
        &mut self,
        name: &MachineName,
        index: LogIndex,
    ) -> Result<(), String> {
        if self.machines.contains_key(name) {
            return Ok(());
        }
        let removed = if self.rules().keeps_states {
            MAX_REMOVED_MACHINES
        } else {
            0
        };
        if self.machines.len() > MAX_MACHINES + removed {
            return Err(format!(
                "a cluster has at most {MAX_MACHINES} state machines beside the main one"
            ));
        }
        Arc::make_mut(&mut self.machines).insert(name.clone(), index);
        Ok(())
    }

    /// Removes the allowed origins of a machine, and returns them.
    pub(crate) fn take_origins(&mut self, machine: &MachineName) -> Vec<String> {
        let name = machine.as_str();
        let origins = self.auth.origins_of(name).to_vec();
        if self.auth.origins.contains_key(name) {
            Arc::make_mut(&mut self.auth).origins.remove(name);
        }
        origins
    }

    /// Lets the allowed origins leave with a removed machine, and return with its state.
    pub(crate) fn move_origins(&mut self, machine: &MachineName, proposal: &mut Proposal) {
        match proposal {
            Proposal::SetAside(keeping) => keeping.origins = self.take_origins(machine),
            Proposal::Activate(activation) if !activation.keeping.origins.is_empty() => {
                let (machine, origins) = (machine.to_string(), activation.keeping.origins.clone());
                let all = &mut Arc::make_mut(&mut self.auth).origins;
                all.insert(machine.clone(), Origins { machine, origins });
            }
            _ => {}
        }
    }

    /// Adds a piece of a module. An error is the same on every node.
    pub(crate) fn add_chunk(
        &mut self,
        module: ModuleId,
        offset: u64,
        bytes: &[u8],
        max_module_bytes: u64,
    ) -> Result<(), String> {
        if offset == 0 && !self.uploads.contains_key(&module) && self.uploads.len() >= MAX_UPLOADS {
            if !self.rules().discards_abandoned_uploads {
                return Err(format!("{MAX_UPLOADS} other modules are being uploaded"));
            }
            // A leader uploads one module at a time, so the others were interrupted.
            self.uploads.clear();
        }
        let upload = self.uploads.entry(module).or_default();
        if offset == 0 {
            upload.clear();
        }
        if offset != upload.len() as u64 {
            self.uploads.remove(&module);
            return Err(format!("module {module} has a gap before offset {offset}"));
        }
        if offset + bytes.len() as u64 > max_module_bytes {
            self.uploads.remove(&module);
            return Err(format!(
                "module {module} is larger than {max_module_bytes} bytes"
            ));
        }
        upload.extend_from_slice(bytes);
        Ok(())
    }

    /// Ends an upload, and returns the module. An error is the same on every node.
    pub(crate) fn add_module(&mut self, module: ModuleId, size: u64) -> Result<Vec<u8>, String> {
        let bytes = self.uploads.remove(&module).unwrap_or_default();
        if bytes.len() as u64 != size || Sha256::digest(&bytes)[..] != module.0 {
            return Err(format!(
                "the uploaded pieces of module {module} are incomplete or damaged"
            ));
        }
        Arc::make_mut(&mut self.modules).insert(module, size);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use openraft::Membership;

    use super::*;

    #[test]
    fn interrupted_uploads_do_not_block_the_next_one() {
        let log_version = rkv_wire::versions::FOUNDING_LOG;
        let mut cluster = ClusterState {
            log_version,
            ..ClusterState::default()
        };
        for id in 0..=MAX_UPLOADS as u8 {
            let module = ModuleId([id; 32]);
            cluster.add_chunk(module, 0, b"a part", 100).unwrap();
        }
        assert_eq!(cluster.uploads.len(), 1);
    }

    #[test]
    fn the_id_derived_from_the_first_cluster_secret_survives_secret_rotation_and_snapshots() {
        use rkv_wire::Wire;

        let mut cluster = ClusterState::default();
        cluster.raise(versions::FOUNDING_LOG, Secret([1; 32]));
        let family = cluster.family().expect("a secret");
        for secret in [Secret([2; 32]), Secret([3; 32])] {
            cluster.replace_secret(secret);
            let header = crate::Header::of(cluster).to_wire();
            cluster = crate::Header::read(header.into()).unwrap().cluster;
            assert_eq!(
                (cluster.secret, cluster.family()),
                (Some(secret), Some(family))
            );
        }
    }

    fn membership(ids: &[NodeId]) -> StoredMembership {
        let voters = vec![ids.iter().copied().collect()];
        StoredMembership::new(None, Membership::new_with_defaults(voters, ids.to_vec()))
    }

    #[test]
    fn the_id_of_a_removed_node_is_remembered_across_later_membership_changes() {
        let mut state = ClusterState::default();
        state.set_membership(membership(&[1, 2, 3]));
        state.set_membership(membership(&[1, 3]));
        state.set_membership(membership(&[1, 3, 4]));
        assert_eq!(*state.retired, BTreeSet::from([2]));
    }

    #[test]
    fn the_number_of_alarms_is_limited() {
        let (mut state, limit) = (ClusterState::default(), MAX_ALARMS as u64);
        (0..limit).for_each(|member| state.set_alarm(member, true).unwrap());
        assert!(state.set_alarm(limit, true).is_err());
        assert_eq!(state.set_alarm(0, true), Ok(()));
        state.set_alarm(0, false).unwrap();
        assert_eq!(state.set_alarm(limit, true), Ok(()));
    }

    #[test]
    fn a_gap_between_chunks_aborts_the_upload() {
        let mut state = ClusterState::default();
        let module = ModuleId([1; 32]);
        state.add_chunk(module, 0, b"ab", 10).unwrap();
        assert!(state.add_chunk(module, 3, b"d", 10).is_err());
        assert!(state.uploads.is_empty());
        state.add_chunk(module, 0, b"abc", 10).unwrap();
        assert!(
            state.add_chunk(module, 3, &[0; 8], 10).is_err(),
            "over the size"
        );
    }
}
