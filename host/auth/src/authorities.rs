//! By what the nodes of a cluster know each other, and clients know the nodes.

use std::fmt;

use prost::Message;

use crate::error::AuthError;

/// The certificate authorities of a cluster. Every member has their keys, and makes its own certificates with them.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Authorities {
    /// Signs the certificates by which nodes know each other.
    #[prost(message, required, tag = "1")]
    pub nodes: Authority,
    /// Signs those by which clients know nodes, and nodes know clients.
    #[prost(message, required, tag = "2")]
    pub clients: Authority,
    /// Whether nodes accept each other only by certificate. Before that, some of them may have none yet.
    #[prost(bool, tag = "3")]
    pub are_required: bool,
    /// Trusted beside those that sign, during a rotation: first the next ones, then the former ones without their keys.
    #[prost(message, optional, tag = "4")]
    pub others: Option<AuthorityPair>,
    /// The steps of all rotations so far.
    #[prost(uint64, tag = "5")]
    pub steps: u64,
}

/// An authority for each purpose.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct AuthorityPair {
    /// See [`Authorities::nodes`].
    #[prost(message, required, tag = "1")]
    pub nodes: Authority,
    /// See [`Authorities::clients`].
    #[prost(message, required, tag = "2")]
    pub clients: Authority,
}

/// How far the rotation of the authorities is. Each step leads to the next stage, and the third to the first again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// There is none.
    Steady,
    /// New authorities are trusted, and the old ones sign.
    Prepared,
    /// The new ones sign, and the old ones are still trusted.
    Switched,
}

/// A step of a rotation.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rotation {
    /// [`Authorities::steps`] before it. So a repetition does nothing.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// The new authorities, for the first step.
    #[prost(message, optional, tag = "2")]
    pub next: Option<AuthorityPair>,
}

impl Authorities {
    /// How far their rotation is.
    pub fn stage(&self) -> Stage {
        match self.steps % 3 {
            0 => Stage::Steady,
            1 => Stage::Prepared,
            _ => Stage::Switched,
        }
    }

    /// Whether the cluster had `other` before these.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        (self.steps, self.are_required) > (other.steps, other.are_required)
    }

    /// The certificates that clients trust and are known by, in PEM format. That which signs is the first.
    pub fn client_roots(&self) -> String {
        let other = self.others.as_ref().map(|it| &it.clients.certificate[..]);
        self.clients.certificate.clone() + other.unwrap_or_default()
    }

    /// The same for nodes.
    pub fn node_roots(&self) -> String {
        let other = self.others.as_ref().map(|it| &it.nodes.certificate[..]);
        self.nodes.certificate.clone() + other.unwrap_or_default()
    }

    /// Takes a step. Returns whether another authority signs now.
    pub(crate) fn rotate(&mut self, rotation: Rotation) -> Result<bool, AuthError> {
        if rotation.after != self.steps {
            return match rotation.after < self.steps {
                true => Ok(false),
                false => Err(AuthError::Invalid),
            };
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

/// What a node that was invited gets.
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

// Without the key.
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
    fn a_rotation_has_three_steps_that_can_be_repeated() {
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
