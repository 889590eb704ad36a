//! Looks up the host names of nodes.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use hyper_util::client::legacy::connect::dns::{GaiResolver, Name};
use tower::Service;

/// The age after which an abandoned lookup is not continued, because its answer may be out of date.
const MAX_AGE: Duration = Duration::from_secs(60);

type Lookup = Pin<Box<dyn Future<Output = io::Result<IntoIter<SocketAddr>>> + Send>>;

/// The system's resolver. Names under `localhost` that the system does not know resolve to loopback (RFC 6761, section
/// 6.3). The system is asked first, because in a container such a name can be the alias of another container.
///
/// With a dead name server, a lookup takes longer than one attempt of a request. So the next attempt continues the lookup
/// that an attempt has abandoned.
#[derive(Clone, Default)]
pub(crate) struct Resolver {
    /// By name, with the start of each lookup.
    abandoned: Arc<Mutex<HashMap<String, (Instant, Lookup)>>>,
}

impl Resolver {
    fn abandoned(&self) -> MutexGuard<'_, HashMap<String, (Instant, Lookup)>> {
        self.abandoned
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn resume_or(&self, host: &str, start: impl FnOnce() -> Lookup) -> Attempt {
        let mut abandoned = self.abandoned();
        abandoned.retain(|_, (since, _)| since.elapsed() < MAX_AGE);
        let lookup = abandoned.remove(host);
        Attempt {
            resolver: self.clone(),
            host: host.to_owned(),
            lookup: lookup.or_else(|| Some((Instant::now(), start()))),
        }
    }
}

impl Service<Name> for Resolver {
    type Response = IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Attempt;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Attempt {
        self.resume_or(name.clone().as_str(), || {
            Box::pin(async move {
                let lookup = GaiResolver::new().call(name.clone());
                let found = lookup.await.map(Vec::from_iter);
                or_loopback(name.as_str(), found).map(Vec::into_iter)
            })
        })
    }
}

/// Waits for a lookup, and returns an unfinished lookup to the resolver when dropped.
pub(crate) struct Attempt {
    resolver: Resolver,
    host: String,
    lookup: Option<(Instant, Lookup)>,
}

impl Future for Attempt {
    type Output = io::Result<IntoIter<SocketAddr>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (_, lookup) = self.lookup.as_mut().expect("polled after its end");
        let found = std::task::ready!(lookup.as_mut().poll(context));
        self.lookup = None;
        Poll::Ready(found)
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if let Some(lookup) = self.lookup.take() {
            let host = std::mem::take(&mut self.host);
            self.resolver.abandoned().entry(host).or_insert(lookup);
        }
    }
}

/// The ports are 0, and the connector replaces them.
fn or_loopback(host: &str, found: io::Result<Vec<SocketAddr>>) -> io::Result<Vec<SocketAddr>> {
    let last_label = host.trim_end_matches('.').rsplit('.').next();
    match found {
        Err(_)
            if last_label
                .is_some_and(|last_label| last_label.eq_ignore_ascii_case("localhost")) =>
        {
            Ok(vec![
                SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
                SocketAddr::from((Ipv6Addr::LOCALHOST, 0)),
            ])
        }
        found => found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_dns_lookup_is_resumed_by_the_next_attempt_after_a_timeout() {
        let resolver = Resolver::default();
        let slow = || -> Lookup {
            Box::pin(async {
                tokio::time::sleep(Duration::from_secs(5)).await;
                Ok(Vec::new().into_iter())
            })
        };
        // A finished lookup is not reused.
        for is_finished in [false, true, false, true] {
            let attempt = resolver.resume_or("node", slow);
            let found = tokio::time::timeout(Duration::from_secs(3), attempt).await;
            assert_eq!(found.is_ok(), is_finished);
        }
    }

    #[test]
    fn only_unknown_names_under_localhost_resolve_to_loopback() {
        let unknown = |host: &str| or_loopback(host, Err(io::Error::other("not known")));
        for host in ["node-1.localhost", "a.b.LocalHost.", "localhost"] {
            let found = unknown(host).unwrap();
            assert!(!found.is_empty() && found.iter().all(|address| address.ip().is_loopback()));
        }
        for host in ["node-1", "notlocalhost", "localhost.example"] {
            assert!(unknown(host).is_err(), "{host}");
        }
        let alias = vec![SocketAddr::from(([192, 0, 2, 1], 0))];
        let found = or_loopback("node-1.localhost", Ok(alias.clone()));
        assert_eq!(found.unwrap(), alias);
    }
}
