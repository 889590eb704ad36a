//! Passes each request of a client to the [`Sampler`], also if the client gives up.

use std::net::SocketAddr;
use std::time::Instant;

use axum::extract::Request;
use axum::http::Uri;

use crate::access::{Access, Caller};
use crate::activity::{Ended, Notes, Sampler, is_traffic};
use crate::request::Relayed;

/// The status of a request whose client has left before the response, as in nginx.
const CLIENT_CLOSED: u16 = 499;

/// The beginnings of the paths of etcd's locks and elections.
const WAITING: [&str; 4] = ["/v3lockpb", "/v3electionpb", "/v3/lock", "/v3/election"];

/// Counts its request when it is dropped.
pub(super) struct Sampled<'a> {
    pub(super) sampler: &'a Sampler,
    /// The documented path of the route.
    pub(super) route: &'a str,
    pub(super) method: &'static str,
    pub(super) uri: &'a Uri,
    pub(super) started: Instant,
    /// `None` if the request does not count here.
    pub(super) sender: Option<(Option<Caller>, SocketAddr)>,
    pub(super) notes: Notes,
    pub(super) status: Option<u16>,
}

/// The caller and its address. `None` for monitoring, and for a request that the node which has relayed it counts.
pub(super) fn sender_of(
    request: &Request,
    route: &str,
    access: Option<&Access>,
) -> Option<(Option<Caller>, SocketAddr)> {
    let extensions = request.extensions();
    let peer = *extensions
        .get::<SocketAddr>()
        .filter(|_| is_traffic(route) && extensions.get::<Relayed>().is_none())?;
    let client = access.map_or(peer.ip(), |access| {
        access.address_of(peer, request.headers())
    });
    let address = if client == peer.ip() {
        peer
    } else {
        SocketAddr::new(client, 0)
    };
    Some((extensions.get().cloned(), address))
}

impl Drop for Sampled<'_> {
    fn drop(&mut self) {
        let Some((caller, address)) = &self.sender else {
            return;
        };
        let has_key = self.route.ends_with("{key}");
        let path = if has_key { self.route } else { self.uri.path() };
        let may_wait = if has_key {
            self.uri
                .query()
                .is_some_and(|query| query.contains("after="))
        } else {
            path == "/log" || WAITING.iter().any(|start| path.starts_with(start))
        };
        let request = Ended {
            user: caller
                .as_ref()
                .and_then(|caller| caller.name().or_else(|| caller.outsider()?.name())),
            address: *address,
            method: self.method,
            path,
            status: self.status.unwrap_or(CLIENT_CLOSED),
            started: self.started,
            may_wait,
            notes: &self.notes,
        };
        self.sampler.add(&request, Instant::now());
    }
}
