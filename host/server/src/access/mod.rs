//! Authentication and authorization.
//!
//! [`Access`] identifies the [`Caller`] once for each request. [`authorize`] decides whether the caller has a right, and
//! [`freshness`] decides when this node must first catch up with the log. The required rights are declared in
//! `http/routes.rs` and `etcd/rights.rs`; `kv/rights.rs` derives the key ranges that a request needs.

mod accounts;
mod acting;
mod authorize;
mod caller;
mod credentials;
mod discovery;
mod freshness;
pub(crate) mod fuzz;
mod invitations;
mod issuers;
mod jwt;
mod limits;
mod logins;
mod member_list;
mod outsider;
mod passwords;
mod problems;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::HeaderMap;
use rkv_auth::Auth;
use rkv_net::tls::Shown;
use rkv_raft::{Consensus, ProposeError};
use rkv_types::clock;
use rkv_types::config::{Network, RequestLimits, is_loopback};
use sha2::{Digest, Sha256};

use crate::audit;
use crate::request::client_address;
pub(crate) use accounts::AccessError;
pub(crate) use authorize::{Needs, Part};
pub(crate) use caller::{Caller, Proof, Refused};
use credentials::Credentials;
pub(crate) use credentials::remove_from;
pub(crate) use discovery::discover;
pub(crate) use freshness::{confirmed, propose_checked};
pub use invitations::invite;
pub(crate) use invitations::{Joiner, invitation};
use issuers::Issuers;
pub(crate) use jwt::keys_of;
pub(crate) use limits::Held;
use limits::Limits;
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
    pub(crate) limits: Limits,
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
            limits: Limits::new(limits.max_caller_rate, limits.request_timeout),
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
        let allowed = match is_in_doubt {
            true => freshness::afresh(&self.consensus, |auth| caller.expect(&auth, needs)).await,
            false => allowed,
        };
        if needs == Needs::MemberList && matches!(allowed, Err(Refused::Nobody | Refused::Unknown))
        {
            self.member_list.advise();
        }
        allowed
    }

    /// Identifies the caller from the headers or the client certificate. Returns `Nobody` while authentication is off.
    /// `machine` is the one whose function is called, or empty.
    pub(crate) async fn identify(
        &self,
        headers: &HeaderMap,
        certified: Option<&Shown>,
        machine: &str,
    ) -> Caller {
        let credentials = Credentials::of(headers);
        let mut auth = self.auth();
        if !auth.enabled && credentials.is_some() {
            // Authentication may have been turned on by an entry that this node has not applied yet.
            auth = self.current().await;
        }
        if !auth.enabled {
            return Caller::Nobody;
        }
        let by = match &credentials {
            None => certified.map_or("", |_| "certificate"),
            Some(Credentials::Token(_)) => "token",
            Some(Credentials::Password { .. }) => "password",
        };
        let caller = self
            .identify_by(&auth, credentials, certified, machine)
            .await;
        audit::note(|notes| match caller.outsider() {
            Some(end_user) => notes.caller(end_user.name(), "jwt"),
            None => notes.caller(caller.name(), by),
        });
        caller
    }

    /// The visitor who has sent a request.
    pub(crate) fn visitor(&self, peer: SocketAddr, headers: &HeaderMap) -> Caller {
        Caller::visitor(client_address(peer.ip(), headers, &self.proxies))
    }

    /// Like [`Self::identify`], for a token that is not in a header.
    pub(crate) async fn of_bearer(&self, token: Option<&str>, machine: &str) -> Caller {
        let Some(token) = token else {
            return Caller::Nobody;
        };
        let is_enabled = self.auth().enabled || self.current().await.enabled;
        match is_enabled {
            true => self.authenticate(token, machine).await,
            false => Caller::Nobody,
        }
    }

    /// Identifies the holder of a JWT or of a token of rkv, while authentication is on. This checks no right, and a bad
    /// token gives a caller that fails every check. `machine` chooses among the issuers that match a JWT.
    async fn authenticate(&self, token: &str, machine: &str) -> Caller {
        if token.len() > jwt::MAX_TOKEN_BYTES {
            return Caller::BadToken("it is larger than 16 KiB");
        }
        if jwt::is_jwt(token) {
            return match self.issuers.identify(token, machine).await {
                Ok(end_user) => Caller::Outsider(end_user),
                Err(reason) => Caller::BadToken(reason),
            };
        }
        let digest = digest(token);
        let now_ms = clock::now_ms();
        let find = |auth: Arc<Auth>| {
            let caller = Caller::of_token(&auth, &digest, now_ms).ok_or(Refused::Unknown)?;
            self.logins.note_use(&auth, &digest, now_ms);
            Ok(caller)
        };
        confirmed(&self.consensus, find)
            .await
            .unwrap_or(Caller::Unknown)
    }

    async fn identify_by(
        &self,
        auth: &Auth,
        credentials: Option<Credentials>,
        certified: Option<&Shown>,
        machine: &str,
    ) -> Caller {
        match credentials {
            None => certified.map_or(Caller::Nobody, Caller::of_certificate),
            Some(Credentials::Token(token)) => self.authenticate(&token, machine).await,
            Some(Credentials::Password { user, password }) => {
                let mut proof = self.check_password(auth, &user, &password).await;
                if proof.is_none() {
                    // The password may have just been changed through another node.
                    let current = self.current().await;
                    if current.password_of(&user) != auth.password_of(&user) {
                        proof = self.check_password(&current, &user, &password).await;
                    }
                }
                proof.map_or(Caller::Unknown, |proof| Caller::User(user.into(), proof))
            }
        }
    }

    async fn check_password(&self, auth: &Auth, user: &str, password: &str) -> Option<Proof> {
        let hash = auth.password_of(user);
        let checked = self
            .passwords
            .is_correct(password.to_owned(), hash.map(str::to_owned));
        let is_correct = checked.await;
        hash.filter(|_| is_correct)
            .map(|hash| Proof::Password(hash.into()))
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
    Ok(hex(&secret))
}

/// The sha256 of a token. The replicated state stores only this digest.
fn digest(token: &str) -> String {
    hex(&Sha256::digest(token))
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
