//! Leases.

use futures::StreamExt;
use futures::stream::BoxStream;
use rkv_etcd_api::server::lease_server::Lease;
use rkv_etcd_api::server::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse,
    LeaseRevokeResponse, LeaseStatus,
};
use rkv_etcd_api::store::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use tonic::{Request, Response, Status, Streaming};

use super::{Etcd, status, wants_leader};

/// The shortest TTL that etcd grants, in seconds. A shorter TTL is raised, and the response has the granted value.
const MIN_TTL: i64 = 2;

/// The maximum number of concurrent keepalives on one stream.
const MAX_CONCURRENT_RENEWALS: usize = 1_024;

#[tonic::async_trait]
impl Lease for Etcd {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let client = self.client(&request)?;
        let LeaseGrantRequest { ttl, id } = request.into_inner();
        let ttl = ttl.max(MIN_TTL);
        let granted = self.kv.grant(ttl, Some(id), client).await;
        let (id, revision) = granted.map_err(status)?;
        Ok(Response::new(LeaseGrantResponse {
            header: self.header(revision),
            id,
            ttl,
            error: String::new(),
        }))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let client = self.client(&request)?;
        let revoked = self.kv.revoke(request.into_inner().id, client).await;
        Ok(Response::new(LeaseRevokeResponse {
            header: self.header(revoked.map_err(status)?),
        }))
    }

    type LeaseKeepAliveStream = BoxStream<'static, Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        self.client(&request)?;
        let wants_leader = wants_leader(request.metadata());
        let etcd = self.clone();
        let renew = move |request: Result<LeaseKeepAliveRequest, Status>| {
            let etcd = etcd.clone();
            async move {
                let id = request?.id;
                let renewed = etcd.kv.keep_alive(id).await.map_err(status)?;
                Ok(LeaseKeepAliveResponse {
                    header: etcd.header(renewed.revision),
                    id,
                    ttl: renewed.ttl,
                })
            }
        };
        let renewals = request.into_inner().map(renew);
        let responses = renewals.buffered(MAX_CONCURRENT_RENEWALS);
        Ok(Response::new(self.bounded(responses, wants_leader)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let consistency = self.consistency(false, &self.client(&request)?);
        let lease = self.kv.lease(request.into_inner(), consistency).await;
        let (revision, mut response) = lease.map_err(status)?;
        response.header = self.header(revision);
        Ok(Response::new(response))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let consistency = self.consistency(false, &self.client(&request)?);
        let (revision, ids) = self.kv.leases(consistency).await.map_err(status)?;
        Ok(Response::new(LeaseLeasesResponse {
            header: self.header(revision),
            leases: ids.into_iter().map(|id| LeaseStatus { id }).collect(),
        }))
    }
}
