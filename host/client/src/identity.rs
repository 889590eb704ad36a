//! The credentials of a client, and logging in.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderValue, StatusCode};
use rkv_api::access::{Login, NewToken};

use crate::Client;
use crate::answer::{Answer, Limit};
use crate::error::Problem;
use crate::keys::encoded;
use crate::transport::{Call, Node, Silence};

const LOGIN: &str = "/login";

/// The timeout of a login. A login is a write, so it cannot succeed without a majority.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(1);

/// After a failed login, requests carry the password for this long. The node then has to hash the password for each
/// request.
const WITHOUT_LOGIN: Duration = Duration::from_secs(10);

/// The credentials that a client sends.
#[derive(Default)]
pub(crate) struct Identity {
    shown: Mutex<Option<Shown>>,
    /// A user with a password.
    login: Option<Login>,
}

/// The header `Authorization`.
#[derive(Clone)]
struct Shown {
    header: HeaderValue,
    /// For a password: when to try a login again.
    until: Option<Instant>,
}

impl Shown {
    fn new(text: String, until: Option<Instant>) -> Self {
        let mut header = HeaderValue::try_from(text).expect("encoded as printable ASCII");
        header.set_sensitive(true);
        Self { header, until }
    }

    /// Trims the token, because one from a file often ends with a line break. A token that is not a valid header value
    /// is encoded instead of dropped, so that the node refuses it. Otherwise the request would run as the certificate's
    /// user.
    fn token(token: &str) -> Self {
        let token = token.trim();
        if token.bytes().all(|byte| byte.is_ascii_graphic()) {
            Self::new(format!("Bearer {token}"), None)
        } else {
            Self::new(format!("Bearer {}", encoded(token)), None)
        }
    }

    fn password(user: &str, password: &str) -> Self {
        let both = BASE64_STANDARD.encode(format!("{user}:{password}"));
        Self::new(
            format!("Basic {both}"),
            Some(Instant::now() + WITHOUT_LOGIN),
        )
    }
}

impl Identity {
    pub(crate) fn with_token(token: &str) -> Self {
        Self {
            shown: Mutex::new(Some(Shown::token(token))),
            login: None,
        }
    }

    pub(crate) fn with_password(user: String, password: String) -> Self {
        Self {
            shown: Mutex::default(),
            login: Some(Login { user, password }),
        }
    }

    fn shown(&self) -> MutexGuard<'_, Option<Shown>> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self) -> Option<Shown> {
        let shown = self.shown().clone();
        shown.filter(|shown| shown.until.is_none_or(|until| Instant::now() < until))
    }

    /// Whether there is a password, but no token for it yet.
    pub(crate) fn may_need_login(&self) -> bool {
        self.login.is_some() && self.current().is_none()
    }

    /// Makes the message of a 401 specific. A node sends the same text for a wrong token and a wrong password.
    pub(crate) fn explain(&self, call: &Call, problem: &mut Problem) {
        // An explicit login request carries its own credentials.
        if problem.code != "invalid_credentials" || call.target == LOGIN {
            return;
        }
        let Some(Login { user, password }) = &self.login else {
            problem.detail = "the token is wrong, has expired, or was revoked".to_owned();
            return;
        };
        let hint = if password.ends_with(['\n', '\r']) {
            ". It ends with a line break, which counts as a part of it"
        } else {
            ""
        };
        problem.detail = format!(
            "the login as {user:?} failed: there is no such user, or the password is wrong{hint}"
        );
    }
}

impl Client {
    /// Sends a request with the client's token. After a 401, gets a new one with the password and sends it again.
    pub(crate) async fn send(
        &self,
        node: &Node,
        call: &Call,
        limit: Limit,
    ) -> Result<Answer, Silence> {
        let transport = &self.shared.transport;
        let send_with = async |shown: Option<Shown>| {
            let mut call = call.clone();
            let header = shown.map(|shown| (http::header::AUTHORIZATION, shown.header));
            call.headers.extend(header);
            transport.send(node, &call, limit).await
        };
        let shown = self.identity.current();
        let Some(login @ Login { user, password }) = &self.identity.login else {
            return send_with(shown).await;
        };
        // Without credentials, the node would use the certificate's user.
        if shown.is_some() || !transport.has_certificate() {
            let is_password = shown.as_ref().is_some_and(|shown| shown.until.is_some());
            let answer = send_with(shown).await?;
            if answer.status != StatusCode::UNAUTHORIZED || is_password {
                return Ok(answer);
            }
        }

        // Basic authentication cannot carry a name that contains a colon.
        let fits_header = !user.contains(':');
        let brief = if fits_header {
            limit.at_most(LOGIN_TIMEOUT.min(limit.next() / 2))
        } else {
            limit
        };
        let login = Call::post(LOGIN, serde_json::json!(login).to_string());
        let login = transport.send(node, &login, brief).await;
        let token = login.as_ref().ok().map(Answer::json::<NewToken>);
        let shown = match (token, login) {
            (Some(Ok(NewToken { token, .. })), _) => Shown::token(&token),
            (_, Ok(answer)) if answer.status == StatusCode::UNAUTHORIZED => return Ok(answer),
            // Fall back to the password, which each node can verify without a majority.
            _ if fits_header => Shown::password(user, password),
            (_, login) => {
                let reason = login.map_or_else(
                    |silence| silence.reason,
                    |answer| answer.problem().unwrap_or_default().detail,
                );
                return Err(Silence::not_sent(format!("the login failed: {reason}")));
            }
        };
        *self.identity.shown() = Some(shown.clone());
        send_with(Some(shown)).await
    }
}

// Omits the secrets.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.login.as_ref().map(|login| &login.user);
        f.debug_struct("Identity")
            .field("user", &user)
            .finish_non_exhaustive()
    }
}
