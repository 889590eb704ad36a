//! Lets a backend with its own sessions act for an end user.

use std::sync::Arc;

use rkv_auth::Auth;

use super::outsider::{Basis, is_subject, prefixes};
use super::{Access, Caller, Outsider, Refused, confirmed};
use crate::audit;
use crate::request::Problem;

impl Access {
    /// The end user `subject` of a machine, if `backend` has the right `act` there.
    pub(super) async fn act_as(
        &self,
        backend: &Caller,
        machine: &str,
        subject: &str,
    ) -> Result<Caller, Problem> {
        if !is_subject(subject) {
            return Err(Problem::bad_request(
                "the subject of an end user is 1 to 255 bytes of UTF-8, without control characters",
            ));
        }
        let granted = |auth: Arc<Auth>| match &prefixes(backend, &auth, machine)?[..] {
            [] => Err(Refused::Denied),
            all => Ok(all.iter().map(ToString::to_string).collect::<Vec<_>>()),
        };
        let granted = confirmed(&self.consensus, granted)
            .await
            .map_err(|refused| {
                let needs = format!("the right `act --machine {machine:.200}`");
                Problem::refused(refused, Some(needs))
            })?;
        let [prefix] = &granted[..] else {
            return Err(Problem::denied(format!(
                "the roles of this user act in {machine} with different prefixes ({}): revoke all but one",
                granted.join(", ")
            )));
        };
        let name = format!("{prefix}:{subject}");
        // Root's prefix needs no grant, so a user can have it.
        if self.auth().users.contains_key(&name) {
            return Err(Problem::denied(format!(
                "`{name}` is a user of this cluster: act with another prefix, or delete that user"
            )));
        }
        audit::note(|notes| notes.acts_as(name));
        let basis = Basis::Backend {
            backend: backend.clone(),
            machine: machine.to_owned(),
            prefix: prefix.clone(),
        };
        let end_user = Outsider::end_user(prefix, subject, "{}".to_owned(), basis);
        Ok(Caller::Outsider(Arc::new(end_user)))
    }
}
