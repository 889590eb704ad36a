//! One watch of a stream.

use rkv_etcd_api::server::watch_create_request::FilterType;
use rkv_etcd_api::server::{WatchCreateRequest, WatchResponse};
use rkv_kv_api::Refusal;
use tonic::Status;

use super::Etcd;
use crate::kv::{Error, Revisions, Watch};
use crate::machines::Consistency;

/// The maximum size of the events in one response, if the client accepts fragments.
const FRAGMENT_BYTES: usize = 3 << 19;

/// Turns the changes of a range into responses.
pub(super) struct WatchFeed {
    etcd: Etcd,
    pub(super) watch: Watch,
    pub(super) id: i64,
    wants_puts: bool,
    wants_deletes: bool,
    wants_previous: bool,
    wants_progress: bool,
    wants_fragments: bool,
    /// Whether the watch has sent no change since the last [`Self::tick`].
    is_idle: bool,
    owes_progress: bool,
}

impl WatchFeed {
    /// The changes from revision `start` on.
    pub(super) fn new(
        etcd: Etcd,
        mut watch: Watch,
        id: i64,
        start: i64,
        request: &WatchCreateRequest,
    ) -> Self {
        watch.seek(start);
        let excludes = |filter: FilterType| request.filters.contains(&filter.into());
        Self {
            etcd,
            watch,
            id,
            wants_puts: !excludes(FilterType::Noput),
            wants_deletes: !excludes(FilterType::Nodelete),
            wants_previous: request.prev_kv,
            wants_progress: request.progress_notify,
            wants_fragments: request.fragment,
            is_idle: true,
            owes_progress: false,
        }
    }

    /// The responses that are due, if any. `None` if the watch is behind, and needs [`Self::read_history`].
    pub(super) fn take(&mut self) -> Result<Option<Vec<WatchResponse>>, Error> {
        let owes_progress = std::mem::take(&mut self.owes_progress);
        let revisions = self.etcd.kv.take_changes(&mut self.watch)?;
        Ok(revisions.map(|revisions| match self.responses(&revisions) {
            none if none.is_empty() && owes_progress => self.progress(),
            responses => responses,
        }))
    }

    /// The responses for the next page of the history. A response with `canceled` set ends the watch.
    pub(super) async fn read_history(&mut self) -> Result<Vec<WatchResponse>, Status> {
        match self.etcd.kv.read_history(&mut self.watch).await {
            Ok(revisions) => Ok(self.responses(&revisions)),
            Err(Error::RefusedRead(refusal @ (Refusal::Compacted | Refusal::RevisionTooLarge))) => {
                self.compacted(refusal).await
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Ends an interval of progress notifications. As in etcd, a watch gets one only after an interval without changes.
    pub(super) fn tick(&mut self) {
        self.owes_progress = self.wants_progress && self.is_idle;
        self.is_idle = true;
    }

    fn response(&self, revision: i64) -> WatchResponse {
        WatchResponse {
            header: self.etcd.header(revision),
            watch_id: self.id,
            ..WatchResponse::default()
        }
    }

    /// A progress notification, with the revision up to which all changes were sent. Empty if the watch starts at a
    /// later revision.
    fn progress(&self) -> Vec<WatchResponse> {
        let revision = self
            .etcd
            .kv
            .watched_revision([Some(&self.watch)].into_iter());
        let response = revision.map(|revision| self.response(revision));
        response.into_iter().collect()
    }

    /// Puts all changes into one response, or into fragments if the client accepts them. Empty if the filters exclude
    /// every change.
    fn responses(&mut self, revisions: &Revisions) -> Vec<WatchResponse> {
        let last = revisions.iter().last().map_or(0, |last| last.revision);
        let changes = revisions.iter().flat_map(|revision| &revision.events);
        let changes = changes.filter(|change| {
            if change.is_delete() {
                self.wants_deletes
            } else {
                self.wants_puts
            }
        });
        let events = changes.map(|change| change.encoded(self.wants_previous).clone());
        let mut responses: Vec<WatchResponse> = Vec::new();
        let mut bytes = 0;
        for event in events {
            let size = event.len();
            bytes += size;
            match responses.last_mut() {
                Some(response) if !self.wants_fragments || bytes <= FRAGMENT_BYTES => {
                    response.events.push(event);
                }
                full => {
                    if let Some(full) = full {
                        full.fragment = true;
                    }
                    bytes = size;
                    let mut response = self.response(last);
                    response.events.push(event);
                    responses.push(response);
                }
            }
        }
        self.is_idle &= responses.is_empty();
        responses
    }

    /// Cancels the watch as compacted, which makes clients read the keys again.
    async fn compacted(&self, refusal: Refusal) -> Result<Vec<WatchResponse>, Status> {
        let (revision, store) = self.etcd.kv.status(Consistency::Stale).await?;
        let (compact_revision, reason) = match refusal {
            Refusal::Compacted => (store.compacted_revision, ""),
            _ => (revision + 1, refusal.text()),
        };
        Ok(vec![WatchResponse {
            header: self.etcd.header(0),
            watch_id: self.id,
            canceled: true,
            compact_revision,
            cancel_reason: reason.to_owned(),
            ..WatchResponse::default()
        }])
    }
}
