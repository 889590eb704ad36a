//! Counts the calls of etcd's API, with their status codes and bytes.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use axum::extract::Request;
use axum::http::{HeaderMap, Response};
use http_body_util::BodyExt;
use rkv_etcd_api::SERVICES;
use rkv_metrics::{GrpcCall, GrpcMetrics};
use tonic::body::Body;

/// The type, service and name of each method, by its path. Other paths are not counted, because clients can invent any number.
static METHODS: LazyLock<HashMap<String, [String; 3]>> = LazyLock::new(|| {
    let mut methods = HashMap::new();
    for service in SERVICES.services() {
        for method in service.methods() {
            let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
                (false, false) => "unary",
                (false, true) => "server_stream",
                (true, false) => "client_stream",
                (true, true) => "bidi_stream",
            };
            let (service, name) = (service.full_name(), method.name());
            methods.insert(
                format!("/{service}/{name}"),
                [kind, service, name].map(str::to_owned),
            );
        }
    }
    methods
});

/// Counts a call as started, and the bytes of its request as they are read.
pub(super) fn begin(metrics: &Arc<GrpcMetrics>, request: Request) -> (Request, Option<GrpcCall>) {
    let method = METHODS.get(request.uri().path());
    let call = method.map(|labels| metrics.begin(labels.each_ref().map(String::as_str)));
    let metrics = Arc::clone(metrics);
    let request = request.map(|body| {
        axum::body::Body::new(body.map_frame(move |frame| {
            metrics.note_received(frame.data_ref().map_or(0, |data| data.len()));
            frame
        }))
    });
    (request, call)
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
        .get("grpc-status")
        .and_then(|code| code.to_str().ok());
    if let Some(code) = code.and_then(|code| code.parse().ok()) {
        call.set_code(code);
    }
}
