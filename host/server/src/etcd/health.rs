//! The health checks of etcd's API, and gRPC's own services: health and reflection.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use rkv_etcd_api::DESCRIPTORS;
use rkv_etcd_api::store::RangeRequest;
use rkv_status::Check;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{self, HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::server::Builder;

use super::routes::Input;
use super::{Etcd, Reply, ended};
use crate::request::GrpcService;

/// How often the health is checked for clients that watch it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The key that `etcdctl endpoint health` reads.
const PROBED_KEY: &[u8] = b"health";

impl Etcd {
    /// As in etcd, does not depend on a leader.
    fn health(&self) -> ServingStatus {
        if self.shared.admin.health().is_ok() && self.expect_voter().is_ok() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        }
    }

    /// With `--etcd-health`, fails unless this node votes.
    fn expect_voter(&self) -> Result<(), Status> {
        let admin = &self.shared.admin;
        if !admin.has_etcd_health {
            return Ok(());
        }
        let condition = admin.status.condition();
        match condition.expect(&[Check::Voter]) {
            Ok(()) => Ok(()),
            Err(_) if condition.awaits_promotion() => Err(Status::failed_precondition(
                "etcdserver: rpc not supported for learner",
            )),
            // etcd's client repeats the call until its deadline.
            Err(reason) => Err(Status::unavailable(format!("rkv: {reason}"))),
        }
    }

    /// Fails the read of `etcdctl endpoint health` on a node that does not vote. Such a node serves all other reads.
    pub(super) fn answer_probe(&self, range: &RangeRequest) -> Result<(), Status> {
        let is_probe = range.key[..] == *PROBED_KEY && range.range_end.is_empty();
        if is_probe && !range.serializable {
            self.expect_voter()?;
        }
        Ok(())
    }

    /// The error that `Status` reports with `--etcd-health` on a node that should vote and does not.
    pub(super) fn missing_vote(&self) -> Option<String> {
        let admin = &self.shared.admin;
        let condition = admin.has_etcd_health.then(|| admin.status.condition())?;
        let reason = condition.expect_due_vote().err()?;
        Some(format!("rkv: {reason}"))
    }
}

#[tonic::async_trait]
impl Health for Etcd {
    async fn check(&self, request: Request<HealthCheckRequest>) -> Reply<HealthCheckResponse> {
        // The empty name means the whole server. All services have the same health.
        let service = request.into_inner().service;
        let services = &rkv_etcd_api::SERVICES;
        if !service.is_empty() && services.get_service_by_name(&service).is_none() {
            return Err(Status::not_found(format!("there is no service {service}")));
        }
        let status = self.health().into();
        Ok(Response::new(HealthCheckResponse { status }))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(&self, _: Request<HealthCheckRequest>) -> Reply<Self::WatchStream> {
        let changes = stream::unfold((self.clone(), None), async |(etcd, before)| {
            while before == Some(etcd.health()) {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
            let now = etcd.health();
            let status = now.into();
            Some((Ok(HealthCheckResponse { status }), (etcd, Some(now))))
        });
        let last = |end| Some(Err(ended(end)));
        Ok(Response::new(
            self.shared.streams.until_stopped(changes, last),
        ))
    }
}

impl Etcd {
    /// Describes all services to clients such as grpcurl.
    pub(super) fn reflection(&self) -> [GrpcService; 2] {
        let builder = || {
            Builder::configure()
                .register_encoded_file_descriptor_set(DESCRIPTORS)
                .register_encoded_file_descriptor_set(pb::FILE_DESCRIPTOR_SET)
        };
        let v1 = builder().build_v1().expect("the descriptors are valid");
        let v1alpha = builder()
            .build_v1alpha()
            .expect("the descriptors are valid");
        [
            self.service(Input::Streamed, move |_| v1.clone()),
            self.service(Input::Streamed, move |_| v1alpha.clone()),
        ]
    }
}
