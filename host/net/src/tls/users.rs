//! The certificates of users. The cluster keeps no list of those that it has issued, so a node watches those that it sees.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rkv_auth::{MEMBER, Stage};

use crate::authority::{Contents, DAY};

/// How long before its end a user's certificate is warned of, in seconds.
const WARNED_FOR: i64 = 30 * DAY;

/// The certificate that a client has shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// Its common name.
    pub user: Arc<str>,
    /// The generation of its user. `None` if another authority than the cluster's own has signed it.
    pub generation: Option<u64>,
}

/// Why a certificate will soon be refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// It expires.
    Expires,
    /// The end of the rotation ends its authority.
    OldAuthority,
}

/// The last certificate of each user that the cluster has issued.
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

    /// `own` begins with the authority that signs.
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
    fn a_user_is_in_trouble_until_it_shows_a_better_certificate() {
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
