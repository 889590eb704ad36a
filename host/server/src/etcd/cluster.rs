//! etcd's Cluster service. A new member is always a learner at first, and votes once it has caught up.

use rkv_etcd_api::server::cluster_server::Cluster;
use rkv_etcd_api::server::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};
use rkv_raft::MemberChange;
use rkv_types::config::peer_address;
use tonic::{Request, Response, Status};

use super::errors::change_status;
use super::{Etcd, Reply};
use crate::request::tls::Tls;

/// The Raft address in a member's list of peer URLs. The URLs may differ in their scheme.
fn raft_addr(urls: &[String]) -> Result<String, Status> {
    let invalid = || Status::invalid_argument("etcdserver: given member URLs are invalid");
    let addrs = urls
        .iter()
        .map(|url| peer_address(url).filter(|_| url.contains("://")));
    let mut addrs = addrs.collect::<Option<Vec<_>>>().ok_or_else(invalid)?;
    addrs.dedup();
    match addrs[..] {
        [] => Err(invalid()),
        [addr] => Ok(addr.to_owned()),
        _ => Err(Status::invalid_argument(
            "rkv: a member has one peer address: give only the URL at which the other nodes reach it",
        )),
    }
}

impl Etcd {
    /// The members, with URLs that suit the sender of `request`.
    fn members<T>(&self, request: &Request<T>) -> Vec<Member> {
        let scheme = request.extensions().get::<Tls>();
        let scheme = scheme.map_or("http", |tls| tls.scheme());
        let has_tls = self.shared.admin.has_peer_tls();
        let peer_scheme = if has_tls { "https" } else { "http" };
        let members = self.shared.admin.members().into_iter().map(|member| {
            let (id, node) = (member.id, member.node);
            // As in etcd, a member that has not started has neither a name nor client URLs.
            let client_url =
                (!node.is_unstarted()).then(|| format!("{scheme}://{}", node.http_addr));
            Member {
                id,
                name: match (&*node.name, &client_url) {
                    ("", Some(_)) => format!("node-{id}"),
                    (name, _) => name.to_owned(),
                },
                peer_ur_ls: vec![format!("{peer_scheme}://{}", node.raft_addr)],
                client_ur_ls: client_url.into_iter().collect(),
                is_learner: !member.is_voter,
            }
        });
        members.collect()
    }

    /// Carries out a change, and returns the member that it concerned.
    pub(super) async fn change_member(&self, change: MemberChange) -> Result<u64, Status> {
        (self.shared.admin.change_member(change).await).map_err(change_status)
    }
}

#[tonic::async_trait]
impl Cluster for Etcd {
    async fn member_list(&self, request: Request<MemberListRequest>) -> Reply<MemberListResponse> {
        self.client(&request)?;
        if request.get_ref().linearizable {
            self.shared.admin.catch_up().await?;
        }
        Ok(Response::new(MemberListResponse {
            header: self.header(0),
            members: self.members(&request),
        }))
    }

    async fn member_add(&self, request: Request<MemberAddRequest>) -> Reply<MemberAddResponse> {
        let add = request.get_ref();
        let reserve = MemberChange::Reserve {
            raft_addr: raft_addr(&add.peer_ur_ls)?,
            awaits_promotion: add.is_learner,
        };
        let member = Member {
            id: self.change_member(reserve).await?,
            peer_ur_ls: add.peer_ur_ls.clone(),
            is_learner: true,
            ..Member::default()
        };
        // Tools find the new member by the URL that they have sent, whatever its scheme.
        let mut members = self.members(&request);
        members.retain(|other| other.id != member.id);
        members.push(member.clone());
        Ok(Response::new(MemberAddResponse {
            header: self.header(0),
            member: Some(member),
            members,
        }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Reply<MemberRemoveResponse> {
        let id = self
            .change_member(MemberChange::Remove(request.get_ref().id))
            .await?;
        let mut members = self.members(&request);
        // A node may never receive the entry that removes it.
        members.retain(|member| member.id != id);
        Ok(Response::new(MemberRemoveResponse {
            header: self.header(0),
            members,
        }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Reply<MemberUpdateResponse> {
        let update = request.get_ref();
        let (id, raft_addr) = (update.id, raft_addr(&update.peer_ur_ls)?);
        self.change_member(MemberChange::Move { id, raft_addr })
            .await?;
        Ok(Response::new(MemberUpdateResponse {
            header: self.header(0),
            members: self.members(&request),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Reply<MemberPromoteResponse> {
        self.change_member(MemberChange::Promote(request.get_ref().id))
            .await?;
        Ok(Response::new(MemberPromoteResponse {
            header: self.header(0),
            members: self.members(&request),
        }))
    }
}
