//! Forwards requests that only the leader, or the node that they name, can handle. This node proxies the whole HTTP request.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, Version, header};
use axum::response::{IntoResponse, Response};
use hyper::body::Body as _;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rkv_net::stream::NetStream;
use rkv_raft::{AskError, ProposeError, RaftNode};
use rkv_types::NodeId;

use super::request_id::REQUEST_ID;
use crate::access::{self, Caller, Proof};
use crate::http::common::parameters::Parameters;
use crate::request::{Handler, Problem, Relayed};

/// How long to wait for a response after the leader has changed. The request itself may have caused the change.
const LAST_ANSWER: Duration = Duration::from_secs(5);

/// Hop-by-hop headers (RFC 9110, section 7.6.1), and `Expect`, which this node has already answered.
const OF_CONNECTION: [HeaderName; 6] = [
    header::CONNECTION,
    header::EXPECT,
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
];

/// The header that names the user of a forwarded request. It is removed from requests of clients.
const CALLER: HeaderName = HeaderName::from_static("rkv-caller");

/// The caller of a forwarded request, as identified by the forwarding node. `None` if a client sent the request
/// directly.
pub(crate) fn voucher(request: &mut Request) -> Option<Caller> {
    let name = request.headers_mut().remove(CALLER);
    request.extensions().get::<Relayed>()?;
    let name = name.and_then(|name| String::from_utf8(name.as_bytes().to_vec()).ok());
    Some(name.map_or(Caller::Nobody, |name| {
        Caller::User(name.into(), Proof::Vouched)
    }))
}

/// Runs the request here if this node is the leader, and otherwise forwards it to the leader.
pub(crate) async fn carry_out(
    node: &RaftNode,
    id: &str,
    request: Request,
    next: &Handler,
) -> Response {
    let (mut parts, mut body) = request.into_parts();
    if parts.extensions.get::<Relayed>().is_some() {
        // Never forward twice, which could loop.
        return next(Request::from_parts(parts, body)).await;
    }
    vouch(&mut parts, id);
    let has_body = !body.is_end_stream();
    let request = Request::from_parts(parts.clone(), std::mem::take(&mut body));
    let (leader, first) = once(node, request, next).await;
    match leader {
        // A leader that is asked to remove itself only transfers leadership and redirects. Retry on the new leader.
        Some(former) if first.status() == StatusCode::TEMPORARY_REDIRECT && !has_body => {
            let successor = node.wait_for_successor(former);
            // If no new leader appears, the next attempt reports that.
            let _ = tokio::time::timeout(LAST_ANSWER, successor).await;
            once(node, Request::from_parts(parts, body), next).await.1
        }
        _ => first,
    }
}

/// Runs the request on the member that its parameter `node` names, or else here.
pub(crate) async fn carry_out_on_named_node(
    node: &RaftNode,
    id: &str,
    request: Request,
    next: &Handler,
) -> Response {
    let named = match Parameters::new(request.uri().query()).unsigned("node") {
        Ok(named) => named.filter(|named| {
            *named != node.local.id && request.extensions().get::<Relayed>().is_none()
        }),
        Err(problem) => return problem.into_response(),
    };
    let Some(named) = named else {
        return next(request).await;
    };
    let (mut parts, body) = request.into_parts();
    vouch(&mut parts, id);
    let answer = async {
        let answer = exchange(
            node,
            node.connect_to(named).await?,
            Request::from_parts(parts, body),
        )
        .await;
        answer.map_err(|error| AskError::NoAnswer(named, error.to_string()))
    };
    answer
        .await
        .unwrap_or_else(|error| Problem::from(error).into_response())
}

/// Replaces the credentials by the name of the caller, for whom this node vouches.
fn vouch(parts: &mut Parts, id: &str) {
    if let Ok(id) = HeaderValue::try_from(id) {
        parts.headers.insert(REQUEST_ID, id);
    }
    access::remove_from(&mut parts.headers);
    parts.headers.remove(CALLER);
    if let Some(Caller::User(name, _)) = parts.extensions.get()
        && let Ok(name) = HeaderValue::from_bytes(name.as_bytes())
    {
        parts.headers.insert(CALLER, name);
    }
}

async fn exchange(
    node: &RaftNode,
    stream: NetStream,
    mut request: Request,
) -> hyper::Result<Response> {
    prepare(&mut request);
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    node.tasks.spawn("relayed-request", async {
        // A connection error is reported through the request.
        let _ = connection.await;
    });
    let mut answer = sender.send_request(request).await?;
    remove_from(answer.headers_mut());
    Ok(answer.map(Body::new))
}

/// Makes one attempt. Also returns the id of the leader that responded, if any.
async fn once(node: &RaftNode, request: Request, next: &Handler) -> (Option<NodeId>, Response) {
    if let Some((leader, stream)) = node.connect_to_leader().await {
        return (Some(leader), pass_on(node, leader, stream, request).await);
    }
    let leads = node.expect_leader().is_ok();
    let answer = next(request).await;
    (leads.then_some(node.local.id), answer)
}

async fn pass_on(node: &RaftNode, leader: NodeId, stream: NetStream, request: Request) -> Response {
    let answer = exchange(node, stream, request);
    let replaced = async {
        node.wait_for_leader(|present| present != Some(leader))
            .await;
        tokio::time::sleep(LAST_ANSWER).await;
    };
    let reason = tokio::select! {
        answer = answer => match answer {
            Ok(answer) => return answer,
            Err(error) => error.to_string(),
        },
        () = replaced => "it leads no longer, and has not answered".to_owned(),
    };
    let reason = format!("the request was sent to node {leader}, the leader: {reason}");
    Problem::from(ProposeError::Unknown(reason)).into_response()
}

/// Converts a request of any HTTP version to HTTP/1.1.
fn prepare(request: &mut Request) {
    let uri = std::mem::take(request.uri_mut());
    let host = uri
        .authority()
        .map(|host| HeaderValue::from_str(host.as_str()));
    if let Some(Ok(host)) = host {
        request.headers_mut().entry(header::HOST).or_insert(host);
    }
    *request.uri_mut() = uri
        .path_and_query()
        .cloned()
        .map_or(Uri::default(), Uri::from);
    *request.version_mut() = Version::HTTP_11;
    remove_from(request.headers_mut());
}

fn remove_from(headers: &mut HeaderMap) {
    for name in OF_CONNECTION {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_http_2_request_is_converted_to_http_1_for_forwarding() {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = "http://node-1:7/leader?id=2".parse().unwrap();
        *request.version_mut() = Version::HTTP_2;
        let te = HeaderValue::from_static("trailers");
        request.headers_mut().insert(header::TE, te);
        prepare(&mut request);
        assert_eq!(request.uri(), "/leader?id=2");
        assert_eq!(request.headers()[header::HOST], "node-1:7");
        assert_eq!(
            (request.headers().len(), request.version()),
            (1, Version::HTTP_11)
        );
    }
}
