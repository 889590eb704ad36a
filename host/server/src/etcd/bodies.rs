//! Reads the bodies of etcd's requests. The rights are checked later, so a caller that is no user gets no shared memory.

use axum::body::Body;
use axum::http::Extensions;
use tonic::Status;

use super::Etcd;
use crate::access::{Caller, Refused};
use crate::request::Problem;
use crate::request::body::{Received, UNCOUNTED_BYTES};

impl Etcd {
    /// The refusal that all methods with large requests have for this caller.
    fn refusal_of_stranger(&self, extensions: &Extensions) -> Option<Refused> {
        let caller = extensions.get().unwrap_or(&Caller::Nobody);
        let access = &self.shared.access;
        let refused = access
            .is_stranger(caller)
            .then(|| caller.user(&access.auth()).err());
        refused.flatten()
    }

    /// The most bytes that this caller may send, if a user may send `limit`.
    pub(super) fn limit_for(&self, extensions: &Extensions, limit: usize) -> usize {
        match self.refusal_of_stranger(extensions) {
            Some(_) => limit.min(UNCOUNTED_BYTES),
            None => limit,
        }
    }

    /// `status` reports why the body of a user was not read.
    pub(super) async fn read_body(
        &self,
        extensions: &Extensions,
        body: Body,
        limit: usize,
        status: impl FnOnce(Problem) -> Status,
    ) -> Result<Received, Status> {
        let limit = self.limit_for(extensions, limit);
        let read = self.shared.bodies.read(body, "the request", limit).await;
        // A client whose token has expired logs in again only after this refusal.
        read.map_err(|problem| match self.refusal_of_stranger(extensions) {
            Some(refused) => refused.into(),
            None => status(problem),
        })
    }
}
