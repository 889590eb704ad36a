//! etcd's Cluster service. It only lists members: nodes join and are promoted automatically, and other membership
//! changes use REST.

use rkv_etcd_api::server::cluster_server::Cluster;
use rkv_etcd_api::server::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};
use tonic::{Request, Response, Status};

use super::Etcd;
use super::errors::admin_status;
use crate::request::tls::Tls;

fn not_here(instead: &str) -> Status {
    Status::unimplemented(format!("rkv: {instead}"))
}

#[tonic::async_trait]
impl Cluster for Etcd {
    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        self.client(&request)?;
        let scheme = request.extensions().get::<Tls>();
        let scheme = scheme.map_or("http", |tls| tls.scheme());
        let status = &self.shared.admin;
        if request.into_inner().linearizable {
            status.catch_up().await.map_err(admin_status)?;
        }
        let has_certificates = self.shared.access.auth().authorities.is_some();
        let peer_scheme = if has_certificates { "https" } else { "http" };
        let members = status.members().into_iter().map(|member| Member {
            id: member.id,
            name: format!("node-{}", member.id),
            peer_ur_ls: vec![format!("{peer_scheme}://{}", member.raft_addr)],
            client_ur_ls: vec![format!("{scheme}://{}", member.http_addr)],
            is_learner: !member.is_voter,
        });
        Ok(Response::new(MemberListResponse {
            header: self.header(0),
            members: members.collect(),
        }))
    }

    async fn member_add(
        &self,
        _: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        Err(not_here(
            "a node adds itself when it is started with `rkvd --join`",
        ))
    }

    async fn member_remove(
        &self,
        _: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        Err(not_here(
            "remove a node with DELETE /nodes/{id}?addr={raft address}",
        ))
    }

    async fn member_update(
        &self,
        _: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        Err(not_here("a node tells its new addresses when it starts"))
    }

    async fn member_promote(
        &self,
        _: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        Err(not_here("a node is promoted once it has caught up"))
    }
}
