//! Counts the calls of etcd's API, with their status codes and bytes.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, Response};
use http_body_util::BodyExt;
use prost_reflect::ServiceDescriptor;
use rkv_etcd_api::SERVICES;
use rkv_metrics::{GrpcCall, GrpcMethod, GrpcMetrics};
use tonic::Status;
use tonic::body::Body;

use crate::request::Headers;

/// The metrics of the methods of one service.
pub(super) struct Meters {
    metrics: Arc<GrpcMetrics>,
    /// By path. Other paths are not counted, because clients can invent any number.
    methods: Vec<(String, Arc<GrpcMethod>)>,
}

impl Meters {
    pub(super) fn of(metrics: &Arc<GrpcMetrics>, service: &str) -> Self {
        let described = SERVICES.get_service_by_name(service);
        let methods = described.iter().flat_map(ServiceDescriptor::methods);
        let methods = methods.map(|method| {
            let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
                (false, false) => "unary",
                (false, true) => "server_stream",
                (true, false) => "client_stream",
                (true, true) => "bidi_stream",
            };
            let labels = [kind, service, method.name()].map(str::to_owned);
            let path = format!("/{service}/{}", method.name());
            (path, metrics.of_method(labels))
        });
        Self {
            metrics: Arc::clone(metrics),
            methods: methods.collect(),
        }
    }

    /// Counts a call as started.
    pub(super) fn begin(&self, request: &Request) -> Option<GrpcCall> {
        let path = request.uri().path();
        let method = self.methods.iter().find(|(known, _)| known == path);
        method.map(|(_, method)| method.begin())
    }

    /// Counts the bytes of a stream as they are read.
    pub(super) fn counted(&self, body: axum::body::Body) -> axum::body::Body {
        let metrics = Arc::clone(&self.metrics);
        axum::body::Body::new(body.map_frame(move |frame| {
            metrics.note_received(frame.data_ref().map_or(0, |data| data.len()));
            frame
        }))
    }
}

/// Counts the call as running until its response has been sent or dropped.
pub(super) fn until_end(call: Option<GrpcCall>, response: Response<Body>) -> Response<Body> {
    let Some(mut call) = call else {
        return response;
    };
    // A call that fails before its first message has its status in the headers.
    note_status(&mut call, response.headers());
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            match frame.trailers_ref() {
                Some(trailers) => note_status(&mut call, trailers),
                None => call.note_sent(frame.data_ref().map_or(0, |data| data.len())),
            }
            frame
        }))
    })
}

fn note_status(call: &mut GrpcCall, headers: &HeaderMap) {
    let code = headers
        .find(&Status::GRPC_STATUS)
        .and_then(|code| code.to_str().ok());
    if let Some(code) = code.and_then(|code| code.parse().ok()) {
        call.set_code(code);
    }
}
