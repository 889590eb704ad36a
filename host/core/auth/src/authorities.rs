//! The certificate authorities that authenticate nodes and clients, and their rotation.

use std::fmt;

use prost::Message;

use crate::error::AuthError;

/// The certificate authorities of a cluster. Every member has their private keys and issues its own certificates.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Authorities {
    /// Signs the certificates with which nodes authenticate each other.
    #[prost(message, required, tag = "1")]
    pub nodes: Authority,
    /// Signs the certificates with which nodes and clients authenticate each other.
    #[prost(message, required, tag = "2")]
    pub clients: Authority,
    /// Whether peer connections require a certificate. False while some nodes may not have one yet.
    #[prost(bool, tag = "3")]
    pub are_required: bool,
    /// Authorities that are trusted during a rotation but do not sign: the new ones before the switch, and the old ones
    /// (without their keys) after it.
    #[prost(message, optional, tag = "4")]
    pub others: Option<AuthorityPair>,
    /// The total number of rotation steps so far. A rotation has three.
    #[prost(uint64, tag = "5")]
    pub steps: u64,
}

/// One authority for nodes and one for clients.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct AuthorityPair {
    /// See [`Authorities::nodes`].
    #[prost(message, required, tag = "1")]
    pub nodes: Authority,
    /// See [`Authorities::clients`].
    #[prost(message, required, tag = "2")]
    pub clients: Authority,
}

/// The stage of the rotation of the authorities. The third step returns to `Steady`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// No rotation is in progress.
    Steady,
    /// New authorities are trusted, and the old ones sign.
    Prepared,
    /// The new authorities sign, and the old ones are still trusted.
    Switched,
}

/// A step of a rotation.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rotation {
    /// The value of [`Authorities::steps`] before this step. Makes a repeated step a no-op.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// The new authorities, for the first step.
    #[prost(message, optional, tag = "2")]
    pub next: Option<AuthorityPair>,
}

impl Authorities {
    /// The current stage of the rotation.
    pub fn stage(&self) -> Stage {
        match self.steps % 3 {
            0 => Stage::Steady,
            1 => Stage::Prepared,
            _ => Stage::Switched,
        }
    }

    /// Whether these authorities are a later version than `other`.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        (self.steps, self.are_required) > (other.steps, other.are_required)
    }

    /// The trusted root certificates for client connections, in PEM format. The signing authority comes first.
    pub fn client_roots(&self) -> String {
        let other = self
            .others
            .as_ref()
            .map(|pair| &pair.clients.certificate[..]);
        self.clients.certificate.clone() + other.unwrap_or_default()
    }

    /// The trusted root certificates for peer connections, in PEM format. The signing authority comes first.
    pub fn node_roots(&self) -> String {
        let other = self.others.as_ref().map(|pair| &pair.nodes.certificate[..]);
        self.nodes.certificate.clone() + other.unwrap_or_default()
    }

    /// Applies a rotation step. Returns whether the signing authorities changed.
    pub(crate) fn rotate(&mut self, rotation: Rotation) -> Result<bool, AuthError> {
        if rotation.after < self.steps {
            return Ok(false);
        }
        if rotation.after > self.steps {
            return Err(AuthError::Invalid);
        }
        let stage = self.stage();
        match (stage, &mut self.others) {
            (Stage::Steady, others) => *others = Some(rotation.next.ok_or(AuthError::Invalid)?),
            (Stage::Prepared, Some(others)) => {
                std::mem::swap(&mut self.nodes, &mut others.nodes);
                std::mem::swap(&mut self.clients, &mut others.clients);
                others.nodes.key.clear();
                others.clients.key.clear();
            }
            (Stage::Prepared, None) => return Err(AuthError::Invalid),
            (Stage::Switched, others) => *others = None,
        }
        self.steps += 1;
        Ok(stage == Stage::Prepared)
    }
}

/// The response to a node that joins with an invitation.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct JoinAnswer {
    /// The id of the cluster.
    #[prost(bytes = "vec", tag = "1")]
    pub cluster: Vec<u8>,
    /// The authorities.
    #[prost(message, required, tag = "2")]
    pub authorities: Authorities,
}

/// A certificate authority.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
#[prost(skip_debug)]
pub struct Authority {
    /// Its certificate, in PEM format.
    #[prost(string, tag = "1")]
    pub certificate: String,
    /// Its private key, in PEM format.
    #[prost(string, tag = "2")]
    pub key: String,
}

// Omits the private key.
impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(name: &str) -> AuthorityPair {
        let of = |purpose: &str| Authority {
            certificate: format!("<{name} {purpose}>"),
            key: format!("key of {name}"),
        };
        AuthorityPair {
            nodes: of("nodes"),
            clients: of("clients"),
        }
    }

    #[test]
    fn a_ca_rotation_has_three_ordered_idempotent_steps() {
        let AuthorityPair { nodes, clients } = pair("old");
        let mut present = Authorities {
            nodes,
            clients,
            ..Authorities::default()
        };
        let step = |after, name| Rotation {
            after,
            next: Some(pair(name)),
        };
        for (after, stage, roots) in [
            (0, Stage::Prepared, "<old clients><new clients>"),
            (1, Stage::Switched, "<new clients><old clients>"),
            (2, Stage::Steady, "<new clients>"),
        ] {
            let before = present.clone();
            assert!(present.rotate(step(after + 1, "early")).is_err());
            assert_eq!(present.rotate(step(after, "new")), Ok(after == 1));
            assert_eq!(present.rotate(step(after, "repeated")), Ok(false));
            assert_eq!(
                (present.stage(), &present.client_roots()[..]),
                (stage, roots)
            );
            assert_eq!(present.node_roots(), roots.replace("clients", "nodes"));
            assert!(present.is_newer_than(&before) && !before.is_newer_than(&present));
            let stored = String::from_utf8_lossy(&present.encode_to_vec()).into_owned();
            assert_eq!(stored.contains("key of old"), after == 0);
        }
    }
}
