//! Applies the checks of key permissions to commands, queries and watches, while authentication is on.

use std::sync::Arc;

use rkv_auth::{Access, Auth, Need};
use rkv_kv_api::etcd::LeaseTimeToLiveRequest;
use rkv_kv_api::{answer, query};
use rkv_raft::ClientCommand;

use super::rights::Rights;
use super::{Consistency, Error, Service};
use crate::access::{self, Refused};
use crate::audit;

impl Service {
    pub(super) fn auth(&self) -> Arc<Auth> {
        self.consensus.auth()
    }

    /// Whether authentication is on.
    pub(super) fn is_guarded(&self) -> bool {
        self.auth().enabled
    }

    /// Sends a command if the caller has the rights. Every node rejects the entry if rights change before its log
    /// index.
    pub(super) async fn write_by_right(
        &self,
        command: ClientCommand,
        rights: &Rights,
    ) -> Result<bytes::Bytes, Error> {
        let checked = || async {
            let auth_revision = self.confirm(rights).await?;
            Ok(self.caller.sign(command.clone(), auth_revision))
        };
        access::propose_checked(&self.consensus, &self.consensus.main.commands, checked).await
    }

    /// Fails unless the caller has the rights for a command. Returns the auth revision that was checked.
    pub(crate) async fn confirm(&self, rights: &Rights) -> Result<u64, Error> {
        // A check against local state is enough, because the entry is rejected if rights have changed since. That does
        // not cover changes to a lease's keys, so those need a linearizable check.
        let consistency = if rights.leases.is_empty() || !self.is_guarded() {
            Consistency::Stale
        } else {
            Consistency::Linearizable
        };
        self.authorize(rights, consistency).await
    }

    /// Fails unless the caller has the rights. Returns the auth revision that was checked.
    pub(super) async fn authorize(
        &self,
        rights: &Rights,
        consistency: Consistency,
    ) -> Result<u64, Error> {
        if consistency != Consistency::Stale {
            // Catch up, so that a right revoked before the request began is refused on every node.
            self.catch_up().await?;
        }
        let check = |auth| self.expect_keys(auth, rights);
        let auth = match consistency {
            Consistency::Stale => access::confirmed(&self.consensus, check).await,
            _ => check(self.auth()),
        };
        let auth = auth.inspect_err(|_| {
            audit::note(|notes| notes.keys(&rights.keys));
        })?;
        if !auth.enabled {
            return Ok(0);
        }
        let user = self.caller.user(&auth)?;
        if !auth.is_root(user) {
            for &(lease, access) in &rights.leases {
                self.expect_lease(&auth, lease, access).await?;
            }
        }
        Ok(auth.revision())
    }

    /// Fails unless the caller has the rights for keys. Returns `auth`.
    fn expect_keys(&self, auth: Arc<Auth>, rights: &Rights) -> Result<Arc<Auth>, Refused> {
        rights.check(&self.caller, &auth)?;
        Ok(auth)
    }

    /// Fails unless the caller may access every key of a lease.
    async fn expect_lease(&self, auth: &Auth, id: i64, access: Access) -> Result<(), Error> {
        let lease = query::Kind::TimeToLive(LeaseTimeToLiveRequest { id, keys: true });
        let found = self.ask_unguarded(lease.into(), Consistency::Stale).await?;
        let answer::Kind::TimeToLive(lease) = found.1 else {
            return Err(Error::BrokenModule);
        };
        let keys = lease.keys.into_iter().map(|key| Need {
            access,
            key,
            range_end: Vec::new(),
        });
        Ok(self.caller.expect_keys(auth, &keys.collect::<Vec<_>>())?)
    }

    /// Fails unless the caller may read a key range. Returns the auth revision that was checked.
    pub(super) async fn expect_readable(
        &self,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<u64, Refused> {
        let rights = to_read(key, range_end);
        let check = |auth| self.expect_keys(auth, &rights);
        let checked = access::confirmed(&self.consensus, check).await;
        self.audited(&rights, checked)
    }

    /// The parts of a range that the caller may read. Fails if there is none.
    pub(super) async fn readable_parts(
        &self,
        key: Vec<u8>,
        range_end: Vec<u8>,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>, Refused> {
        let need = Need {
            access: Access::Read,
            key,
            range_end,
        };
        let parts = |auth: Arc<Auth>| {
            let parts = match auth.enabled {
                true => auth.covered_parts(self.caller.user(&auth)?, &need),
                false => vec![(need.key.clone(), need.range_end.clone())],
            };
            Some(parts)
                .filter(|parts| !parts.is_empty())
                .ok_or(Refused::Denied)
        };
        let parts = access::confirmed(&self.consensus, parts).await;
        parts.inspect_err(|_| {
            audit::note(|notes| notes.keys(std::slice::from_ref(&need)));
        })
    }

    /// Checks again that the caller may read a range that was allowed at the auth revision `since`. Returns the current
    /// auth revision.
    pub(super) fn expect_still_readable(
        &self,
        key: &[u8],
        range_end: &[u8],
        since: u64,
    ) -> Result<u64, Refused> {
        let auth = self.auth();
        // Revoking a token does not change the revision, so also check the credentials.
        if !auth.enabled || (since == auth.revision() && self.caller.user(&auth).is_ok()) {
            return Ok(auth.checked_revision());
        }
        let rights = to_read(key, range_end);
        let checked = self
            .expect_keys(auth, &rights)
            .map_err(|refused| match refused {
                // A watch ends with the same reason whether its right, its token or its user was removed.
                Refused::Unknown | Refused::Revoked => Refused::Denied,
                refused => refused,
            });
        self.audited(&rights, checked)
    }

    /// Writes a denied watch to the audit log.
    fn audited(
        &self,
        rights: &Rights,
        checked: Result<Arc<Auth>, Refused>,
    ) -> Result<u64, Refused> {
        if checked.is_err()
            && !audit::note(|notes| notes.keys(&rights.keys))
            && let Some(audit) = &self.audit
        {
            audit.refused_watch(self.caller.name(), &rights.keys);
        }
        Ok(checked?.checked_revision())
    }
}

fn to_read(key: &[u8], range_end: &[u8]) -> Rights {
    let mut rights = Rights::default();
    rights.range(Access::Read, key, range_end);
    rights
}
