//! gRPC's own services: health and reflection.

use std::time::Duration;

use axum::Router;
use futures::stream::{self, BoxStream};
use rkv_etcd_api::DESCRIPTORS;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{self, HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::server::Builder;

use super::{Etcd, ended};

/// How often the health is checked for clients that watch it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Etcd {
    fn health(&self) -> ServingStatus {
        match self.shared.admin.health() {
            Ok(()) => ServingStatus::Serving,
            Err(_) => ServingStatus::NotServing,
        }
    }
}

#[tonic::async_trait]
impl Health for Etcd {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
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

    async fn watch(
        &self,
        _: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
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
    pub(super) fn add_reflection(&self, router: Router) -> Router {
        let builder = || {
            Builder::configure()
                .register_encoded_file_descriptor_set(DESCRIPTORS)
                .register_encoded_file_descriptor_set(pb::FILE_DESCRIPTOR_SET)
        };
        let v1 = builder().build_v1().expect("the descriptors are valid");
        let v1alpha = builder()
            .build_v1alpha()
            .expect("the descriptors are valid");
        let router = self.add(router, move |_| v1.clone());
        self.add(router, move |_| v1alpha.clone())
    }
}
