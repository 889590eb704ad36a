//! Turns credentials into a caller, for requests and for the WebSocket.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::http::HeaderMap;
use rkv_auth::Auth;
use rkv_net::tls::Shown;
use rkv_types::clock;

use super::{Access, Caller, Credentials, Proof, Refused, confirmed, digest, jwt};
use crate::audit;
use crate::request::{Problem, client_address};

/// The credentials of a client, and the other inputs of its identification.
pub(crate) struct Presented<'a> {
    pub(crate) credentials: Option<Credentials>,
    /// Counts only without other credentials.
    pub(crate) certificate: Option<&'a Shown>,
    /// The subject of the end user for whom a backend wants to act.
    pub(crate) subject: Option<&'a str>,
    /// The machine, if the client calls a function. Only then can it be a visitor, or act for an end user.
    pub(crate) machine: Option<&'a str>,
    /// From [`Access::address_of`]. Visitors are told apart by it.
    pub(crate) address: Option<IpAddr>,
}

impl Access {
    /// The caller. It is `Nobody` while authentication is off. Bad credentials give a caller that fails every check.
    ///
    /// # Errors
    /// If the client may not act for the end user that it names.
    pub(crate) async fn identify(&self, presented: Presented<'_>) -> Result<Caller, Problem> {
        let Presented {
            credentials,
            certificate,
            subject,
            machine,
            address,
        } = presented;
        let sender = self
            .sender(credentials, certificate, machine.unwrap_or_default())
            .await;
        match (subject, machine, address) {
            (Some(subject), Some(machine), _) => self.act_as(&sender, machine, subject).await,
            (Some(_), None, _) => Err(Refused::Closed.into()),
            (None, Some(_), Some(address)) if sender == Caller::Nobody && self.auth().enabled => {
                Ok(Caller::visitor(address))
            }
            (None, ..) => Ok(sender),
        }
    }

    /// The address of the client, which may be behind trusted proxies.
    pub(crate) fn address_of(&self, peer: SocketAddr, headers: &HeaderMap) -> IpAddr {
        client_address(peer.ip(), headers, &self.proxies)
    }

    /// The holder of the credentials, or else of the certificate. `machine` is the one whose function is called, or empty.
    async fn sender(
        &self,
        credentials: Option<Credentials>,
        certified: Option<&Shown>,
        machine: &str,
    ) -> Caller {
        let mut auth = self.auth();
        if !auth.enabled && credentials.is_some() {
            // Authentication may have been turned on by an entry that this node has not applied yet.
            auth = self.current().await;
        }
        if !auth.enabled {
            return Caller::Nobody;
        }
        let (caller, by) = match credentials {
            None => match certified {
                Some(shown) => (Caller::of_certificate(shown), "certificate"),
                None => (Caller::Nobody, ""),
            },
            Some(Credentials::Token(token)) => (self.of_token(&token, machine).await, "token"),
            Some(Credentials::Password { user, password }) => {
                (self.of_password(&auth, user, &password).await, "password")
            }
        };
        audit::note(|notes| match caller.outsider() {
            Some(end_user) => notes.caller(end_user.name(), "jwt"),
            None => notes.caller(caller.name(), by),
        });
        caller
    }

    /// Identifies the holder of a JWT or of a token of rkv, while authentication is on. This checks no right, and a bad
    /// token gives a caller that fails every check. `machine` chooses among the issuers that match a JWT.
    async fn of_token(&self, token: &str, machine: &str) -> Caller {
        if token.len() > jwt::MAX_TOKEN_BYTES {
            return Caller::BadToken("it is larger than 16 KiB");
        }
        if jwt::is_jwt(token) {
            return match self.issuers.identify(token, machine).await {
                Ok(end_user) => Caller::Outsider(end_user),
                Err(reason) => Caller::BadToken(reason),
            };
        }
        if !machine.is_empty() && !token.is_empty() && !is_token_of_rkv(token) {
            return Caller::BadToken(
                "it is neither a JWT nor a token of rkv. Many providers issue a JWT only if the page asks for a registered API",
            );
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

    async fn of_password(&self, auth: &Auth, user: String, password: &str) -> Caller {
        let mut proof = self.check_password(auth, &user, password).await;
        if proof.is_none() {
            // The password may have just been changed through another node.
            let current = self.current().await;
            if current.password_of(&user) != auth.password_of(&user) {
                proof = self.check_password(&current, &user, password).await;
            }
        }
        proof.map_or(Caller::Unknown, |proof| Caller::User(user.into(), proof))
    }

    pub(super) async fn check_password(
        &self,
        auth: &Auth,
        user: &str,
        password: &str,
    ) -> Option<Proof> {
        let hash = auth.password_of(user);
        let checked = self
            .passwords
            .is_correct(password.to_owned(), hash.map(str::to_owned));
        let is_correct = checked.await;
        hash.filter(|_| is_correct)
            .map(|hash| Proof::Password(hash.into()))
    }
}

/// Whether a token has the form of those that `accounts` makes.
fn is_token_of_rkv(token: &str) -> bool {
    token.len() == 64 && token.bytes().all(|byte| byte.is_ascii_hexdigit())
}
