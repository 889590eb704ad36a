//! etcd's v3 API: gRPC, and JSON over HTTP/1.1 through [`gateway`]. Calls the same services as the REST API.

mod auth;
mod bodies;
mod cluster;
mod election;
mod errors;
mod gateway;
mod health;
mod kv;
mod lease;
mod line;
mod lock;
mod maintenance;
mod measure;
mod paced;
mod rights;
mod routes;
mod spliced;
mod versions;
mod watch;
mod watch_feed;

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderName;
use futures::stream::{BoxStream, Stream};
use rkv_etcd_api::store::ResponseHeader;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::access::Access;
use crate::machines::Consistency;
use crate::parts::Parts;
use crate::request::{BodyReader, Headers, client_command};
use crate::streams::{BRIEF, End, Streams};
use crate::{admin, kv as store};
use errors::{NO_LEADER, SERVER_STOPPED};
use rkv_metrics::GrpcMetrics;
use rkv_raft::ClientCommand;
use rkv_types::config::RequestLimits;
pub(crate) use versions::write_versions;

/// The etcd version that rkv reports. Clients enable features based on it. Kubernetes tries `RangeStream` with any version.
const ETCD_VERSION: &str = "3.5.13";

/// The first version of that series, which etcd reports for its cluster and its storage.
const ETCD_SERIES: &str = "3.5.0";

/// The maximum size of a client's message in a stream. It fits a watch on a range with two long keys.
const MAX_STREAMED_BYTES: usize = 64 << 10;

const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
const TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The result of a gRPC method.
type Reply<T> = Result<tonic::Response<T>, Status>;

/// The services of etcd's API, as seen by one caller. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Etcd {
    kv: store::Service,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    access: Arc<Access>,
    admin: Arc<admin::Service>,
    bodies: Arc<BodyReader>,
    limits: RequestLimits,
    metrics: Arc<GrpcMetrics>,
    streams: Streams,
}

impl Etcd {
    pub(crate) fn new(parts: Parts, limits: RequestLimits, metrics: Arc<GrpcMetrics>) -> Self {
        let shared = Shared {
            access: parts.access,
            admin: parts.admin,
            bodies: parts.bodies,
            streams: parts.streams,
            limits,
            metrics,
        };
        Self {
            kv: parts.kv,
            shared: Arc::new(shared),
        }
    }

    /// The header for a response that is not about keys, with the store's revision on this node.
    async fn present(&self) -> Option<ResponseHeader> {
        // The revision is 0 if the active module is not a key-value store.
        self.header(self.kv.revision().await.unwrap_or_default())
    }

    fn header(&self, revision: i64) -> Option<ResponseHeader> {
        let identity = self.shared.admin.identity();
        Some(ResponseHeader {
            cluster_id: identity.cluster,
            member_id: identity.node,
            revision,
            raft_term: identity.term,
        })
    }

    /// Builds the command options from a request's metadata. Fails if the client requires a leader and there is none.
    fn client<T>(&self, request: &tonic::Request<T>) -> Result<ClientCommand, Status> {
        let metadata = request.metadata();
        if wants_leader(metadata) && !self.shared.admin.status.has_leader() {
            return Err(Status::unavailable(NO_LEADER));
        }
        let timeout = timeout(metadata).map_or(0, |timeout| timeout.as_millis().max(1));
        Ok(ClientCommand {
            timeout_ms: u64::try_from(timeout).unwrap_or(u64::MAX),
            ..client_command(request.extensions())
        })
    }

    /// Like etcd, a linearizable read waits for a leader until the client's deadline.
    fn consistency(&self, is_serializable: bool, client: &ClientCommand) -> Consistency {
        if is_serializable {
            return Consistency::Stale;
        }
        let limit = self.shared.limits.request_timeout;
        Consistency::LinearizableWithin(client.timeout_within(limit))
    }

    /// Fails if this node is removed, stopped or quarantined.
    fn expect_fit(&self) -> Result<(), Status> {
        Ok(self.shared.admin.health()?)
    }

    /// Awaits `waited`, but fails if this node stops or becomes unhealthy. With `wants_leader`, also fails without a
    /// leader.
    async fn while_fit<T>(
        &self,
        waited: impl Future<Output = Result<T, Status>>,
        wants_leader: bool,
    ) -> Result<T, Status> {
        let leader_timeout = if wants_leader { BRIEF } else { Duration::MAX };
        tokio::select! {
            waited = waited => waited,
            end = self.shared.streams.clone().unavailable(leader_timeout) => Err(ended(end)),
        }
    }

    /// Ends a stream if this node stops or becomes unhealthy. With `wants_leader`, also ends it without a leader.
    fn bounded<T: Send + 'static>(
        &self,
        stream: impl Stream<Item = Result<T, Status>> + Send + 'static,
        wants_leader: bool,
    ) -> BoxStream<'static, Result<T, Status>> {
        // As in etcd, other clients wait until there is a leader again.
        let leader_timeout = if wants_leader { BRIEF } else { Duration::MAX };
        let last = |end| Some(Err(ended(end)));
        self.shared
            .streams
            .until_unavailable(stream, leader_timeout, last)
    }
}

fn ended(end: End) -> Status {
    match end {
        End::Stopping => Status::unavailable(SERVER_STOPPED),
        End::NoLeader => Status::unavailable(NO_LEADER),
        End::Unfit(reason) => Status::unavailable(reason),
    }
}

fn wants_leader(metadata: &MetadataMap) -> bool {
    metadata
        .as_ref()
        .find(&HAS_LEADER)
        .is_some_and(|value| value == "true")
}

/// How long the client waits for the answer.
fn timeout(metadata: &MetadataMap) -> Option<Duration> {
    let timeout = metadata.as_ref().find(&TIMEOUT)?.to_str().ok()?;
    let (number, unit) = timeout.split_at_checked(timeout.len().checked_sub(1)?)?;
    let number = number.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number).saturating_mul(3_600),
        "M" => Duration::from_secs(number).saturating_mul(60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// The version of etcd that the API reports.
pub fn etcd_version() -> &'static str {
    ETCD_VERSION
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grpc_timeout_header_is_parsed_only_with_a_number_and_a_unit() {
        let of = |text: &'static str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", text.parse().unwrap());
            timeout(&metadata)
        };
        assert_eq!(of("5S"), Some(Duration::from_secs(5)));
        assert_eq!(of("250m"), Some(Duration::from_millis(250)));
        assert_eq!(of("2H"), Some(Duration::from_secs(7_200)));
        assert_eq!(of("5"), None);
        assert_eq!(of("S"), None);
        assert_eq!(timeout(&MetadataMap::new()), None);
    }
}
