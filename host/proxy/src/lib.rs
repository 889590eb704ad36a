//! Connects to another service, such as the receiver of a relay or a login provider, directly or through the proxy that the environment names.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};

use futures::TryFutureExt;
use futures::future::BoxFuture;
use http::{HeaderValue, Uri};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tower::{BoxError, Service};

/// What the environment says about a URL.
#[derive(Debug)]
pub enum Choice {
    /// No proxy applies.
    Direct,
    /// The proxy of this variable is not used, because only the URL is on this host.
    Local(&'static str),
    /// This proxy applies.
    Through(Proxy),
}

/// The variable with this name has no URL of an HTTP proxy.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} is not http://[USER:PASSWORD@]HOST:PORT or the same with https://: correct it, or add the host of the request to NO_PROXY"
)]
pub struct Malformed(&'static str);

/// An HTTP proxy.
#[derive(Debug, Clone)]
pub struct Proxy {
    variable: &'static str,
    intercept: Intercept,
}

impl Proxy {
    /// The proxy for `url`. `environment` returns the value of a variable.
    ///
    /// # Errors
    /// If the variable that applies is malformed.
    pub fn choose(
        url: &Uri,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Choice, Malformed> {
        let first = |names: &[&'static str]| {
            names.iter().find_map(|&name| {
                let value = environment(name)?.trim().to_owned();
                (!value.is_empty()).then_some((name, value))
            })
        };
        let names = match url.scheme_str() {
            Some("https") => ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"],
            _ => ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"],
        };
        let Some((variable, value)) = first(&names) else {
            return Ok(Choice::Direct);
        };
        let exceptions = first(&["no_proxy", "NO_PROXY"]).unwrap_or_default().1;
        // A matcher ignores a malformed proxy, so the exceptions are tried with a valid one. Its `*` does not match addresses.
        let probe = Matcher::builder().all("proxy").no(&exceptions).build();
        if probe.intercept(url).is_none() || exceptions.split(',').any(|it| it.trim() == "*") {
            return Ok(Choice::Direct);
        }
        let intercept = Matcher::builder().all(value).build().intercept(url);
        let intercept = intercept
            .filter(|intercept| matches!(intercept.uri().scheme_str(), Some("http" | "https")));
        if is_local(url)
            && !intercept
                .as_ref()
                .is_some_and(|intercept| is_local(intercept.uri()))
        {
            return Ok(Choice::Local(variable));
        }
        Ok(Choice::Through(Self {
            variable,
            intercept: intercept.ok_or(Malformed(variable))?,
        }))
    }

    /// Has no user or password.
    pub fn url(&self) -> &Uri {
        self.intercept.uri()
    }

    /// The value of `Proxy-Authorization`.
    pub fn credentials(&self) -> Option<&HeaderValue> {
        self.intercept.basic_auth()
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the proxy {} of {}", self.url(), self.variable)
    }
}

fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

/// The result of [`Route::connector`].
pub type Connector = HttpsConnector<Route>;

/// Opens the stream on which a client speaks HTTP or TLS to the service.
#[derive(Debug, Clone)]
pub struct Route {
    tcp: HttpConnector,
    tls: Arc<ClientConfig>,
    proxy: Option<Proxy>,
}

impl Route {
    /// A connector for hyper's client. `tls` is for the service, and for a proxy with https.
    pub fn connector(proxy: Option<Proxy>, tls: ClientConfig) -> Connector {
        let (mut tcp, tls) = (HttpConnector::new(), Arc::new(tls));
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        let route = Self {
            tcp,
            tls: Arc::clone(&tls),
            proxy,
        };
        HttpsConnector::from((route, tls))
    }
}

impl Service<Uri> for Route {
    type Response = TokioIo<Stream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<TokioIo<Stream>, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(context).map_err(BoxError::from)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let Some(proxy) = &self.proxy else {
            let direct = self
                .tcp
                .call(url)
                .map_ok(|stream| Stream::wrap(MaybeHttpsStream::Http(stream), false));
            return Box::pin(direct.map_err(BoxError::from));
        };
        let mut to_proxy: HttpsConnector<HttpConnector> =
            HttpsConnector::from((self.tcp.clone(), Arc::clone(&self.tls)));
        // Proxies commonly allow tunnels only to the port of HTTPS.
        if url.scheme_str() == Some("http") {
            return Box::pin(
                to_proxy
                    .call(proxy.url().clone())
                    .map_ok(|stream| Stream::wrap(stream, true)),
            );
        }
        let mut tunnel = Tunnel::new(proxy.url().clone(), to_proxy);
        if let Some(credentials) = proxy.credentials() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let tunnelled = tunnel.call(url).map_ok(|it| Stream::wrap(it, false));
        Box::pin(tunnelled.map_err(BoxError::from))
    }
}

type Transport = MaybeHttpsStream<TokioIo<TcpStream>>;

/// Tells hyper whether a proxy reads the requests, which then need the whole URL.
#[derive(Debug)]
pub struct Stream {
    io: TokioIo<Transport>,
    is_forwarded: bool,
}

impl Stream {
    fn wrap(transport: Transport, is_forwarded: bool) -> TokioIo<Self> {
        let io = TokioIo::new(transport);
        TokioIo::new(Self { io, is_forwarded })
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_chooses_the_proxy() {
        for (url, variables, expected) in [
            (
                "https://a.test",
                "HTTPS_PROXY=http://ann:secret@p:1",
                "http://p:1/",
            ),
            (
                "https://a.test",
                "https_proxy= HTTPS_PROXY=p:1",
                "http://p:1/",
            ),
            ("https://a.test", "HTTP_PROXY=p:1", "direct"),
            (
                "http://a.test",
                "http_proxy=p:1 ALL_PROXY=q:1",
                "http://p:1/",
            ),
            ("http://a.test", "ALL_PROXY=https://q:1", "https://q:1/"),
            (
                "http://b.a.test",
                "HTTP_PROXY=p:1 NO_PROXY=x,.a.test",
                "direct",
            ),
            (
                "http://10.1.2.3",
                "HTTP_PROXY=p:1 no_proxy=10.0.0.0/8",
                "direct",
            ),
            ("http://10.1.2.3", "HTTP_PROXY=ftp://p NO_PROXY=*", "direct"),
            ("http://[::1]:2", "HTTP_PROXY=p:1", "direct"),
            (
                "http://localhost:2",
                "HTTP_PROXY=127.0.0.1:1",
                "http://127.0.0.1:1/",
            ),
            ("http://a.test", "HTTP_PROXY=socks5://p:1", "refused"),
            ("http://a.test", "HTTP_PROXY=ftp://p", "refused"),
        ] {
            let environment = |name: &str| {
                let mut all = variables.split(' ').filter_map(|it| it.split_once('='));
                all.find(|it| it.0 == name).map(|it| it.1.to_owned())
            };
            let chosen = match Proxy::choose(&url.parse().unwrap(), environment) {
                Ok(Choice::Through(proxy)) => proxy.url().to_string(),
                Ok(Choice::Direct | Choice::Local(_)) => "direct".to_owned(),
                Err(_) => "refused".to_owned(),
            };
            assert_eq!(chosen, expected, "{url} {variables}");
        }
    }
}
