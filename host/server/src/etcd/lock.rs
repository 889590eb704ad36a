//! Locks.

use rkv_etcd_api::lock::lock_server::Lock;
use rkv_etcd_api::lock::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use rkv_etcd_api::store::DeleteRangeRequest;
use rkv_kv_api::command;
use tonic::{Request, Response};

use super::{Etcd, Reply, wants_leader};

#[tonic::async_trait]
impl Lock for Etcd {
    async fn lock(&self, request: Request<LockRequest>) -> Reply<LockResponse> {
        let client = self.client(&request)?;
        let wants_leader = wants_leader(request.metadata());
        let LockRequest { name, lease } = request.into_inner();
        let waiter = self.enter_line(&name, lease, Vec::new(), client).await?;
        let waited = self.wait_in_line(&name, &waiter);
        let revision = self.while_fit(waited, wants_leader).await?;
        Ok(Response::new(LockResponse {
            header: self.header(revision),
            key: waiter.keep().key.clone(),
        }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Reply<UnlockResponse> {
        let client = self.client(&request)?;
        let delete = command::Kind::DeleteRange(DeleteRangeRequest {
            key: request.into_inner().key,
            ..DeleteRangeRequest::default()
        });
        let reply = self.kv.command(delete, client).await?;
        Ok(Response::new(UnlockResponse {
            header: self.header(reply.revision),
        }))
    }
}
