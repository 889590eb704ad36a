//! Authentication and authorization.
//!
//! # The path of a request
//!
//! The gate (`http::gate`) takes every request, also those of etcd's API. The first of these refusals wins:
//!
//! 1. **The listener.** The port for monitoring, and a connection that lacks required TLS or a required certificate, serve
//!    only a few paths.
//! 2. **The caller.** [`Access::identify`] turns the credentials into a [`Caller`]. Only acting for an end user without
//!    that right fails here: bad credentials give a caller that fails the next step.
//! 3. **The route's right** ([`Access::admit`]), which is declared in `http::routes`.
//! 4. **The page.** A page of an allowed origin calls only as an end user or a visitor.
//! 5. **The caller's rate** ([`limits`]), for functions. A caller that is refused too often in steps 2 to 5 waits for its answer.
//! 6. **The site.** A browser may not send the request for another site, unless the machine allows that origin.
//! 7. **The form:** the headers that describe the body, then preconditions and parameters that the route does not take.
//! 8. **The node.** A removed node refuses the routes that answer from its own view.
//!
//! A follower then forwards a route that needs the leader, and vouches for the caller. The handler finds the machine, and checks
//! the remaining rights:
//!
//! - A function needs `allow` or the right `call`, and its caller needs fuel (`functions`). Only then is the body read, within
//!   the caller's share of memory, and the call waits for its caller's turn.
//! - Keys need permissions for their ranges (`kv::rights`), and other machines need a `Grant` (`machines`).
//! - etcd's methods skip step 3, and check their rights in `etcd::rights`, because their errors have another format.
//!   A caller that is no user can send only a small body.
//!
//! A WebSocket skips steps 2 to 5 when it opens, and goes through them for its first `auth` message. A later `auth` must name
//! the same caller. Each message is charged, and a `subscribe` is a call of a function.
//!
//! [`authorize`] has the decisions, and [`freshness`] decides when this node must first catch up with the log. A command
//! records the revision of the rights that were checked, so that a change of rights cannot overtake it.

mod accounts;
mod acting;
mod authorize;
mod caller;
mod credentials;
mod discovery;
mod freshness;
pub(crate) mod fuzz;
mod identify;
mod invitations;
mod issuers;
mod jwk;
mod jwt;
mod limits;
mod logins;
mod member_list;
mod outsider;
mod passwords;
mod problems;

use std::sync::Arc;

use rkv_auth::Auth;
use rkv_raft::{Consensus, ProposeError};
use rkv_types::config::{Network, RequestLimits, is_loopback};
use sha2::{Digest, Sha256};

pub(crate) use accounts::AccessError;
pub(crate) use authorize::{Needs, Part, RIGHTS};
pub(crate) use caller::{Caller, Proof, Refused};
pub(crate) use credentials::{Credentials, remove_from};
pub(crate) use discovery::discover;
pub(crate) use freshness::{catch_up, confirmed, propose_checked};
pub(crate) use identify::Presented;
pub use invitations::invite;
pub(crate) use invitations::{Joiner, invitation};
use issuers::Issuers;
pub(crate) use jwk::{NO_KEYS, keys_of};
use limits::Limits;
pub(crate) use limits::{Entered, Held};
pub(crate) use logins::LOGIN_MS;
use logins::Logins;
use member_list::MemberList;
pub(crate) use outsider::Outsider;
use passwords::Passwords;

/// Identifies callers, and changes users, roles and tokens.
#[derive(Debug)]
pub(crate) struct Access {
    consensus: Arc<Consensus>,
    passwords: Passwords,
    logins: Arc<Logins>,
    issuers: Arc<Issuers>,
    member_list: MemberList,
    proxies: Vec<Network>,
    pub(crate) limits: Arc<Limits>,
}

impl Access {
    pub(crate) fn new(
        consensus: Arc<Consensus>,
        limits: &RequestLimits,
        is_member_list_public: bool,
    ) -> Self {
        Self {
            logins: Logins::start(&consensus),
            issuers: Issuers::start(&consensus),
            consensus,
            passwords: Passwords::new(),
            member_list: MemberList::new(is_member_list_public),
            proxies: limits.trusted_proxies.clone(),
            limits: Arc::new(Limits::new(limits)),
        }
    }

    /// Users, roles and tokens as this node knows them.
    pub(crate) fn auth(&self) -> Arc<Auth> {
        self.consensus.auth()
    }

    /// Users, roles and tokens after this node has tried to catch up.
    pub(crate) async fn current(&self) -> Arc<Auth> {
        freshness::current(&self.consensus).await
    }

    /// Whether authentication is on, or could be turned on.
    pub(crate) fn has_users(&self) -> bool {
        !self.auth().users.is_empty()
    }

    /// Whether authentication is on, and the caller is no user of the cluster.
    pub(crate) fn is_stranger(&self, caller: &Caller) -> bool {
        caller.name().is_none() && self.auth().enabled
    }

    /// Fails unless the caller has the right that a route requires.
    ///
    /// Catches up with the log before allowing a privileged request. Other requests are allowed from local state,
    /// because they are harmless or their service checks them again.
    pub(crate) async fn admit(&self, caller: &Caller, needs: Needs) -> Result<(), Refused> {
        if needs == Needs::MemberList && self.member_list.is_public {
            return Ok(());
        }
        let auth = self.auth();
        let allowed = caller.expect(&auth, needs);
        let is_in_doubt = match allowed {
            // Without users and without a leader, trying to catch up would only delay the cluster's repair.
            Ok(()) => {
                needs.is_privileged()
                    && (self.has_users() || self.consensus.node.view().leader().is_some())
            }
            Err(Refused::Denied | Refused::Revoked | Refused::Behind) => true,
            Err(Refused::Nobody) => !auth.is_permanent,
            // `identify` has already caught up.
            Err(Refused::Unknown | Refused::Token(_)) => false,
            // No right opens a route to an end user.
            Err(Refused::Closed) => false,
        };
        let allowed = if is_in_doubt {
            freshness::afresh(&self.consensus, |auth| caller.expect(&auth, needs)).await
        } else {
            allowed
        };
        if needs == Needs::MemberList && matches!(allowed, Err(Refused::Nobody | Refused::Unknown))
        {
            self.member_list.advise();
        }
        allowed
    }
}

/// A random password, and its hash for the log.
///
/// # Errors
/// If the system has no random numbers, or the hash cannot be computed.
pub async fn new_password() -> Result<(String, String), ProposeError> {
    let password = new_secret::<16>()?;
    let hash = hash_password(password.clone()).await?;
    Ok((password, hash))
}

/// The hash with which a password is stored.
///
/// # Errors
/// If the system has no random numbers.
pub async fn hash_password(password: String) -> Result<String, ProposeError> {
    Passwords::new().hash(password).await
}

/// Whether `hash` is that of `password`.
pub async fn is_password(password: String, hash: Option<String>) -> bool {
    Passwords::new().is_correct(password, hash).await
}

/// A warning if authentication is off and the node's HTTP address is not a loopback address.
pub fn open_warning(consensus: &Consensus) -> Option<String> {
    let addr = &consensus.node.local.http_addr;
    let is_open = !consensus.auth().enabled && !is_loopback(addr);
    is_open.then(|| {
        format!(
            "open: whoever reaches {addr} can read and change everything. To close it: `rkv user add root --role root`, \
             then `rkv auth on`"
        )
    })
}

/// Random bytes, in hexadecimal.
fn new_secret<const BYTES: usize>() -> Result<String, ProposeError> {
    let mut secret = [0; BYTES];
    // Fails only if the kernel has no random numbers.
    let drawn = getrandom::fill(&mut secret);
    drawn.map_err(|error| ProposeError::Stopped(error.to_string()))?;
    Ok(hex::encode(secret))
}

/// The sha256 of a token. The replicated state stores only this digest.
fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}
