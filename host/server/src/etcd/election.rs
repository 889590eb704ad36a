//! etcd's Election service. The candidate with the oldest key is the leader, and anyone can read its value.

use futures::stream::{self, BoxStream};
use rkv_etcd_api::election::election_server::Election;
use rkv_etcd_api::election::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use rkv_etcd_api::store::{DeleteRangeRequest, Operation, PutRequest, TxnRequest};
use rkv_kv_api::prefix_end;
use rkv_raft::ClientCommand;
use tonic::{Request, Response, Status};

use super::line::{is_created_by, operation, prefix};
use super::{Etcd, Reply, wants_leader};
use crate::kv;

fn no_leader_key() -> Status {
    Status::unknown("\"leader\" field must be provided")
}

fn new_value(leader: &LeaderKey, value: Vec<u8>) -> Operation {
    Operation::Put(PutRequest {
        key: leader.key.clone(),
        value,
        ignore_lease: true,
        ..PutRequest::default()
    })
}

impl Etcd {
    /// Runs `action` if the leader's key still exists. Returns whether it ran, and the store's revision.
    async fn as_leader(
        &self,
        leader: &LeaderKey,
        action: Operation,
        client: ClientCommand,
    ) -> Result<(bool, i64), Status> {
        let txn = TxnRequest {
            compare: vec![is_created_by(&leader.key, leader.rev)],
            success: vec![operation(action)],
            failure: Vec::new(),
        };
        let (revision, response) = self.kv.txn(txn, client).await?;
        Ok((response.succeeded, revision))
    }
}

#[tonic::async_trait]
impl Election for Etcd {
    async fn campaign(&self, request: Request<CampaignRequest>) -> Reply<CampaignResponse> {
        let client = self.client(&request)?;
        let wants_leader = wants_leader(request.metadata());
        let CampaignRequest { name, lease, value } = request.into_inner();
        let waiter = self.enter_line(&name, lease, value.clone(), client.clone());
        let waiter = waiter.await?;
        let waited = self.wait_in_line(&name, &waiter);
        let revision = self.while_fit(waited, wants_leader).await?;
        let leader = LeaderKey {
            name,
            key: waiter.key.clone(),
            rev: waiter.revision,
            lease: waiter.lease,
        };
        let revision = if waiter.value == value {
            revision
        } else {
            // The key exists from an earlier campaign, so update its value.
            let put = new_value(&leader, value);
            self.as_leader(&leader, put, client).await?.1
        };
        let _ = waiter.keep();
        Ok(Response::new(CampaignResponse {
            header: self.header(revision),
            leader: Some(leader),
        }))
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Reply<ProclaimResponse> {
        let client = self.client(&request)?;
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = leader.ok_or_else(no_leader_key)?;
        let put = new_value(&leader, value);
        match self.as_leader(&leader, put, client).await? {
            (true, revision) => Ok(Response::new(ProclaimResponse {
                header: self.header(revision),
            })),
            (false, _) => Err(Status::unknown("election: not leader")),
        }
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Reply<LeaderResponse> {
        self.client(&request)?;
        let (revision, kv) = self.head_of_line(&request.into_inner().name).await?;
        let kv = kv.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(LeaderResponse {
            header: self.header(revision),
            kv: Some(kv),
        }))
    }

    type ObserveStream = BoxStream<'static, Result<LeaderResponse, Status>>;

    async fn observe(&self, request: Request<LeaderRequest>) -> Reply<Self::ObserveStream> {
        self.client(&request)?;
        self.expect_fit()?;
        let wants_leader = wants_leader(request.metadata());
        let name = request.into_inner().name;
        let prefix = prefix(&name);
        let watch = self.kv.watch(prefix.clone(), prefix_end(&prefix), false);
        let observer = Observer {
            etcd: self.clone(),
            name,
            watch: watch.await?,
            seen: 0,
        };
        let leaders = stream::unfold(observer, async |mut observer| {
            Some((observer.next().await, observer))
        });
        Ok(Response::new(self.bounded(leaders, wants_leader)))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Reply<ResignResponse> {
        let client = self.client(&request)?;
        let leader = request.into_inner().leader.ok_or_else(no_leader_key)?;
        let delete = Operation::DeleteRange(DeleteRangeRequest {
            key: leader.key.clone(),
            ..DeleteRangeRequest::default()
        });
        let (_, revision) = self.as_leader(&leader, delete, client).await?;
        Ok(Response::new(ResignResponse {
            header: self.header(revision),
        }))
    }
}

/// Follows an election.
struct Observer {
    etcd: Etcd,
    name: Vec<u8>,
    watch: kv::Watch,
    /// The modification revision of the last value reported.
    seen: i64,
}

impl Observer {
    /// Waits for a new leader, or a new value of the current leader.
    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            let (revision, kv) = self.etcd.head_of_line(&self.name).await?;
            if let Some(kv) = kv.filter(|kv| kv.mod_revision != self.seen) {
                self.seen = kv.mod_revision;
                return Ok(LeaderResponse {
                    header: self.etcd.header(revision),
                    kv: Some(kv),
                });
            }
            self.watch.seek(revision + 1);
            let interval = self.etcd.shared.limits.watch_progress_interval;
            let changes = self.etcd.kv.next_changes(&mut self.watch, interval);
            changes.await?;
        }
    }
}
