//! The invitation with which a node joins a secure cluster.

use std::fmt;

use super::{ConfigError, is_host_port};

/// Lets a node join a secure cluster. Written as `ADDRESS/FINGERPRINT/SECRET`.
#[derive(Clone, PartialEq, Eq)]
pub struct Invitation {
    /// Where clients reach a member.
    pub addr: String,
    /// The SHA-256 of the client CA's certificate, in hexadecimal.
    pub fingerprint: String,
    /// Proves that this node was invited.
    pub secret: String,
}

impl Invitation {
    /// Whether a text is meant to be an invitation, and not an address.
    pub fn is_meant(text: &str) -> bool {
        text.contains('/') && !text.starts_with("https://") && !text.starts_with("http://")
    }

    /// Reads an invitation.
    ///
    /// # Errors
    /// [`ConfigError::Invitation`].
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let is_hash =
            |text: &str| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match text.split('/').collect::<Vec<_>>()[..] {
            [addr, fingerprint, secret]
                if is_host_port(addr) && is_hash(fingerprint) && is_hash(secret) =>
            {
                Ok(Self {
                    addr: addr.to_owned(),
                    fingerprint: fingerprint.to_owned(),
                    secret: secret.to_owned(),
                })
            }
            _ => Err(ConfigError::Invitation),
        }
    }
}

// Implemented by hand, to keep the secret out of the logs.
impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Invitation({})", self.addr)
    }
}
