//! Resolves host names, and remembers their last addresses for the times when no name server answers.
//!
//! The system's resolver can take much longer than a dial: glibc asks the second name server only after five seconds. So a
//! lookup runs on a thread of its own until it ends, and serves later dials. An outdated address is harmless, because the
//! handshake between nodes checks who answers.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The addresses that are kept of a name. A resolver may return any number, but a dial has no time for more.
const MAX_ADDRESSES: usize = 8;

/// The names that are kept. Beyond that number, the name that was used least recently is forgotten.
const MAX_NAMES: usize = 256;

/// A lookup that takes longer than this shows a problem with DNS.
const SLOW: Duration = Duration::from_secs(1);

/// The names of this process. Like the system's resolver, it serves every part of a node from before its start.
pub static NAMES: LazyLock<Names> = LazyLock::new(|| Names::new(ask_the_system));

/// The addresses of each host name, with the port 0.
pub type Known = BTreeMap<String, Vec<SocketAddr>>;

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

#[allow(clippy::disallowed_methods, reason = "runs on a thread of its own")]
fn ask_the_system(host: &str) -> io::Result<Vec<SocketAddr>> {
    Ok((host, 0).to_socket_addrs()?.collect())
}

/// Host names with their last addresses. Clones share them.
#[derive(Clone)]
pub struct Names {
    lookup: Arc<Lookup>,
    hosts: Arc<Mutex<BTreeMap<String, Host>>>,
    changes: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Host {
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The start of the running lookup, and a channel that closes at its end.
    running: Option<(Instant, watch::Sender<()>)>,
    /// The error of the last lookup.
    failure: Option<String>,
    was_slow: bool,
    used: Option<Instant>,
}

impl Names {
    fn new(lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Self {
        Self {
            lookup: Arc::new(lookup),
            hosts: Arc::default(),
            changes: watch::Sender::default(),
        }
    }

    /// The addresses of `addr`, which is `host:port`. Returns the last known addresses if the lookup fails or takes longer
    /// than `patience`. If no address is known, this call waits for the lookup. The lookup continues if the call is cancelled.
    ///
    /// # Errors
    /// If the lookup fails, and no earlier lookup has succeeded.
    pub async fn resolve(&self, addr: &str, patience: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = addr.parse() {
            return Ok(vec![address]);
        }
        let (name, port) = split(addr).ok_or_else(|| io::Error::other("it is not host:port"))?;
        let (mut running, until) = self.start(name, patience)?;
        match until {
            Some(until) => drop(timeout_at(until, running.changed()).await),
            None => drop(running.changed().await),
        }
        let hosts = self.hosts.lock();
        match hosts.get(name) {
            Some(host) if !host.addresses.is_empty() => {
                let mut addresses = host.addresses.clone();
                addresses.iter_mut().for_each(|it| it.set_port(port));
                Ok(addresses)
            }
            host => Err(io::Error::other(
                host.and_then(|host| host.failure.as_deref())
                    .unwrap_or("it has no address"),
            )),
        }
    }

    /// Starts a lookup unless one is running. Returns its channel, and until when to wait if there are known addresses.
    fn start(
        &self,
        name: &str,
        patience: Duration,
    ) -> io::Result<(watch::Receiver<()>, Option<Instant>)> {
        let (now, mut hosts) = (Instant::now(), self.hosts.lock());
        if hosts.len() >= MAX_NAMES && !hosts.contains_key(name) {
            let idle = hosts.iter().filter(|(_, host)| host.running.is_none());
            let oldest = idle
                .min_by_key(|(_, host)| host.used)
                .map(|it| it.0.clone());
            hosts.remove(&oldest.ok_or_else(|| io::Error::other("too many lookups are running"))?);
        }
        let host = hosts.entry(name.to_owned()).or_default();
        host.used = Some(now);
        if host.running.is_none() {
            let (names, name) = (self.clone(), name.to_owned());
            // Not a blocking task of the runtime, whose shutdown would wait for the name server.
            let thread = std::thread::Builder::new().name("rkv-lookup".to_owned());
            thread.spawn(move || names.finish(&name, (names.lookup)(&name)))?;
        }
        let (started, running) = host
            .running
            .get_or_insert_with(|| (now, watch::Sender::default()));
        let until = if host.was_slow {
            now
        } else {
            *started + patience
        };
        Ok((
            running.subscribe(),
            (!host.addresses.is_empty()).then_some(until),
        ))
    }

    fn finish(&self, name: &str, found: io::Result<Vec<SocketAddr>>) {
        let mut hosts = self.hosts.lock();
        let Some(host) = hosts.get_mut(name) else {
            return;
        };
        let had_trouble = host.was_slow || host.failure.is_some();
        let took = host
            .running
            .take()
            .map_or(Duration::ZERO, |it| it.0.elapsed());
        host.was_slow = took > SLOW;
        host.failure = found.as_ref().err().map(ToString::to_string);
        let (took_ms, error) = (took.as_millis() as u64, host.failure.as_deref());
        match (had_trouble, host.was_slow || error.is_some()) {
            (false, true) => {
                tracing::warn!(name, took_ms, error, "DNS is slow or fails for a host name")
            }
            (true, false) => tracing::info!(name, "DNS works again for a host name"),
            _ => {}
        }
        let mut found = found.unwrap_or_default();
        found.truncate(MAX_ADDRESSES);
        // Name servers rotate their answers.
        let is_same = found.len() == host.addresses.len()
            && found.iter().all(|address| host.addresses.contains(address));
        if !found.is_empty() && !is_same {
            host.addresses = found;
            self.changes.send_replace(());
        }
    }

    /// Whether the last lookup of the name in `addr` has failed or was slow, or the running lookup is slow.
    pub fn has_trouble(&self, addr: &str) -> bool {
        let hosts = self.hosts.lock();
        split(addr)
            .and_then(|(name, _)| hosts.get(name))
            .is_some_and(|host| {
                let is_slow = host
                    .running
                    .as_ref()
                    .is_some_and(|it| it.0.elapsed() > SLOW);
                is_slow || host.was_slow || host.failure.is_some()
            })
    }

    /// Whether the name in `addr` was looked up, and has never had an address.
    pub fn is_unresolved(&self, addr: &str) -> bool {
        let hosts = self.hosts.lock();
        let host = split(addr).and_then(|(name, _)| hosts.get(name));
        host.is_some_and(|host| host.addresses.is_empty())
    }

    /// Adds the addresses that an earlier process has found.
    pub fn remember(&self, known: Known) {
        let mut hosts = self.hosts.lock();
        for (name, addresses) in known.into_iter().take(MAX_NAMES) {
            hosts.entry(name).or_insert_with(|| Host {
                addresses,
                ..Host::default()
            });
        }
    }

    /// The last addresses of all names.
    pub fn known(&self) -> Known {
        let hosts = self.hosts.lock();
        let known = hosts.iter().filter(|(_, host)| !host.addresses.is_empty());
        known
            .map(|(name, host)| (name.clone(), host.addresses.clone()))
            .collect()
    }

    /// Notified when [`Self::known`] has changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

impl std::fmt::Debug for Names {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Names").field(&self.hosts).finish()
    }
}

fn split(addr: &str) -> Option<(&str, u16)> {
    let (name, port) = addr.rsplit_once(':')?;
    Some((name, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    const SHORT: Duration = Duration::from_millis(10);
    const LONG: Duration = Duration::from_secs(60);

    /// Each lookup waits for the next answer: the last byte of an address, or `None` for an error.
    fn names() -> (Names, Sender<Option<u8>>) {
        let (answer, answers) = channel::<Option<u8>>();
        let answers = Mutex::new(answers);
        let names = Names::new(move |_| match answers.lock().recv() {
            Ok(Some(last)) => Ok(at(last, 0)),
            _ => Err(io::Error::other("no name server")),
        });
        (names, answer)
    }

    fn at(last: u8, port: u16) -> Vec<SocketAddr> {
        vec![([10, 0, 0, last], port).into()]
    }

    #[tokio::test]
    async fn a_dns_lookup_continues_after_its_caller_times_out_and_serves_the_next_caller() {
        let (names, answer) = names();
        let mut changes = names.changes();
        for _ in 0..3 {
            let given_up = tokio::time::timeout(SHORT, names.resolve("a:7", SHORT));
            assert!(given_up.await.is_err());
        }
        answer.send(Some(1)).unwrap();
        changes.changed().await.unwrap();
        assert_eq!(names.resolve("a:8", SHORT).await.unwrap(), at(1, 8));
    }

    #[tokio::test]
    async fn a_cached_address_is_used_until_the_name_resolves_to_a_new_address() {
        let (names, answer) = names();
        names.remember([("a".to_owned(), at(1, 0))].into());
        answer.send(None).unwrap();
        assert_eq!(names.resolve("a:7", LONG).await.unwrap(), at(1, 7));
        assert!(names.has_trouble("a:7"));
        let mut changes = names.changes();
        assert_eq!(names.resolve("a:7", SHORT).await.unwrap(), at(1, 7));
        answer.send(Some(2)).unwrap();
        changes.changed().await.unwrap();
        assert_eq!(names.known()["a"], at(2, 0));
        assert_eq!(names.resolve("a:7", SHORT).await.unwrap(), at(2, 7));
    }

    #[tokio::test]
    async fn an_unknown_name_fails_with_the_reason_and_an_address_needs_no_lookup() {
        let (names, answer) = names();
        drop(answer);
        let error = names.resolve("a:7", SHORT).await.unwrap_err();
        assert_eq!(error.to_string(), "no name server");
        assert_eq!(names.resolve("10.0.0.3:7", SHORT).await.unwrap(), at(3, 7));
        assert!(names.is_unresolved("a:7") && !names.is_unresolved("10.0.0.3:7"));
        assert!(names.known().is_empty());
    }

    #[tokio::test]
    async fn the_least_recently_used_name_is_forgotten() {
        let names = Names::new(|_| Ok(at(1, 0)));
        for number in (0..MAX_NAMES).chain([0, MAX_NAMES]) {
            names.resolve(&format!("n{number}:7"), LONG).await.unwrap();
        }
        let known = names.known();
        assert_eq!(known.len(), MAX_NAMES);
        assert!(known.contains_key("n0") && !known.contains_key("n1"));
    }
}
