//! The first snapshot of a cluster whose state comes from another system.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::meta::Cause;
use openraft::Membership;
use rkv_auth::Auth;
use rkv_map::{MapId, Maps};
use rkv_state::{Opening, Rules, Saved, Setup, Stored};
use rkv_storage::{SnapshotFile, SnapshotStore};
use rkv_types::{Limits, LogIndex, NodeId, NodeInfo, Secret};
use rkv_wasm::{Module, machine_secret};
use rkv_wire::versions::FOUNDING_LOG;
use rkv_wire::{LogId, SnapshotMeta, StoredMembership, Wire};

use crate::apply::meta_for_map;
use crate::catalog::{Kind, Label, MapName};
use crate::cluster::{ClusterState, MAIN};
use crate::error::{MachineError, with_module_stack};
use crate::meta::{ActiveModule, Header, MachineMeta};

/// The quota while the map is filled, in bytes. The real quota depends on the result.
const NO_QUOTA: u64 = 1 << 60;

/// A new cluster of one node, whose only machine is a stored `main`.
#[derive(Debug)]
pub struct FirstSnapshot<'a> {
    /// The only member.
    pub node: (NodeId, NodeInfo),
    /// The log continues after this index.
    pub index: LogIndex,
    /// The wall clock, in ms since 1970.
    pub time_ms: u64,
    /// Users and roles.
    pub auth: Auth,
    /// The cluster's secret, which must be random.
    pub secret: Secret,
    /// The module of `main`, and its bytes.
    pub module: (Module, &'a [u8]),
    /// The fingerprint of the engine that has compiled the module.
    pub fingerprint: [u8; 32],
    /// The limits of the module, apart from its quota.
    pub limits: Limits,
}

impl FirstSnapshot<'_> {
    /// Lets the module fill a map from `state`, and writes the snapshot that refers to that map. `quota_for` gets the
    /// bytes that the map uses, and returns the quota.
    ///
    /// # Errors
    /// If the module refuses the state, or the disk fails.
    pub fn write(
        self,
        snapshots: &SnapshotStore,
        maps: Maps,
        state: Saved,
        quota_for: impl FnOnce(u64) -> u64,
    ) -> Result<SnapshotFile, MachineError> {
        let ((module, bytes), last) = (self.module, LogId::new_term_index(1, self.index));
        let mut meta = MachineMeta {
            applied: Some(last),
            ..MachineMeta::default()
        };
        meta.time.wall_ms = self.time_ms;
        let setup = Setup {
            module: module.clone(),
            limits: Limits {
                quota_bytes: NO_QUOTA,
                ..self.limits
            },
            scratch: None,
            maps: Some(maps),
            machine: None,
        };
        let opening = Opening::Activation(Rules::NEWEST, meta.now());
        let mut stored = with_module_stack(|| Ok(Stored::open(setup, Some(state), opening)?))?;
        let active = ActiveModule {
            module: module.id(),
            description: module.description().clone(),
            limits: Limits {
                quota_bytes: quota_for(stored.map().stats().live.used_bytes()),
                ..self.limits
            },
            fingerprint: self.fingerprint,
            since: self.index,
            time_ms: Some(self.time_ms),
            user: None,
            secret: Some(machine_secret(&self.secret, MAIN)),
            extras: Box::default(),
        };
        (meta.active, meta.state_since, meta.cause) =
            (Some(active.into()), self.index, Cause::Reset);
        let map = MapName {
            id: flush(&mut stored, &meta)?,
            flush_point: self.index,
        };

        let alone = Membership::from(BTreeMap::from([self.node]));
        let cluster = ClusterState {
            membership: StoredMembership::new(Some(last), alone),
            log_version: FOUNDING_LOG,
            secret: Some(self.secret),
            modules: Arc::new(BTreeMap::from([(module.id(), bytes.len() as u64)])),
            auth: Arc::new(self.auth),
            ..ClusterState::default()
        };
        let covered = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: cluster.membership.clone(),
        };
        let mut writer = snapshots.begin(covered, Header::of(cluster).to_wire())?;
        Label::from(Kind::Module(module.id())).write(&mut writer, bytes)?;
        Label::of(MAIN, Kind::Meta).write(&mut writer, &meta.to_wire())?;
        Label::of(MAIN, Kind::Map).write(&mut writer, &map.encode())?;
        Ok(writer.finish()?)
    }
}

/// Writes the whole map to its file, with the metadata that a node resumes from.
fn flush(stored: &mut Stored, meta: &MachineMeta) -> Result<MapId, MachineError> {
    let encoded = meta_for_map(meta, Default::default());
    stored.add_flush_point(Some(Box::new(|| Ok(encoded))))?;
    let flushed = stored.map().last_flush_point().map(|point| point.flushed());
    let id = flushed.transpose()?.flatten();
    id.ok_or_else(|| MachineError::Fault("a map has no file".to_owned()))
}
