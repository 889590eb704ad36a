//! The routes of etcd's API, and the steps that each call passes before its method.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Response;
use futures::FutureExt;
use rkv_etcd_api::election::election_server::ElectionServer;
use rkv_etcd_api::lock::lock_server::LockServer;
use rkv_etcd_api::server::auth_server::AuthServer;
use rkv_etcd_api::server::cluster_server::ClusterServer;
use rkv_etcd_api::server::kv_server::KvServer;
use rkv_etcd_api::server::lease_server::LeaseServer;
use rkv_etcd_api::server::maintenance_server::MaintenanceServer;
use rkv_etcd_api::server::watch_server::WatchServer;
use tonic::Status;
use tonic::server::NamedService;
use tonic_health::pb::health_server::HealthServer;
use tower::{ServiceExt, service_fn};

use super::measure::{self, Meters};
use super::{Etcd, MAX_STREAMED_BYTES, gateway, rights, spliced};
use crate::audit::{self, Notes};
use crate::request::{GrpcService, Problem};

/// How the messages of a client reach the methods of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Input {
    /// The whole body is read first, so that the node's limits on bodies also apply to gRPC.
    Buffered,
    Streamed,
}

/// The steps before the methods of a gRPC service.
struct Entrance<F> {
    etcd: Etcd,
    input: Input,
    meters: Meters,
    /// Builds the service for one caller.
    make: F,
}

impl Etcd {
    /// The services of gRPC with their paths, and the routes of the gateway.
    pub(crate) fn routes(self) -> (Vec<GrpcService>, Router) {
        let services = self.services();
        let mut of_gateway = Router::new();
        for (path, handler) in services.clone() {
            let service = service_fn(move |request| handler(request).map(Ok));
            of_gateway = of_gateway.route_service(&path, service);
        }
        (services, gateway::router(&self, of_gateway))
    }

    fn services(&self) -> Vec<GrpcService> {
        use Input::{Buffered, Streamed};
        let mut services = vec![
            self.service(Buffered, |etcd| {
                let limit = etcd.shared.limits.max_grpc_bytes();
                KvServer::new(etcd).max_decoding_message_size(limit)
            }),
            self.service(Buffered, ClusterServer::new),
            self.service(Buffered, MaintenanceServer::new),
            self.service(Buffered, AuthServer::new),
            self.service(Buffered, LockServer::new),
            self.service(Buffered, ElectionServer::new),
            self.service(Streamed, |etcd| {
                WatchServer::new(etcd).max_decoding_message_size(MAX_STREAMED_BYTES)
            }),
            self.service(Streamed, |etcd| {
                LeaseServer::new(etcd).max_decoding_message_size(MAX_STREAMED_BYTES)
            }),
            self.service(Streamed, HealthServer::new),
        ];
        services.extend(self.reflection());
        services
    }

    pub(super) fn service<S, F>(&self, input: Input, make: F) -> GrpcService
    where
        S: Grpc,
        S::Future: Send,
        F: Fn(Self) -> S + Send + Sync + 'static,
    {
        let entrance = Arc::new(Entrance {
            etcd: self.clone(),
            input,
            meters: Meters::of(&self.shared.metrics, S::NAME),
            make,
        });
        let handler = move |request| Arc::clone(&entrance).serve(request).boxed();
        (format!("/{}/{{*method}}", S::NAME), Arc::new(handler))
    }
}

impl<S: Grpc, F: Fn(Etcd) -> S> Entrance<F> {
    /// Reads the body if the service wants that, checks the caller's right to the method, and calls the method.
    async fn serve(self: Arc<Self>, mut request: Request) -> Response<Body> {
        let (shared, body) = (&self.etcd.shared, std::mem::take(request.body_mut()));
        // Counts against the budget for bodies until the method has answered.
        let received;
        *request.body_mut() = match self.input {
            Input::Streamed => self.meters.counted(body),
            Input::Buffered => {
                let status = |problem: Problem| Status::resource_exhausted(problem.detail());
                let (extensions, limit) = (request.extensions(), shared.limits.max_grpc_bytes());
                received = match self.etcd.read_body(extensions, body, limit, status).await {
                    Ok(received) => received,
                    Err(status) => return status.into_http(),
                };
                shared.metrics.note_received(received.bytes.len());
                Body::from(received.bytes.clone())
            }
        };
        let needs = rights::of_method(request.uri().path());
        if needs.is_privileged() {
            audit::note(Notes::log);
        }
        let caller = request.extensions().get().cloned().unwrap_or_default();
        let etcd = Etcd {
            kv: self.etcd.kv.of(caller),
            shared: Arc::clone(shared),
        };
        let call = self.meters.begin(&request);
        let response = match shared.access.admit(etcd.kv.caller(), needs).await {
            Ok(()) => {
                let Ok(response) = (self.make)(etcd).oneshot(request).await;
                self.etcd.pace(spliced::splice(response))
            }
            Err(refused) => Status::from(refused).into_http(),
        };
        measure::until_end(call, response).map(Body::new)
    }
}

type Answer = Response<tonic::body::Body>;

/// A service that tonic has generated.
pub(super) trait Grpc:
    NamedService
    + tower::Service<Request, Response = Answer, Error = Infallible>
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<S> Grpc for S where
    S: NamedService
        + tower::Service<Request, Response = Answer, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static
{
}
