//! Limits the number of open connections, in total and for each source address.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// How long to wait for an evicted connection to close before evicting another one. An evicted connection stays open if
/// its first request has just arrived.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(100);

/// Admits connections up to a limit.
///
/// A connection is *pending* until its first request or its handshake is complete. At a limit, the oldest pending
/// connection is evicted, so that idle or slow clients cannot lock others out.
#[derive(Debug)]
pub struct ConnectionLimiter {
    slots: Arc<Semaphore>,
    max_per_source: usize,
    connections: Mutex<Connections>,
}

#[derive(Debug, Default)]
struct Connections {
    per_source: HashMap<IpAddr, usize>,
    /// By age, oldest first.
    pending: BTreeMap<u64, Pending>,
    next_id: u64,
}

#[derive(Debug)]
struct Pending {
    source: IpAddr,
    evicted: CancellationToken,
}

/// An admitted connection. Dropping it makes room for another one.
#[derive(Debug)]
pub struct Slot {
    limiter: Arc<ConnectionLimiter>,
    source: IpAddr,
    id: u64,
    is_pending: AtomicBool,
    evicted: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionLimiter {
    /// Admits at most `max` connections, half of them from one address.
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self {
            slots: Arc::new(Semaphore::new(max)),
            max_per_source: max.div_ceil(2),
            connections: Mutex::default(),
        })
    }

    /// Waits for a slot. Returns `None` if the address is at its limit and has no pending connection to evict.
    pub async fn admit(self: &Arc<Self>, source: IpAddr) -> Option<Slot> {
        let source = network_of(source);
        {
            let mut connections = self.connections.lock();
            let of_source = connections.per_source.get(&source);
            if of_source.is_some_and(|count| *count >= self.max_per_source) {
                if !connections.evict_oldest(|pending| pending.source == source) {
                    return None;
                }
            } else if self.slots.available_permits() == 0 {
                connections.evict_oldest(|_| true);
            }
        }
        let permit = match Arc::clone(&self.slots).try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => self.wait_for_slot().await?,
        };
        let evicted = CancellationToken::new();
        let mut connections = self.connections.lock();
        let id = connections.next_id;
        connections.next_id += 1;
        *connections.per_source.entry(source).or_default() += 1;
        let pending = Pending {
            source,
            evicted: evicted.clone(),
        };
        connections.pending.insert(id, pending);
        Some(Slot {
            limiter: Arc::clone(self),
            source,
            id,
            is_pending: AtomicBool::new(true),
            evicted,
            _permit: permit,
        })
    }

    async fn wait_for_slot(&self) -> Option<OwnedSemaphorePermit> {
        loop {
            let slot = Arc::clone(&self.slots).acquire_owned();
            if let Ok(permit) = tokio::time::timeout(EVICTION_TIMEOUT, slot).await {
                return permit.ok();
            }
            self.connections.lock().evict_oldest(|_| true);
        }
    }
}

impl Connections {
    /// Closes the oldest pending connection that matches. Returns whether there was one.
    fn evict_oldest(&mut self, matches: impl Fn(&Pending) -> bool) -> bool {
        let mut pending = self.pending.iter();
        let Some(id) = pending.find_map(|(id, pending)| matches(pending).then_some(*id)) else {
            return false;
        };
        if let Some(pending) = self.pending.remove(&id) {
            pending.evicted.cancel();
        }
        true
    }
}

impl Slot {
    /// Marks the first request or the handshake as complete, so the connection can no longer be evicted.
    pub fn establish(&self) {
        if self.is_pending.swap(false, Ordering::Relaxed) {
            self.limiter.connections.lock().pending.remove(&self.id);
        }
    }

    /// Whether [`Self::establish`] was not called yet.
    pub fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::Relaxed)
    }

    /// Completes when the connection has to be closed to make room for another one. Never completes for a
    /// connection whose first request has arrived.
    pub async fn evicted(&self) {
        self.evicted.cancelled().await;
        if !self.is_pending() {
            std::future::pending().await
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut connections = self.limiter.connections.lock();
        connections.pending.remove(&self.id);
        if let Some(count) = connections.per_source.get_mut(&self.source) {
            *count -= 1;
            if *count == 0 {
                connections.per_source.remove(&self.source);
            }
        }
    }
}

/// Groups IPv6 addresses by their /64 network, because one host often controls all of it.
fn network_of(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn source(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    fn admit(limiter: &Arc<ConnectionLimiter>, last: u8) -> Option<Slot> {
        limiter.admit(source(last)).now_or_never().flatten()
    }

    #[test]
    fn a_flood_from_one_address_evicts_only_its_own_connections() {
        let limiter = ConnectionLimiter::new(4);
        let other = admit(&limiter, 2).unwrap();
        let flood = [(); 2].map(|()| admit(&limiter, 1).unwrap());
        let newest = admit(&limiter, 1).unwrap();
        let evicted = flood.each_ref().map(|slot| slot.evicted.is_cancelled());
        assert_eq!(evicted, [true, false]);
        assert!(!other.evicted.is_cancelled() && !newest.evicted.is_cancelled());
        drop((other, flood, newest));
        assert!(limiter.connections.lock().per_source.is_empty());
        assert_eq!(limiter.slots.available_permits(), 4);
    }

    #[tokio::test]
    async fn the_oldest_pending_connection_is_evicted_when_all_slots_are_taken() {
        let limiter = ConnectionLimiter::new(2);
        let established = admit(&limiter, 1).unwrap();
        established.establish();
        let pending = admit(&limiter, 2).unwrap();
        let (newest, ()) = tokio::join!(limiter.admit(source(3)), async {
            pending.evicted().await;
            drop(pending);
        });
        assert!(newest.is_some() && !established.evicted.is_cancelled());
    }

    #[tokio::test]
    async fn eviction_spares_a_connection_whose_first_request_has_just_arrived() {
        let limiter = ConnectionLimiter::new(2);
        let first = admit(&limiter, 1).unwrap();
        let second = admit(&limiter, 2).unwrap();
        let (newest, ()) = tokio::join!(limiter.admit(source(3)), async {
            assert!(first.evicted.is_cancelled());
            first.establish();
            assert!(first.evicted().now_or_never().is_none());
            second.evicted().await;
            drop(second);
        });
        assert!(newest.is_some());
    }

    #[test]
    fn an_address_at_its_limit_of_established_connections_is_refused() {
        let limiter = ConnectionLimiter::new(2);
        let slot = admit(&limiter, 1).unwrap();
        slot.establish();
        assert!(admit(&limiter, 1).is_none());
        assert!(admit(&limiter, 2).is_some());
    }

    #[test]
    fn addresses_in_the_same_ipv6_network_count_as_one_source() {
        let of = |text: &str| network_of(text.parse().unwrap());
        assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
        assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
    }
}
