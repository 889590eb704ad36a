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

use super::{Etcd, Reply, wants_leader};

/// The shortest TTL that etcd grants, in seconds. A shorter TTL is raised, and the response has the granted value.
const MIN_TTL: i64 = 2;

/// The maximum number of concurrent keepalives on one stream.
const MAX_CONCURRENT_RENEWALS: usize = 1_024;

#[tonic::async_trait]
impl Lease for Etcd {
    async fn lease_grant(&self, request: Request<LeaseGrantRequest>) -> Reply<LeaseGrantResponse> {
        let client = self.client(&request)?;
        let LeaseGrantRequest { ttl, id } = request.into_inner();
        let ttl = ttl.max(MIN_TTL);
        let (id, revision) = self.kv.grant(ttl, Some(id), client).await?;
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
    ) -> Reply<LeaseRevokeResponse> {
        let client = self.client(&request)?;
        let header = self.header(self.kv.revoke(request.into_inner().id, client).await?);
        Ok(Response::new(LeaseRevokeResponse { header }))
    }

    type LeaseKeepAliveStream = BoxStream<'static, Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Reply<Self::LeaseKeepAliveStream> {
        self.client(&request)?;
        let wants_leader = wants_leader(request.metadata());
        let etcd = self.clone();
        let renew = move |request: Result<LeaseKeepAliveRequest, Status>| {
            let etcd = etcd.clone();
            async move {
                let id = request?.id;
                let renewed = etcd.kv.keep_alive(id).await?;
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
    ) -> Reply<LeaseTimeToLiveResponse> {
        let consistency = self.consistency(false, &self.client(&request)?);
        let (revision, mut response) = self.kv.lease(request.into_inner(), consistency).await?;
        response.header = self.header(revision);
        Ok(Response::new(response))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Reply<LeaseLeasesResponse> {
        let consistency = self.consistency(false, &self.client(&request)?);
        let (revision, ids) = self.kv.leases(consistency).await?;
        Ok(Response::new(LeaseLeasesResponse {
            header: self.header(revision),
            leases: ids.into_iter().map(|id| LeaseStatus { id }).collect(),
        }))
    }
}
