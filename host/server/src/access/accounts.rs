//! Logins, and changes of users, roles and tokens.

use rkv_auth::{Auth, AuthError, Change, Generation, Kind, MEMBER, NewToken, NewUser, Token};
use rkv_raft::{ClientCommand, ProposeError};
use rkv_types::clock;

use super::caller::Proof;
use super::{Access, Caller, Refused, digest, logins, new_secret};
use crate::audit::{self, Notes};

/// Why a login or a change of users failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessError {
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("authentication failed, invalid user ID or password")]
    WrongPassword,
    #[error(transparent)]
    Auth(#[from] AuthError),
    /// [`AuthError::Invalid`] with its cause, which etcd's message lacks.
    #[error("{}: {}", AuthError::Invalid, .0)]
    Invalid(&'static str),
    #[error(
        "the clock of this node is more than a day ahead of most other nodes, so this node cannot create a token that expires: \
         correct the clock"
    )]
    WrongClock,
    #[error(transparent)]
    Propose(ProposeError),
}

/// How far this node's clock may be ahead of the majority, in ms. Its tokens then expire that much too late.
/// Certificates tolerate the same skew.
const CLOCK_ERROR_MS: u64 = 24 * 60 * 60 * 1_000;

/// The reason why a change of this kind can be invalid. Each kind has only one.
fn why_invalid(kind: &Kind) -> &'static str {
    match kind {
        Kind::Disable(_) => "a cluster that was founded with --secure keeps authentication on",
        Kind::Grant(_) => "the range has no keys, or the kind of access is unknown",
        _ => "while authentication is on, the user root and its role stay",
    }
}

impl From<ProposeError> for AccessError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(failure, place) => match AuthError::from_code(failure.code) {
                Some(error) => Self::Auth(error),
                None => Self::Propose(ProposeError::Refused(failure, place)),
            },
            error => Self::Propose(error),
        }
    }
}

impl Access {
    /// Verifies the password, and returns a new login token.
    pub(crate) async fn log_in(
        &self,
        user: String,
        password: String,
        client: ClientCommand,
    ) -> Result<String, AccessError> {
        audit::note(|notes| notes.login(&user));
        let auth = self.current().await;
        if !auth.enabled {
            return Err(AuthError::NotEnabled.into());
        }
        if self.check_password(&auth, &user, &password).await.is_none() {
            return Err(AccessError::WrongPassword);
        }
        let token = Token {
            user,
            name: String::new(),
            expires_ms: logins::expiry(clock::now_ms()),
            parent: None,
        };
        self.add_token(&auth, token, client).await
    }

    /// Creates a token and returns its secret; only the digest is stored. `checked` is the state under which the caller
    /// was authorized.
    pub(crate) async fn add_token(
        &self,
        checked: &Auth,
        token: Token,
        client: ClientCommand,
    ) -> Result<String, AccessError> {
        let agreed_ms = self.consensus.node.time_of_majority().await;
        let now_ms = clock::now_ms();
        if token.expires_ms > 0
            && agreed_ms.is_some_and(|agreed| now_ms.saturating_sub(agreed) > CLOCK_ERROR_MS)
        {
            return Err(AccessError::WrongClock);
        }
        let secret = new_secret::<32>()?;
        let (user, digest) = (token.user.clone(), digest(&secret));
        let new = Kind::AddToken(NewToken {
            digest: digest.clone(),
            token: Some(token),
            // Tokens that expired before this time are deleted permanently, so do not trust this node's clock alone.
            now_ms: agreed_ms.unwrap_or(0).min(now_ms),
        });
        self.change(new, client).await?;
        let auth = self.auth();
        if !auth.tokens.contains_key(&digest) {
            let reason = "this node has not applied the new token yet, or it has ended already";
            return Err(ProposeError::Unknown(reason.to_owned()).into());
        }
        // A password change that preceded this token in the log did not revoke it, so withhold the secret.
        let credentials = |auth: &Auth| {
            let user = auth.users.get(&user)?;
            Some((user.password.clone(), user.generation))
        };
        if credentials(&auth) != credentials(checked) {
            return Err(Refused::Unknown.into());
        }
        Ok(secret)
    }

    /// Makes `token` end with the token of `caller`, if the caller has one. Otherwise a token could outlive its own end.
    /// A login, which has no name, stands for the password: clients log in before each command.
    pub(crate) fn bind_to_parent(&self, auth: &Auth, caller: &Caller, token: &mut Token) {
        let Caller::User(_, Proof::Token(digest)) = caller else {
            return;
        };
        let parent = auth.tokens.get(&**digest);
        let Some(parent) = parent.filter(|parent| !parent.name.is_empty()) else {
            return;
        };
        if parent.expires_ms > 0 && !(1..parent.expires_ms).contains(&token.expires_ms) {
            token.expires_ms = parent.expires_ms;
        }
        if parent.user == token.user && parent.name == token.name {
            // The token replaces itself.
            token.parent.clone_from(&parent.parent);
        } else if self.has_log_version_13() {
            token.parent = Some(digest.to_string());
        }
    }

    /// Whether the cluster takes the changes for which [`Change::needs_log_version_13`] holds.
    pub(crate) fn has_log_version_13(&self) -> bool {
        self.consensus.node.log_version() >= 13
    }

    /// Adds a user. Certificates of a deleted user with the same name are not valid for the new one.
    pub(crate) async fn add_user(
        &self,
        name: String,
        password: Option<String>,
        client: ClientCommand,
    ) -> Result<(), AccessError> {
        let mut user = NewUser::new(name, password);
        user.generation = new_generation();
        self.change(Kind::AddUser(user), client).await
    }

    /// Revokes all certificates that the cluster has issued for a user.
    pub(crate) async fn revoke_certificates(
        &self,
        user: String,
        client: ClientCommand,
    ) -> Result<(), AccessError> {
        let generation = new_generation();
        let revoke = Kind::RevokeCertificates(Generation { user, generation });
        self.change(revoke, client).await
    }

    /// Hashes a new password. An empty password is rejected.
    pub(crate) async fn hash(&self, password: String) -> Result<String, AccessError> {
        if password.is_empty() {
            return Err(AccessError::WrongPassword);
        }
        Ok(self.passwords.hash(password).await?)
    }

    /// Changes users, roles or tokens, and waits until this node has applied the change. If `client` has a change, only
    /// its condition counts.
    pub(crate) async fn change(
        &self,
        kind: Kind,
        client: ClientCommand,
    ) -> Result<(), AccessError> {
        audit::note(Notes::log);
        let why = why_invalid(&kind);
        let if_revision = client.change.as_ref().and_then(|change| change.if_revision);
        if if_revision.is_some() && if_revision != Some(self.current().await.revision()) {
            return Err(AuthError::OtherRevision.into());
        }
        let change = Some(Box::new(Change {
            kind: Some(kind),
            if_revision: if_revision.filter(|_| self.has_log_version_13()),
        }));
        let command = ClientCommand {
            change,
            is_small: true,
            auth_revision: self.auth().checked_revision(),
            ..client
        };
        let proposed = self.consensus.main.commands.propose(command).await;
        proposed.map_err(|error| match error.into() {
            AccessError::Auth(AuthError::Invalid) => AccessError::Invalid(why),
            error => error,
        })?;
        // Otherwise the next request to this node could be checked against the old rights.
        let _ = self.consensus.catch_up().await;
        Ok(())
    }
}

/// A generation need not be secret: putting it into a certificate requires the authority's key.
fn new_generation() -> u64 {
    fastrand::u64(1..MEMBER)
}
