//! Looks up the host names of nodes.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::vec::IntoIter;

use hyper_util::client::legacy::connect::dns::{GaiResolver, Name};
use tower::Service;

/// The system's resolver. Names under `localhost` that the system does not know resolve to loopback (RFC 6761, section
/// 6.3). The system is asked first, because in a container such a name can be the alias of another container.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Resolver;

impl Service<Name> for Resolver {
    type Response = IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<IntoIter<SocketAddr>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let lookup = GaiResolver::new().call(name.clone());
        Box::pin(async move {
            let found = lookup.await.map(Vec::from_iter);
            or_loopback(name.as_str(), found).map(Vec::into_iter)
        })
    }
}

/// The ports are 0, and the connector replaces them.
fn or_loopback(host: &str, found: io::Result<Vec<SocketAddr>>) -> io::Result<Vec<SocketAddr>> {
    let last_label = host.trim_end_matches('.').rsplit('.').next();
    match found {
        Err(_) if last_label.is_some_and(|it| it.eq_ignore_ascii_case("localhost")) => Ok(vec![
            SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            SocketAddr::from((Ipv6Addr::LOCALHOST, 0)),
        ]),
        found => found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unknown_names_under_localhost_resolve_to_loopback() {
        let unknown = |host: &str| or_loopback(host, Err(io::Error::other("not known")));
        for host in ["node-1.localhost", "a.b.LocalHost.", "localhost"] {
            let found = unknown(host).unwrap();
            assert!(!found.is_empty() && found.iter().all(|it| it.ip().is_loopback()));
        }
        for host in ["node-1", "notlocalhost", "localhost.example"] {
            assert!(unknown(host).is_err(), "{host}");
        }
        let alias = vec![SocketAddr::from(([192, 0, 2, 1], 0))];
        let found = or_loopback("node-1.localhost", Ok(alias.clone()));
        assert_eq!(found.unwrap(), alias);
    }
}
