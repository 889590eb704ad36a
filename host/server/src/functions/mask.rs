//! Hides the details of the cluster in the errors that end users and visitors get on a stream or in a batch.

use std::sync::Arc;

use crate::access::Caller;
use crate::request::Problem;

/// The id of the request, if its caller is an end user or a visitor.
#[derive(Clone)]
pub(crate) struct Mask(Option<Arc<str>>);

impl Mask {
    pub(crate) fn new(caller: &Caller, request_id: &str) -> Self {
        Self(caller.outsider().map(|_| request_id.into()))
    }

    pub(crate) fn hides_details(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn shown(&self, problem: Problem) -> Problem {
        self.hide(problem.of_service())
    }

    /// Like [`Self::shown`], for a problem that is not, or no longer, the raw refusal of a service.
    pub(crate) fn hide(&self, problem: Problem) -> Problem {
        match &self.0 {
            Some(request_id) => problem.masked(request_id),
            None => problem,
        }
    }
}
