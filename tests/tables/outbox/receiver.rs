//! A receiver of a relay's requests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Value,
    pub(super) is_accepted: bool,
}

/// Returns the status with any further headers, and the body. `None` leaves the request unanswered.
type Respond = dyn Fn(&Request) -> Option<(&'static str, String)> + Send + Sync;

pub(super) struct Receiver {
    pub(super) url: String,
    pub(super) requests: Arc<Mutex<Vec<Request>>>,
    _server: JoinSet<()>,
}

impl Receiver {
    pub(super) async fn start(
        respond: impl Fn(&Request) -> Option<(&'static str, String)> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
        let (requests, respond, mut server) = (Arc::default(), Arc::new(respond), JoinSet::new());
        let all = Arc::clone(&requests);
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(
                    BufReader::new(stream),
                    Arc::clone(&all),
                    respond.clone(),
                ));
            }
        });
        Self {
            url,
            requests,
            _server: server,
        }
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().expect("no panic").clone()
    }
}

async fn serve(
    mut stream: BufReader<TcpStream>,
    all: Arc<Mutex<Vec<Request>>>,
    respond: Arc<Respond>,
) -> Option<()> {
    loop {
        let (mut headers, mut line) = (BTreeMap::new(), String::new());
        while stream.read_line(&mut line).await.ok()? > 2 {
            headers.extend(
                line.trim_end()
                    .split_once(": ")
                    .map(|(name, value)| (name.to_lowercase(), value.to_owned())),
            );
            line.clear();
        }
        let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
        stream.read_exact(&mut body).await.ok()?;
        let mut request = Request {
            headers,
            body: serde_json::from_slice(&body).ok()?,
            is_accepted: false,
        };
        let response = respond(&request);
        request.is_accepted = response
            .as_ref()
            .is_some_and(|answer| answer.0.starts_with('2'));
        all.lock().ok()?.push(request);
        if let Some((head, body)) = response {
            let text = format!(
                "HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(text.as_bytes()).await.ok()?;
        }
    }
}
