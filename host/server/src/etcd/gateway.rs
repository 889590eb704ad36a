//! etcd's JSON gateway: translates a request to a call of the gRPC services, and the answer back.

mod routes;
mod socket;

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{self, Extensions, HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::stream::{self, Stream, StreamExt};
use http_body_util::BodyExt;
use prost_reflect::prost::Message;
use prost_reflect::{
    DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use rkv_etcd_api::SERVICES;
use serde::Serialize;
use tokio::sync::Semaphore;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::{ETCD_SERIES, ETCD_VERSION, Etcd};
use crate::request::content::{UNBUFFERED, without_mark};
use routes::ROUTES;

/// The length of a gRPC message prefix: the compression flag and the message length.
const PREFIX_BYTES: usize = 5;

/// The gRPC method behind a gateway path.
#[derive(Clone)]
struct Call {
    etcd: Etcd,
    /// The gRPC services.
    services: Router,
    method: MethodDescriptor,
    sockets: Arc<Semaphore>,
}

/// The routes of the gateway, which calls `services`.
pub(super) fn router(etcd: &Etcd, services: Router) -> Router {
    let sockets = Arc::new(Semaphore::new(socket::MAX_SOCKETS));
    let mut router = Router::new().route("/version", get(version));
    for (path, service, method) in ROUTES {
        let service = SERVICES.get_service_by_name(service);
        let method = service.and_then(|service| service.methods().find(|own| own.name() == method));
        let call = Call {
            etcd: etcd.clone(),
            services: services.clone(),
            method: method.expect("the build has this method"),
            sockets: Arc::clone(&sockets),
        };
        let methods = post(answer).get(socket::open);
        router = router.route(&format!("/v3/{path}"), methods.with_state(call));
    }
    router
}

/// Clients use the version to choose paths and features.
async fn version() -> Json<Version> {
    Json(Version {
        etcdserver: ETCD_VERSION,
        etcdcluster: ETCD_SERIES,
    })
}

#[derive(Serialize)]
struct Version {
    etcdserver: &'static str,
    etcdcluster: &'static str,
}

async fn answer(State(call): State<Call>, request: Request) -> Response {
    let is_streaming = call.method.is_server_streaming();
    call.run(request).await.unwrap_or_else(|status| {
        let error = if is_streaming {
            json(&StreamError::of(&status))
        } else {
            json(&UnaryError::of(&status))
        };
        respond(http_status(status.code()), Body::from(error))
    })
}

impl Call {
    async fn run(self, request: Request) -> Result<Response, Status> {
        let (parts, body) = request.into_parts();
        let limit = self.etcd.shared.limits.max_json_bytes();
        let body = self
            .etcd
            .read_body(&parts.extensions, body, limit, |problem| {
                Status::invalid_argument(format!("the body was not read: {}", problem.detail()))
            });
        let body = body.await?;
        let requests = decode(&self.method, &body.bytes)?;
        let mut answer = self.start(Body::from(requests), parts.extensions).await?;
        // Read the first message before responding, so that an early failure can still set the HTTP status.
        let first = answer.next().await?;
        if !self.method.is_server_streaming() {
            let message = first.ok_or_else(|| Status::internal("there was no answer"))?;
            // The gRPC status follows the message, in the trailers.
            answer.next().await?;
            return Ok(respond(StatusCode::OK, Body::from(message)));
        }
        let lines = lines(first, answer).map(Ok::<_, Infallible>);
        let response = respond(StatusCode::OK, Body::from_stream(lines));
        Ok(([UNBUFFERED], response).into_response())
    }

    /// Calls the service. `body` contains the client's messages with gRPC framing.
    async fn start(&self, body: Body, extensions: Extensions) -> Result<Messages, Status> {
        let service = self.method.parent_service();
        let path = format!("/{}/{}", service.full_name(), self.method.name());
        let head = http::Request::post(path).header(header::CONTENT_TYPE, "application/grpc");
        let no_path = |_| Status::internal("no such path");
        let mut request = head.body(body).map_err(no_path)?;
        *request.extensions_mut() = extensions;
        let Ok(response) = self.services.clone().oneshot(request).await;
        let (head, body) = response.into_parts();
        expect_ok(&head.headers)?;
        Ok(Messages {
            body,
            received: BytesMut::new(),
            output: self.method.output(),
            _reserved: head.extensions,
        })
    }
}

/// Streams `first` and then the remaining messages of a response, one per line.
fn lines(first: Option<Vec<u8>>, rest: Messages) -> impl Stream<Item = Bytes> + Send {
    let parts = (first.map(result_line), Some(rest));
    stream::unfold(parts, async |(ready, messages)| {
        let mut messages = messages?;
        if let Some(line) = ready {
            return Some((line, (None, Some(messages))));
        }
        match messages.next().await {
            Ok(message) => Some((result_line(message?), (None, Some(messages)))),
            Err(status) => Some((line(&StreamError::of(&status)), (None, None))),
        }
    })
}

fn respond(status: StatusCode, body: Body) -> Response {
    let content_type = (header::CONTENT_TYPE, "application/json");
    (status, [content_type], body).into_response()
}

/// Converts a JSON body to framed gRPC messages: exactly one, or any number for a client-streaming method.
///
/// Field names may be the protobuf names or camel case, and numbers may be strings. Unknown fields are rejected, as in
/// etcd: ignoring one could change the meaning of a comparison.
fn decode(method: &MethodDescriptor, body: &[u8]) -> Result<Bytes, Status> {
    let invalid = |error: serde_json::Error| Status::invalid_argument(error.to_string());
    // An empty body stands for an empty message.
    let body = match without_mark(body) {
        [] => b"{}",
        body => body,
    };
    let mut json = serde_json::Deserializer::from_slice(body);
    let options = DeserializeOptions::new();
    let mut frames = BytesMut::new();
    loop {
        let message = DynamicMessage::deserialize_with_options(method.input(), &mut json, &options);
        put_frame(&mut frames, &message.map_err(invalid)?);
        match json.end() {
            Ok(()) => return Ok(frames.freeze()),
            Err(_) if method.is_client_streaming() => {}
            Err(error) => return Err(invalid(error)),
        }
    }
}

/// Converts a message to JSON. 64-bit integers become strings, and zero values are omitted.
fn encode(output: MessageDescriptor, message: Bytes) -> Result<Vec<u8>, Status> {
    let broken = |error: String| Status::internal(error);
    let message =
        DynamicMessage::decode(output, message).map_err(|error| broken(error.to_string()))?;
    let mut json = serde_json::Serializer::new(Vec::new());
    let options = SerializeOptions::new().use_proto_field_name(true);
    let written = message.serialize_with_options(&mut json, &options);
    written.map_err(|error| broken(error.to_string()))?;
    Ok(json.into_inner())
}

fn put_frame(frames: &mut BytesMut, message: &DynamicMessage) {
    frames.put_u8(0);
    frames.put_u32(message.encoded_len() as u32);
    frames.put_slice(&message.encode_to_vec());
}

/// Fails if the headers or trailers carry a gRPC error status.
fn expect_ok(headers: &HeaderMap) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => Ok(()),
    }
}

/// The messages of an answer, as JSON.
struct Messages {
    body: Body,
    received: BytesMut,
    output: MessageDescriptor,
    /// Keeps the permit that accounts for the response's memory.
    _reserved: Extensions,
}

impl Messages {
    /// The next message. `None` after the last one, if the call succeeded.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        loop {
            if let Some(message) = self.take() {
                return encode(self.output.clone(), message).map(Some);
            }
            let Some(frame) = self.body.frame().await else {
                return Ok(None);
            };
            let frame = frame.map_err(|error| Status::unavailable(error.to_string()))?;
            match frame.into_data() {
                Ok(data) => self.received.extend_from_slice(&data),
                Err(frame) => expect_ok(&frame.into_trailers().unwrap_or_default())?,
            }
        }
    }

    /// Removes the first message from the buffer, if it is complete.
    fn take(&mut self) -> Option<Bytes> {
        let mut prefix = self.received.get(1..PREFIX_BYTES)?;
        let length = prefix.get_u32() as usize;
        if self.received.len() < PREFIX_BYTES + length {
            return None;
        }
        self.received.advance(PREFIX_BYTES);
        Some(self.received.split_to(length).freeze())
    }
}

/// Clients read a stream line by line.
fn result_line(message: Vec<u8>) -> Bytes {
    [b"{\"result\":", &message[..], b"}\n"].concat().into()
}

fn line(value: &impl Serialize) -> Bytes {
    [&json(value)[..], b"\n"].concat().into()
}

fn json(value: &impl Serialize) -> Vec<u8> {
    // Serializing strings and numbers cannot fail.
    serde_json::to_vec(value).unwrap_or_default()
}

/// Clients compare the whole body, so the order of the fields matters.
#[derive(Serialize)]
struct UnaryError<'a> {
    error: &'a str,
    message: &'a str,
    code: i32,
}

impl<'a> UnaryError<'a> {
    fn of(status: &'a Status) -> Self {
        Self {
            error: status.message(),
            message: status.message(),
            code: status.code().into(),
        }
    }
}

#[derive(Serialize)]
struct StreamError<'a> {
    error: StreamErrorDetails<'a>,
}

#[derive(Serialize)]
struct StreamErrorDetails<'a> {
    grpc_code: i32,
    http_code: u16,
    message: &'a str,
    http_status: &'a str,
}

impl<'a> StreamError<'a> {
    fn of(status: &'a Status) -> Self {
        let http = http_status(status.code());
        Self {
            error: StreamErrorDetails {
                grpc_code: status.code().into(),
                http_code: http.as_u16(),
                message: status.message(),
                http_status: http.canonical_reason().unwrap_or_default(),
            },
        }
    }
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(service: &str, method: &str, body: &str) -> Result<usize, String> {
        let service = SERVICES.get_service_by_name(service).unwrap();
        let method = service.methods().find(|own| own.name() == method).unwrap();
        let mut frames =
            decode(&method, body.as_bytes()).map_err(|error| error.message().to_owned())?;
        let mut count = 0;
        while !frames.is_empty() {
            frames.advance(1);
            let length = frames.get_u32() as usize;
            frames.advance(length);
            count += 1;
        }
        Ok(count)
    }

    #[test]
    fn unknown_fields_unknown_enum_values_and_extra_messages_are_refused() {
        let txn = |compare| {
            frames(
                "etcdserverpb.KV",
                "Txn",
                &format!("{{\"compare\":[{compare}]}}"),
            )
        };
        assert_eq!(
            txn(r#"{"key":"YQ==","result":"NOT_EQUAL","version":"1"}"#),
            Ok(1)
        );
        for compare in [
            r#"{"key":"YQ==","result":"UNEQUAL","version":"1"}"#,
            r#"{"key":"YQ==","target":"REVISION"}"#,
            r#"{"key":"YQ==","versoin":"1"}"#,
        ] {
            assert!(txn(compare).is_err(), "{compare}");
        }
        assert!(frames("etcdserverpb.KV", "Range", "{} {}").is_err());
    }

    #[test]
    fn the_body_of_a_streaming_call_may_contain_several_json_messages() {
        let watch = |body: &str| frames("etcdserverpb.Watch", "Watch", body);
        let create = r#"{"create_request":{"key":"YQ=="}}"#;
        assert_eq!(watch(&format!("{create}\n{create} {create}\n")), Ok(3));
        assert_eq!(watch(&format!("\u{feff}{create}")), Ok(1));
        assert_eq!(watch(""), Ok(1));
        assert!(watch(&format!("{create} x")).is_err());
    }
}
