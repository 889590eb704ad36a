//! Identifies the caller of a request, and checks the right of its route.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderName, StatusCode};
use percent_encoding::percent_decode;

use super::leader;
use crate::access::{Access, Caller, Credentials, Needs, Presented, Refused};
use crate::http::common::route::Route;
use crate::request::{Headers, Problem};

/// The subject of the end user for whom a backend acts, percent-encoded.
pub(crate) const ACT_AS: HeaderName = HeaderName::from_static("rkv-act-as");

/// Marks a request of a page of an allowed origin.
#[derive(Clone)]
pub(crate) struct Foreign {
    pub(crate) access: Arc<Access>,
    pub(crate) machine: String,
    pub(crate) origin: String,
}

impl Foreign {
    /// Fails if the origin has been removed since the request began.
    pub(crate) fn expect_allowed(&self) -> Result<(), Problem> {
        let auth = self.access.auth();
        if auth.allows_origin(&self.machine, &self.origin) {
            return Ok(());
        }
        let detail =
            "the origin of this page is no longer allowed: `rkv machine origins` sets the list";
        Err(foreign_page(detail))
    }
}

/// The machine in a path that begins with `/machines/{machine}`. It is not decoded, so an encoded name matches nothing.
pub(crate) fn machine_in(path: &str) -> &str {
    path.split('/').nth(2).unwrap_or_default()
}

/// Stores the caller in the request. Fails unless the caller has the route's right. `is_foreign` is true for a page of an
/// allowed origin.
pub(crate) async fn identify(
    access: &Access,
    request: &mut Request,
    route: Option<&Route>,
    is_foreign: bool,
) -> Result<(), Problem> {
    let peer = request.extensions().get::<SocketAddr>().copied();
    let (caller, allowed) = match caller_of(access, request, route, is_foreign).await {
        Ok(caller) => {
            let allowed = admit(access, &caller, route, request.uri().path(), is_foreign).await;
            request.extensions_mut().insert(caller.clone());
            (caller, allowed)
        }
        Err(refusal) => (Caller::Nobody, Err(refusal)),
    };
    // `etcd` refuses nearly all requests of strangers later, as the router does those without a route.
    let is_refused = allowed.is_err() || route.is_none() && access.is_stranger(&caller);
    if let Some(peer) = peer.filter(|_| is_refused) {
        let payer = caller.or_visitor(access.address_of(peer, request.headers()));
        access.limits.pace_refusal(&payer).await;
    }
    allowed
}

fn is_function(route: Option<&Route>) -> bool {
    route.is_some_and(|route| route.needs == Needs::Function)
}

async fn caller_of(
    access: &Access,
    request: &mut Request,
    route: Option<&Route>,
    is_foreign: bool,
) -> Result<Caller, Problem> {
    let vouched = leader::voucher(request);
    let (headers, extensions) = (request.headers(), request.extensions());
    let subject = headers
        .find(&ACT_AS)
        .map(|header| percent_decode(header.as_bytes()));
    let subject = subject.map(|it| it.decode_utf8().unwrap_or_default());
    match vouched {
        Some(_) if subject.is_some() => Err(Refused::Closed.into()),
        Some(caller) => Ok(caller),
        None => {
            let peer = extensions
                .get::<SocketAddr>()
                .filter(|_| is_function(route));
            let presented = Presented {
                credentials: Credentials::of(headers),
                // A browser shows its certificate for any page.
                certificate: extensions.get().filter(|_| !is_foreign),
                subject: subject.as_deref(),
                machine: is_function(route).then(|| machine_in(request.uri().path())),
                address: peer.map(|peer| access.address_of(*peer, headers)),
            };
            access.identify(presented).await
        }
    }
}

async fn admit(
    access: &Access,
    caller: &Caller,
    route: Option<&Route>,
    path: &str,
    is_foreign: bool,
) -> Result<(), Problem> {
    // etcd's methods are not in the route table. `etcd` checks their rights and formats the errors itself.
    if let Some(route) = route {
        let mut admitted = access.admit(caller, route.needs).await;
        if route.needs == Needs::Deploy {
            admitted =
                admitted.and_then(|()| caller.expect_to_deploy(&access.auth(), machine_in(path)));
        }
        admitted.map_err(|refused| Problem::refused(refused, route.needs.privilege()))?;
    }
    if is_foreign {
        expect_outsider(caller)?;
    }
    match is_function(route) {
        true => access.limits.admit(caller),
        false => Ok(()),
    }
}

/// Fails unless a page of an allowed origin may be this caller.
pub(crate) fn expect_outsider(caller: &Caller) -> Result<(), Problem> {
    if caller.outsider().is_some() {
        return Ok(());
    }
    let detail = "a page of an allowed origin calls as an end user or a visitor, not as a user of the cluster";
    Err(foreign_page(detail))
}

fn foreign_page(detail: &'static str) -> Problem {
    let (status, title) = (StatusCode::FORBIDDEN, "Sent for a foreign page");
    Problem::new(status, "foreign_page", title, detail).not_applied()
}
