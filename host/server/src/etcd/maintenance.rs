//! Status, checksums, snapshots and the transfer of leadership.

use futures::stream::{BoxStream, StreamExt};
use rkv_etcd_api::server::alarm_request::AlarmAction;
use rkv_etcd_api::server::maintenance_server::Maintenance;
use rkv_etcd_api::server::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
    MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse,
};
use rkv_raft::{Check, Role};
use tonic::{Request, Response, Status};

use super::errors::{admin_status, refused_access};
use super::{ETCD_VERSION, Etcd, status};
use crate::access::Needs;
use crate::admin;
use crate::machines::Consistency;

#[tonic::async_trait]
impl Maintenance for Etcd {
    /// An alarm reflects this node's current condition. Clients cannot raise or disarm one.
    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let AlarmRequest { action, alarm, .. } = request.into_inner();
        if action != i32::from(AlarmAction::Get) {
            let admitted = self
                .shared
                .access
                .admit(self.kv.caller(), Needs::Root)
                .await;
            admitted.map_err(refused_access)?;
        }
        if action == i32::from(AlarmAction::Activate) {
            let reason = "rkv: an alarm lasts as long as its cause, and cannot be raised";
            return Err(Status::unimplemented(reason));
        }
        let header = self.header(0);
        let member_id = header.as_ref().map_or(0, |header| header.member_id);
        let status = &self.shared.admin;
        let raised = [
            (AlarmType::Nospace, status.is_full()),
            (AlarmType::Corrupt, status.check(Check::Digest).is_err()),
        ];
        let asked =
            |kind: AlarmType| alarm == i32::from(AlarmType::None) || alarm == i32::from(kind);
        let alarms = raised.into_iter();
        let alarms = alarms.filter(|(kind, is_raised)| *is_raised && asked(*kind));
        let alarms = alarms.map(|(kind, _)| AlarmMember {
            member_id,
            alarm: kind.into(),
        });
        Ok(Response::new(AlarmResponse {
            header,
            alarms: alarms.collect(),
        }))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let (revision, _) = self.kv.status(Consistency::Stale).await.map_err(status)?;
        let node = self.shared.admin.node().status;
        let sizes = node
            .fsm
            .map
            .map(|map| [map.file_bytes.max(map.used_bytes), map.used_bytes]);
        let sizes = sizes.unwrap_or([node.fsm.memory_bytes; 2]);
        let [db_size, db_size_in_use] = sizes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        let errors = [node.stopped, node.fsm.quarantine];
        Ok(Response::new(StatusResponse {
            header: self.header(revision),
            version: ETCD_VERSION.to_owned(),
            db_size,
            db_size_in_use,
            leader: node.leader.unwrap_or_default(),
            raft_index: node.committed_index.unwrap_or_default(),
            raft_term: node.term,
            raft_applied_index: node.applied_index.unwrap_or_default(),
            errors: errors.into_iter().flatten().collect(),
            is_learner: node.state == Role::Learner,
        }))
    }

    /// There is nothing to do: deleted keys take no space.
    async fn defragment(
        &self,
        _: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        Ok(Response::new(DefragmentResponse::default()))
    }

    async fn hash(&self, _: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let (revision, hash) = self.kv.checksum(0).await.map_err(status)?;
        let header = self.header(revision);
        Ok(Response::new(HashResponse { header, hash }))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let wanted = request.into_inner().revision;
        let (hash_revision, hash) = self.kv.checksum(wanted).await.map_err(status)?;
        let (revision, store) = self.kv.status(Consistency::Stale).await.map_err(status)?;
        Ok(Response::new(HashKvResponse {
            header: self.header(revision),
            hash,
            compact_revision: store.compacted_revision,
            hash_revision,
        }))
    }

    type SnapshotStream = BoxStream<'static, Result<SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        _: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let download = self.shared.admin.backup_for_etcd().await;
        // Not `unavailable`, which etcd's client would repeat a hundred times.
        let failed = |error: admin::Error| Status::failed_precondition(format!("rkv: {error}"));
        let download = download.map_err(failed)?;
        // The backup caught up with the log, which may have revealed a revocation from before the request.
        let allowed = (self.kv.caller()).expect(&self.shared.access.auth(), Needs::Root);
        allowed.map_err(refused_access)?;
        let mut remaining_bytes = download.file.size();
        let responses = download.pieces().map(move |piece| {
            let piece = piece.map_err(|error| Status::internal(format!("rkv: {error}")))?;
            remaining_bytes -= piece.len() as u64;
            Ok(SnapshotResponse {
                remaining_bytes,
                blob: piece.into(),
                ..SnapshotResponse::default()
            })
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        if self.shared.admin.role() != Role::Leader {
            return Err(Status::failed_precondition("etcdserver: not leader"));
        }
        let target = request.into_inner().target_id;
        let moved = self.shared.admin.transfer_leadership(target).await;
        moved.map_err(admin_status)?;
        // Without a header: the tests of the crate etcd-client, which are written for etcd, expect none.
        Ok(Response::new(MoveLeaderResponse::default()))
    }

    async fn downgrade(
        &self,
        _: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        let reason = "rkv: to go back to an older rkvd, replace the nodes one by one";
        Err(Status::unimplemented(reason))
    }
}
