//! Maps refusals to problem documents.

use axum::http::StatusCode;

use super::Refused;
use crate::request::Problem;

const CLOSED: &str =
    "an end user can only call the functions with `allow`, in the machines of its issuer";

impl Problem {
    pub(crate) fn denied(detail: impl Into<String>) -> Self {
        let (status, title) = (StatusCode::FORBIDDEN, "Permission denied");
        Self::new(status, "permission_denied", title, detail).not_applied()
    }

    /// Converts a refusal. For a denial, appends the right that the caller `needs`.
    pub(crate) fn refused(refused: Refused, needs: Option<String>) -> Self {
        match needs.filter(|_| refused == Refused::Denied) {
            Some(needs) => Self::from(refused).advise(&format!("it needs {needs}")),
            None => refused.into(),
        }
    }
}

impl From<Refused> for Problem {
    fn from(refused: Refused) -> Self {
        let (code, title, detail) = match refused {
            Refused::Nobody => (
                "unauthenticated",
                "Who are you?",
                "this cluster wants to know who asks: send a token or a password",
            ),
            Refused::Unknown => (
                "invalid_credentials",
                "The credentials are not valid",
                "the token has ended, or the password is wrong: log in again",
            ),
            Refused::Token(reason) => {
                let detail = format!("the token is not valid: {reason}. Sign in again");
                let (status, title) = (StatusCode::UNAUTHORIZED, "The credentials are not valid");
                return Self::new(status, "invalid_credentials", title, detail).not_applied();
            }
            Refused::Closed => return Self::denied(CLOSED),
            Refused::Denied => return Self::denied("the roles of this user do not permit it"),
            Refused::Revoked => (
                "certificate_revoked",
                "The certificate is not valid",
                "the certificate was revoked, or is that of an earlier user of this name: `rkv user certify` makes a new one",
            ),
            Refused::Behind => {
                let detail = "the rights that this node knows do not permit it, and it cannot reach a majority to learn \
                              whether they have changed";
                let title = "The rights cannot be checked";
                return Self::unavailable("no_quorum", title, detail.to_owned()).not_applied();
            }
        };
        Self::new(StatusCode::UNAUTHORIZED, code, title, detail).not_applied()
    }
}
