//! An HTTP client of one node.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use reqwest::{Method, redirect};
use serde::de::DeserializeOwned;

/// Sends one request at a time, and so uses a single TCP connection.
#[derive(Debug)]
pub(crate) struct Connection {
    http: reqwest::Client,
    base: String,
}

/// A complete response.
#[derive(Debug)]
pub(crate) struct Response {
    /// The method and the path, for error messages.
    request: String,
    pub(crate) status: u16,
    pub(crate) body: Bytes,
}

impl Response {
    /// The request, the status and the beginning of the body, for error messages.
    pub(crate) fn summary(&self) -> String {
        let body = String::from_utf8_lossy(&self.body);
        let body: String = body.chars().take(300).collect();
        format!("{} answered {} {body}", self.request, self.status)
    }

    /// Returns the body of a successful response.
    pub(crate) fn success(self) -> Result<Bytes> {
        ensure!((200..300).contains(&self.status), self.summary());
        Ok(self.body)
    }

    /// Parses the body of a successful response.
    pub(crate) fn json<T: DeserializeOwned>(self) -> Result<T> {
        let request = self.request.clone();
        serde_json::from_slice(&self.success()?)
            .with_context(|| format!("the response to {request} is not as expected"))
    }
}

impl Connection {
    /// Connects with the first request.
    pub(crate) fn open(peer: SocketAddr) -> Result<Self> {
        let http = rkv_tests::http_builder()
            .redirect(redirect::Policy::none())
            .build()?;
        Ok(Self {
            http,
            base: format!("http://{peer}"),
        })
    }

    pub(crate) async fn get(&mut self, path: &str) -> Result<Response> {
        self.send(Method::GET, path, b"").await
    }

    pub(crate) async fn delete(&mut self, path: &str) -> Result<Response> {
        self.send(Method::DELETE, path, b"").await
    }

    pub(crate) async fn post(&mut self, path: &str, body: &[u8]) -> Result<Response> {
        self.send(Method::POST, path, body).await
    }

    pub(crate) async fn put(&mut self, path: &str, body: &[u8]) -> Result<Response> {
        self.send(Method::PUT, path, body).await
    }

    async fn send(&mut self, method: Method, path: &str, body: &[u8]) -> Result<Response> {
        let request = format!("{method} {path}");
        let call = self.http.request(method, format!("{}{path}", self.base));
        let response = call.body(body.to_vec()).send().await?;
        Ok(Response {
            request,
            status: response.status().as_u16(),
            body: response.bytes().await?,
        })
    }
}
