//! Requests by etcd's API to random nodes: the same guarantees hold for both protocols.

use std::time::Duration;

use rkv_etcd_api::server::kv_client::KvClient;
use rkv_etcd_api::server::lease_client::LeaseClient;
use rkv_etcd_api::server::watch_client::WatchClient;
use rkv_etcd_api::server::watch_request::RequestUnion;
use rkv_etcd_api::server::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use rkv_etcd_api::store::{
    Compare, CompareTarget, LeaseGrantRequest, LeaseGrantResponse, Operand, Operation, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use rkv_tests::Outcome;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status, Streaming};

use crate::caller::{Caller, Reply};

/// As for requests by HTTP.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Texts of errors after which a write has certainly not been done.
const NOT_DONE: [&str; 4] = [
    "etcdserver: no leader",
    "etcdserver: server stopped",
    "etcdserver: too many requests",
    "etcdserver: unhealthy cluster",
];

impl Caller {
    async fn call<T, F>(
        &mut self,
        kind: &'static str,
        is_read: bool,
        request: impl FnOnce(Channel) -> F,
    ) -> (Reply, Result<T, Status>)
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let run = std::sync::Arc::clone(&self.run);
        let _request = run.request_gate.read().await;
        let address = run.random_member(&mut self.random);
        let channel = self.channels.entry(address).or_insert_with(|| {
            let endpoint = Endpoint::from_shared(format!("https://{address}"));
            let endpoint = endpoint.expect("an address");
            endpoint.connect_with_connector_lazy(run.users.app_connector.clone())
        });
        let channel = channel.clone();
        let invoked = run.now();
        let answer = timeout(REQUEST_TIMEOUT, request(channel)).await;
        let returned = run.now();
        let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
        let outcome = match &answer {
            Ok(_) => Outcome::Acknowledged,
            Err(status) if is_read || NOT_DONE.contains(&status.message()) => Outcome::Refused,
            Err(status) if status.code() == tonic::Code::NotFound => Outcome::Refused,
            Err(_) => Outcome::Unknown,
        };
        if !is_read && outcome == Outcome::Acknowledged {
            run.note_write();
        }
        self.count(kind, invoked, outcome);
        let reply = Reply {
            invoked,
            returned,
            outcome,
            answer: None,
        };
        (reply, answer.map(Response::into_inner))
    }

    /// Reads a key.
    pub(crate) async fn grpc_get(&mut self, key: &str) -> (Reply, Result<RangeResponse, Status>) {
        let request = range(key);
        self.call("gRPC get", true, |channel| async {
            KvClient::new(channel).range(request).await
        })
        .await
    }

    /// Writes a key, and attaches it to a lease unless that is 0.
    pub(crate) async fn grpc_put(
        &mut self,
        key: &str,
        value: impl Into<Vec<u8>>,
        lease: i64,
    ) -> (Reply, Result<PutResponse, Status>) {
        let request = PutRequest {
            lease,
            ..put(key, value)
        };
        self.call("gRPC put", false, |channel| async {
            KvClient::new(channel).put(request).await
        })
        .await
    }

    /// Writes a key if it has a revision, and otherwise reads it.
    pub(crate) async fn grpc_swap(
        &mut self,
        key: &str,
        revision: i64,
        value: impl Into<Vec<u8>>,
    ) -> (Reply, Result<TxnResponse, Status>) {
        let request = TxnRequest {
            compare: vec![Compare {
                target: CompareTarget::Mod.into(),
                key: key.into(),
                target_union: Some(Operand::ModRevision(revision)),
                ..Compare::default()
            }],
            success: vec![operation(Operation::Put(put(key, value)))],
            failure: vec![operation(Operation::Range(range(key)))],
        };
        self.call("gRPC txn", false, |channel| async {
            KvClient::new(channel).txn(request).await
        })
        .await
    }

    pub(crate) async fn grpc_grant(
        &mut self,
        ttl: i64,
    ) -> (Reply, Result<LeaseGrantResponse, Status>) {
        let request = LeaseGrantRequest { ttl, id: 0 };
        self.call("gRPC lease", false, |channel| async {
            LeaseClient::new(channel).lease_grant(request).await
        })
        .await
    }

    /// Renews a lease. The answer has a TTL of 0 if there is no such lease.
    pub(crate) async fn grpc_renew(
        &mut self,
        id: i64,
    ) -> (Reply, Result<LeaseKeepAliveResponse, Status>) {
        let requests = futures::stream::iter([LeaseKeepAliveRequest { id }]);
        self.call("gRPC renew", false, |channel| async {
            let mut client = LeaseClient::new(channel);
            let mut answers = client.lease_keep_alive(requests).await?.into_inner();
            let answer = answers.message().await?;
            answer
                .map(Response::new)
                .ok_or_else(|| Status::unavailable("the stream has ended"))
        })
        .await
    }

    /// Watches all keys with a prefix from a revision on.
    pub(crate) async fn grpc_watch(
        &mut self,
        prefix: &str,
        start_revision: i64,
    ) -> Result<Streaming<WatchResponse>, Status> {
        let create = RequestUnion::CreateRequest(WatchCreateRequest {
            key: prefix.into(),
            range_end: rkv_kv_api::prefix_end(prefix.as_bytes()),
            start_revision,
            ..WatchCreateRequest::default()
        });
        let request = WatchRequest {
            request_union: Some(create),
        };
        let requests = futures::stream::iter([request]);
        let opened = self.call("gRPC watch", true, |channel| async {
            WatchClient::new(channel).watch(requests).await
        });
        opened.await.1
    }
}

fn range(key: &str) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        ..RangeRequest::default()
    }
}

fn put(key: &str, value: impl Into<Vec<u8>>) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..PutRequest::default()
    }
}

fn operation(operation: Operation) -> RequestOp {
    RequestOp {
        request: Some(operation),
    }
}
