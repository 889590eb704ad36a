//! The WebSocket that carries live queries.

use futures::{SinkExt, StreamExt};
use reqwest::Method;
use rkv_tests::Cluster;
use rkv_tests::wait::{TIMEOUT, eventually};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

use crate::end_users::{PAGE, call, start_with};
use crate::issuer::{Issuer, now_seconds};
use crate::users::log_in;

struct Socket(WebSocketStream<MaybeTlsStream<TcpStream>>);

impl Socket {
    /// Fails with the status of a refused upgrade.
    async fn connect(cluster: &Cluster, machine: &str, origin: &str) -> Result<Self, u16> {
        let node = cluster.http_addr(1);
        let url = format!("ws://{node}/machines/{machine}/live");
        let mut request = url.into_client_request().expect("a URL");
        if !origin.is_empty() {
            let origin = origin.parse().expect("a header");
            request.headers_mut().insert("origin", origin);
        }
        match connect_async(request).await {
            Ok((socket, _)) => Ok(Self(socket)),
            Err(Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    async fn of_page(cluster: &Cluster) -> Self {
        Self::connect(cluster, "notes", PAGE)
            .await
            .expect("upgraded")
    }

    /// Waits until a socket with a token that expires soon has the first result of `me`.
    async fn expiring(cluster: &Cluster, issuer: &Issuer, fresh: Option<&str>) -> Self {
        eventually("a socket that began in time", async || {
            let mut socket = Self::of_page(cluster).await;
            let bearer = issuer.bearer(1, json!({ "exp": now_seconds() + 2 }));
            let mut last = socket.auth(&bearer).await;
            if last["type"] == "ready" {
                last = socket.subscribe(1, "me").await;
            }
            if let Some(fresh) = fresh.filter(|_| last["type"] == "result") {
                last = socket.auth(fresh).await;
            }
            if last["type"] == "error" {
                Err(last.to_string())
            } else {
                Ok(socket)
            }
        })
        .await
    }

    /// The next message that is no ping. Null if the socket is closed.
    async fn next(&mut self) -> Value {
        let next = async {
            while let Some(Ok(Message::Text(text))) = self.0.next().await {
                let message: Value = serde_json::from_str(&text).expect("JSON");
                if message["type"] != "ping" {
                    return message;
                }
            }
            Value::Null
        };
        tokio::time::timeout(TIMEOUT, next)
            .await
            .expect("a message")
    }

    async fn send(&mut self, message: Value) {
        self.0
            .send(Message::text(message.to_string()))
            .await
            .expect("sent");
    }

    /// Without `Bearer`, the caller is a visitor.
    async fn auth(&mut self, bearer: &str) -> Value {
        let token = bearer.strip_prefix("Bearer ");
        self.send(json!({ "type": "auth", "token": token })).await;
        self.next().await
    }

    async fn subscribe(&mut self, id: u64, query: &str) -> Value {
        self.send(json!({ "type": "subscribe", "id": id, "query": query, "args": {} }))
            .await;
        self.next().await
    }

    async fn expect_end(&mut self, last: Value, status: u16) {
        assert!(last["id"].is_null() && last["status"] == status, "{last}");
        assert_eq!(self.next().await, Value::Null);
    }
}

#[tokio::test]
async fn a_socket_delivers_results_and_errors_only_for_allowed_queries() {
    let (cluster, issuer) = start_with(1, &[]).await;
    let (node, ann) = (cluster.client(1), issuer.bearer(1, json!({})));
    let mut socket = Socket::of_page(&cluster).await;
    assert!(socket.auth(&ann).await["expires_in_ms"].is_u64());
    assert_eq!(
        socket.subscribe(1, "me").await["value"],
        "app:ann ann@a.example"
    );
    socket.subscribe(2, "mine").await;
    socket.send(json!({ "type": "unsubscribe", "id": 2 })).await;
    let refused = socket.subscribe(3, "mine").await;
    assert_eq!(refused["ends"], false);
    assert_eq!(refused["problem"]["failure"]["message"], "none");
    call(&node, &[("authorization", &ann[..])], "notes/commands/post")
        .await
        .expect(200);
    let changed = socket.next().await;
    assert!(changed["id"] == 3 && changed["value"] == "a", "{changed}");
    let closed = socket.subscribe(4, "closed").await;
    assert!(
        closed["id"] == 4 && closed["status"] == 403 && closed["ends"] == true,
        "{closed}"
    );

    for (machine, query) in [("notes", "mine"), ("none", "me"), ("main", "me")] {
        let mut visitor = Socket::connect(&cluster, machine, "")
            .await
            .expect("upgraded");
        assert_eq!(visitor.auth("").await["type"], "ready");
        assert_eq!(visitor.subscribe(1, query).await["status"], 401);
    }
}

#[tokio::test]
async fn a_socket_requires_an_allowed_origin_and_valid_end_user_authentication() {
    let (cluster, _issuer) = start_with(1, &[]).await;
    let node = cluster.client(1);
    for (machine, origin) in [("notes", "https://other.example"), ("other", PAGE)] {
        assert_eq!(
            Socket::connect(&cluster, machine, origin).await.err(),
            Some(403)
        );
    }
    let root = log_in(&node, "root").await;
    for (bearer, status) in [("Bearer a.b.c", 401), (&root.header[..], 403)] {
        let mut socket = Socket::of_page(&cluster).await;
        let last = socket.auth(bearer).await;
        socket.expect_end(last, status).await;
    }
    let mut hasty = Socket::of_page(&cluster).await;
    let last = hasty.subscribe(1, "me").await;
    hasty.expect_end(last, 400).await;

    let mut backend = Socket::connect(&cluster, "notes", "")
        .await
        .expect("upgraded");
    let token = root.header.strip_prefix("Bearer ");
    backend
        .send(json!({ "type": "auth", "token": token, "as": "42" }))
        .await;
    assert_eq!(backend.next().await["type"], "ready");
    assert_eq!(backend.subscribe(1, "me").await["value"], "user:42 -");
}

#[tokio::test]
async fn a_socket_closes_when_its_token_expires_unless_the_same_user_renews_the_token() {
    let (cluster, issuer) = start_with(1, &[]).await;
    let ann = issuer.bearer(1, json!({}));
    let mut renewed = Socket::expiring(&cluster, &issuer, Some(&ann)).await;
    let mut expiring = Socket::expiring(&cluster, &issuer, None).await;
    let last = expiring.next().await;
    expiring.expect_end(last, 401).await;

    let moved = issuer.bearer(1, json!({ "email": "ann@b.example" }));
    assert_eq!(renewed.auth(&moved).await["type"], "ready");
    assert_eq!(renewed.next().await["problem"]["code"], "claims_changed");
    assert_eq!(
        renewed.subscribe(1, "me").await["value"],
        "app:ann ann@b.example"
    );
    let last = renewed
        .auth(&issuer.bearer(1, json!({ "sub": "bob" })))
        .await;
    renewed.expect_end(last, 403).await;
}

#[tokio::test]
async fn a_socket_closes_when_the_issuer_of_its_token_is_removed() {
    let (cluster, issuer) = start_with(1, &[]).await;
    let (node, mut socket) = (cluster.client(1), Socket::of_page(&cluster).await);
    socket.auth(&issuer.bearer(1, json!({}))).await;
    assert_eq!(socket.subscribe(1, "me").await["type"], "result");
    let root = log_in(&node, "root").await;
    root.send(Method::DELETE, "/issuers/app", "")
        .await
        .expect(200);
    let last = socket.next().await;
    socket.expect_end(last, 401).await;
}

#[tokio::test]
async fn a_socket_closes_when_its_origin_is_no_longer_allowed() {
    let (cluster, _issuer) = start_with(1, &[]).await;
    let (node, mut socket) = (cluster.client(1), Socket::of_page(&cluster).await);
    socket.auth("").await;
    assert_eq!(socket.subscribe(1, "me").await["type"], "result");
    let root = log_in(&node, "root").await;
    root.send(Method::PUT, "/machines/notes/origins", "[]")
        .await
        .expect(200);
    let last = socket.next().await;
    socket.expect_end(last, 403).await;
}
