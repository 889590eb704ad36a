//! Status, checksums, snapshots and the transfer of leadership.

use futures::stream::{BoxStream, StreamExt};
use rkv_backup::Backups;
use rkv_etcd_api::server::alarm_request::AlarmAction;
use rkv_etcd_api::server::maintenance_server::Maintenance;
use rkv_etcd_api::server::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
    MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse,
};
use rkv_raft::{MemberChange, Role};
use rkv_status::Check;
use tonic::{Request, Response, Status};

use super::errors::NO_LEADER;
use super::{ETCD_SERIES, ETCD_VERSION, Etcd, Reply};
use crate::access::Needs;
use crate::admin;
use crate::machines::Consistency;

impl Etcd {
    /// The alarms that clients have raised, and those whose cause this node has now.
    fn alarms(&self) -> Vec<AlarmMember> {
        let (admin, status) = (&self.shared.admin, &self.shared.admin.status);
        let own = admin.identity().node;
        let mut full = admin.raised_alarms();
        full.extend(status.is_full().then_some(own));
        let full = full.into_iter().map(|member| (member, AlarmType::Nospace));
        let corrupt = status.check(Check::Digest).is_err();
        let all = full.chain(corrupt.then_some((own, AlarmType::Corrupt)));
        let alarm = |(member_id, kind): (u64, AlarmType)| AlarmMember {
            member_id,
            alarm: kind.into(),
        };
        all.map(alarm).collect()
    }

    /// Raises or disarms an alarm. Returns whether it is raised now, or was raised before.
    async fn set_alarm(&self, alarm: AlarmMember, is_raised: bool) -> Result<bool, Status> {
        let access = &self.shared.access;
        access.admit(self.kv.caller(), Needs::Root).await?;
        let (status, member) = (&self.shared.admin, alarm.member_id);
        match (AlarmType::try_from(alarm.alarm), is_raised) {
            (Ok(AlarmType::None), _) => return Ok(false),
            (Ok(AlarmType::Nospace), true) => {}
            (_, true) => return Err(Status::unimplemented("rkv: only NOSPACE can be raised")),
            (_, false) => status.catch_up().await?,
        }
        let is_stored =
            alarm.alarm() == AlarmType::Nospace && status.raised_alarms().contains(&member);
        if is_raised || is_stored {
            self.change_member(MemberChange::Alarm { member, is_raised })
                .await?;
            return Ok(true);
        }
        let is_member = status.members().iter().any(|known| known.id == member);
        if is_member && self.alarms().iter().any(|own| own.alarm == alarm.alarm) {
            return Err(Status::failed_precondition(
                "rkv: this alarm ends by itself when its cause is gone. `rkv status` names the cause",
            ));
        }
        Ok(false)
    }
}

#[tonic::async_trait]
impl Maintenance for Etcd {
    async fn alarm(&self, request: Request<AlarmRequest>) -> Reply<AlarmResponse> {
        let request = request.into_inner();
        let (member_id, alarm) = (request.member_id, request.alarm);
        let asked = AlarmMember { member_id, alarm };
        let alarms = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => {
                let mut alarms = self.alarms();
                alarms.retain(|own| alarm == i32::from(AlarmType::None) || own.alarm == alarm);
                alarms
            }
            Ok(action) => {
                let is_set = self
                    .set_alarm(asked, action == AlarmAction::Activate)
                    .await?;
                is_set.then_some(asked).into_iter().collect()
            }
            Err(_) => return Err(Status::invalid_argument("rkv: the action is unknown")),
        };
        let header = self.header(0);
        Ok(Response::new(AlarmResponse { header, alarms }))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Reply<StatusResponse> {
        let (revision, _) = self.kv.status(Consistency::Stale).await?;
        let node = self.shared.admin.status.node();
        let sizes = node
            .fsm
            .map
            .map(|map| [map.file_bytes.max(map.used_bytes), map.used_bytes]);
        let sizes = sizes.unwrap_or([node.fsm.memory_bytes; 2]);
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        let [db_size, db_size_in_use] = sizes.map(signed);
        let no_leader = node.leader.is_none().then(|| NO_LEADER.to_owned());
        let errors = [
            no_leader,
            node.stopped,
            node.fsm.quarantine,
            self.missing_vote(),
        ];
        let alarms = self.alarms().into_iter().map(|alarm| {
            let kind = alarm.alarm().as_str_name();
            format!("memberID:{} alarm:{kind} ", alarm.member_id)
        });
        Ok(Response::new(StatusResponse {
            header: self.header(revision),
            version: ETCD_VERSION.to_owned(),
            db_size,
            db_size_in_use,
            leader: node.leader.unwrap_or_default(),
            raft_index: node.committed_index.unwrap_or_default(),
            raft_term: node.term,
            raft_applied_index: node.applied_index.unwrap_or_default(),
            errors: errors.into_iter().flatten().chain(alarms).collect(),
            is_learner: node.state == Role::Learner,
            storage_version: ETCD_SERIES.to_owned(),
            downgrade_info: Some(Default::default()),
            db_size_quota: signed(self.shared.admin.quota()),
        }))
    }

    /// There is nothing to do: deleted keys take no space.
    async fn defragment(&self, _: Request<DefragmentRequest>) -> Reply<DefragmentResponse> {
        Ok(Response::new(DefragmentResponse::default()))
    }

    async fn hash(&self, _: Request<HashRequest>) -> Reply<HashResponse> {
        let (revision, hash) = self.kv.checksum(0).await?;
        let header = self.header(revision);
        Ok(Response::new(HashResponse { header, hash }))
    }

    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Reply<HashKvResponse> {
        let wanted = request.into_inner().revision;
        let (hash_revision, hash) = self.kv.checksum(wanted).await?;
        let (revision, store) = self.kv.status(Consistency::Stale).await?;
        Ok(Response::new(HashKvResponse {
            header: self.header(revision),
            hash,
            compact_revision: store.compacted_revision,
            hash_revision,
        }))
    }

    type SnapshotStream = BoxStream<'static, Result<SnapshotResponse, Status>>;

    async fn snapshot(&self, _: Request<SnapshotRequest>) -> Reply<Self::SnapshotStream> {
        let write = |backups: Backups| async move { backups.write_for_etcd().await };
        let download = self.shared.admin.download(write).await;
        // Not `unavailable`, which etcd's client would repeat a hundred times.
        let failed = |error: admin::Error| Status::failed_precondition(format!("rkv: {error}"));
        let download = download.map_err(failed)?;
        // The backup caught up with the log, which may have revealed a revocation from before the request.
        let auth = self.shared.access.auth();
        self.kv.caller().expect(&auth, Needs::Root)?;
        let mut remaining_bytes = download.file.size();
        let responses = self.shared.admin.pieces(download).map(move |piece| {
            let piece = piece.map_err(|error| Status::internal(format!("rkv: {error}")))?;
            remaining_bytes -= piece.len() as u64;
            Ok(SnapshotResponse {
                remaining_bytes,
                blob: piece.into(),
                version: ETCD_SERIES.to_owned(),
                ..SnapshotResponse::default()
            })
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn move_leader(&self, request: Request<MoveLeaderRequest>) -> Reply<MoveLeaderResponse> {
        if self.shared.admin.role() != Role::Leader {
            return Err(Status::failed_precondition("etcdserver: not leader"));
        }
        let target = request.into_inner().target_id;
        self.shared.admin.transfer_leadership(target).await?;
        // Without a header: the tests of the crate etcd-client, which are written for etcd, expect none.
        Ok(Response::new(MoveLeaderResponse::default()))
    }

    async fn downgrade(&self, _: Request<DowngradeRequest>) -> Reply<DowngradeResponse> {
        let reason = "rkv: to go back to an older rkvd, replace the nodes one by one";
        Err(Status::unimplemented(reason))
    }
}
