//! Tracks user certificates to warn before they stop working. The cluster keeps no list of issued certificates, so each
//! node remembers the ones that it sees.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rkv_auth::{MEMBER, Stage};

use crate::authority::{Contents, DAY};

/// How long before a user's certificate expires the warning starts, in seconds.
const WARNED_FOR: i64 = 30 * DAY;

/// The certificate that a client presented.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// Its common name.
    pub user: Arc<str>,
    /// The user's generation. `None` if the issuer is not one of the cluster's own authorities.
    pub generation: Option<u64>,
}

/// Why a certificate will soon be rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// It expires.
    Expires,
    /// Finishing the rotation will revoke its authority.
    OldAuthority,
}

/// The most recently seen certificate of each user. Only includes certificates issued by the cluster.
#[derive(Debug, Default)]
pub(super) struct Users(Mutex<BTreeMap<Arc<str>, Contents>>);

impl Users {
    /// Remembers a certificate that was verified. `own` are the names of the cluster's authorities.
    pub(super) fn note(&self, shown: &Contents, own: &[Vec<u8>]) -> Shown {
        let user: Arc<str> = shown.common_name.as_str().into();
        let generation = own.contains(&shown.issuer).then_some(shown.generation);
        if generation.is_some_and(|generation| generation != MEMBER) {
            self.0.lock().insert(Arc::clone(&user), shown.clone());
        }
        Shown { user, generation }
    }

    /// The users whose certificates will soon be rejected. The first name in `own` is the signing authority.
    pub(super) fn troubled(
        &self,
        own: &[Vec<u8>],
        stage: Stage,
        now: i64,
    ) -> Vec<(Arc<str>, Trouble)> {
        let mut all = self.0.lock();
        all.retain(|_, shown| own.contains(&shown.issuer) && now < shown.ends);
        let trouble = |shown: &Contents| match stage {
            Stage::Switched if shown.issuer != own[0] => Some(Trouble::OldAuthority),
            _ => (shown.ends - now < WARNED_FOR).then_some(Trouble::Expires),
        };
        let all = all.iter();
        all.filter_map(|(user, shown)| Some((Arc::clone(user), trouble(shown)?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_flagged_if_their_last_seen_certificate_expires_soon_or_is_from_the_old_ca() {
        let (users, own) = (Users::default(), [b"new".to_vec(), b"old".to_vec()]);
        let show = |issuer: &[u8], days: i64| {
            let shown = Contents {
                common_name: "ann".to_owned(),
                issuer: issuer.to_vec(),
                ends: days * DAY,
                generation: 5,
                ..Contents::default()
            };
            let generation = users.note(&shown, &own).generation;
            let troubled = users.troubled(&own, Stage::Switched, 0).pop();
            (generation, troubled.map(|(_, trouble)| trouble))
        };
        assert_eq!(show(b"foreign", 1), (None, None));
        assert_eq!(show(b"new", 29), (Some(5), Some(Trouble::Expires)));
        assert_eq!(show(b"old", 300), (Some(5), Some(Trouble::OldAuthority)));
        assert_eq!(show(b"new", 300), (Some(5), None));
    }
}
