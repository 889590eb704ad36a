//! Answers nodes that look for their cluster.

use prost::Message;

use crate::base::{ChangeError, Declined, MemberChange, Newcomer};
use crate::consensus::Consensus;
use crate::peers::inquiry::{Inquiry, Report, Response, expect_proof};
use rkv_net::node_tls::Proof;
use rkv_net::tls::JoinTls;
use rkv_types::InstanceId;
use rkv_types::config::{is_host_port, is_node_name};

pub(super) async fn answer(
    inquiry: Inquiry,
    proof: &Proof,
    consensus: &Consensus,
) -> Result<Response, ChangeError> {
    let node = &consensus.node;
    expect_proof(&node.local.tls, proof)?;
    let Some(own) = node.local.cluster() else {
        return Ok(Response::Report(Report::Joining));
    };
    match inquiry {
        Inquiry::Report => Ok(Response::Report(Report::Member(own))),
        Inquiry::Enrol(newcomer) => {
            expect_welcome(&newcomer, proof, consensus).await?;
            let id = (consensus.members.request(MemberChange::Enrol(newcomer))).await?;
            let authorities = consensus.auth().authorities.clone();
            Ok(Response::Enrolled {
                id,
                cluster: own,
                // The cluster may have got its CAs since the check above.
                authorities: (authorities.filter(|_| *proof == Proof::Joiner))
                    .map(|proof| proof.encode_to_vec()),
            })
        }
        Inquiry::Announce {
            cluster,
            id,
            instance,
            raft_addr,
        } => {
            if cluster != own {
                return Err(
                    Declined::Later.because(format!("it belongs to another cluster, {own}"))
                );
            }
            if node.is_retired(id) {
                return Err(Declined::NoMember.because(format!("node {id} was removed")));
            }
            if node.view().instance_of(id) != Some(instance) || !is_host_port(&raft_addr) {
                return Err(Declined::Later.because(format!("it does not know node {id} yet")));
            }
            // The leader calls the address, and believes only the node itself.
            (consensus
                .members
                .request(MemberChange::Announce { id, raft_addr }))
            .await?;
            Ok(Response::Announced)
        }
    }
}

/// Fails unless the newcomer may get the cluster's data.
async fn expect_welcome(
    newcomer: &Newcomer,
    proof: &Proof,
    consensus: &Consensus,
) -> Result<(), ChangeError> {
    let refuse = |reason: &str| Err(Declined::Conflict.because(reason));
    let addresses = [&newcomer.raft_addr, &newcomer.http_addr];
    if !is_node_name(&newcomer.name)
        || newcomer.instance == InstanceId::default()
        || !addresses.iter().all(|addr| is_host_port(addr))
    {
        return refuse("the name or an address of the new node is invalid");
    }
    // Otherwise this node might not know yet that the cluster has CAs or users.
    let caught_up = consensus.catch_up().await;
    caught_up.map_err(|error| Declined::NoLeader.because(error))?;
    let (auth, node) = (consensus.auth(), &consensus.node);
    match (*proof == Proof::Joiner, auth.authorities.is_some()) {
        (true, true) if node.local.tls.join().is_some_and(JoinTls::authenticates) => return Ok(()),
        (true, false) => return Err(Declined::Later.because("the cluster has no CAs yet")),
        (false, true) => {
            return refuse(
                "the cluster uses TLS between nodes: start all nodes with --name and the same --cluster-secret-file, or \
                 with --join-cert (in `rkvd etcd`: an https:// peer URL and --peer-cert-file)",
            );
        }
        (true, true) | (false, false) => {}
    }
    // The data goes only to the newcomer's address, so it is enough that an operator has approved that address.
    let is_listed = node.local.listed_addr(&newcomer.name) == Some(&newcomer.raft_addr);
    let is_reserved =
        (node.view().membership().nodes()).any(|(_, it)| it.raft_addr == newcomer.raft_addr);
    match !auth.enabled || is_listed || is_reserved {
        true => Ok(()),
        false => refuse(
            "the cluster has users, and does not expect this node: add it to --initial-cluster of the members, or run \
             `etcdctl member add`",
        ),
    }
}
