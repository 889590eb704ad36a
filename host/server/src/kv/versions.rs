//! The versions of one key that the history still has.

use std::collections::VecDeque;

use rkv_kv_api::etcd::{Event, EventType, KeyValue};
use rkv_kv_api::{Changes, Refusal, answer, query};

use super::{Consistency, Error, Found, Service, limited};

/// Size limits for the values in one call into the module, and in one response.
const PIECE_BYTES: u64 = 1 << 20;
const ANSWER_BYTES: usize = 8 << 20;

/// The newest changes of a key before a revision.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// The store's current revision.
    pub(crate) revision: i64,
    /// The history is complete from this revision on.
    pub(crate) oldest_revision: i64,
    /// Newest first.
    pub(crate) events: VecDeque<Event>,
    /// Whether the history has older changes.
    pub(crate) has_more: bool,
    bytes: usize,
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn put(kv: KeyValue) -> Event {
    Event {
        r#type: EventType::Put.into(),
        kv: Some(kv),
        prev_kv: None,
    }
}

impl Versions {
    /// Adds a newer change, and drops the oldest changes that no longer fit.
    fn add(&mut self, event: Event, limit: usize) {
        let size = |event: &Event| {
            event
                .kv
                .as_ref()
                .map_or(0, |kv| kv.key.len() + kv.value.len())
        };
        self.bytes += size(&event);
        self.events.push_front(event);
        while self.events.len() > limit || (self.bytes > ANSWER_BYTES && self.events.len() > 1) {
            self.bytes -= self.events.pop_back().as_ref().map_or(0, size);
            self.has_more = true;
        }
    }
}

impl Service {
    /// Up to `limit` changes of a key before the revision `before`. The oldest entry is the key's value at the start of
    /// the history.
    pub(crate) async fn versions(
        &self,
        key: &[u8],
        before: i64,
        limit: usize,
        consistency: Consistency,
    ) -> Result<Versions, Error> {
        let _permit = self.begin_scan()?;
        let present = self.get(key, None, consistency).await?;
        // Each write can discard the oldest revision, so under load it is gone before it is read. Retry with a growing
        // margin.
        let mut margin: i64 = 0;
        let mut versions = loop {
            let (_, status) = self.status(Consistency::Stale).await?;
            let from = status.compacted_revision.saturating_add(margin);
            match self.versions_from(key, from..before, limit).await {
                Err(Error::RefusedRead(Refusal::Compacted)) if from < i64::MAX => {
                    margin = margin.saturating_mul(4).max(1);
                }
                versions => break versions?,
            }
        };
        versions.oldest_revision = versions.oldest_revision.min(versions.revision + 1);
        if let Found::Value(kv) = present
            && versions.events.is_empty()
            && kv.mod_revision < before
        {
            versions.add(put(kv), limit);
        }
        Ok(versions)
    }

    /// Scans `revisions` and keeps the newest changes. The store can only read its history forwards.
    async fn versions_from(
        &self,
        key: &[u8],
        revisions: std::ops::Range<i64>,
        limit: usize,
    ) -> Result<Versions, Error> {
        let mut versions = Versions {
            oldest_revision: revisions.start,
            ..Versions::default()
        };
        let mut request = Changes {
            key: key.to_vec(),
            from_revision: revisions.start,
            prev_kv: true,
            ..Changes::default()
        };
        loop {
            let query = limited(query::Kind::Changes(request.clone()), PIECE_BYTES);
            let (revision, answer::Kind::Changes(changes)) = self.ask_in_turn(query).await? else {
                return Err(Error::BrokenModule);
            };
            for mut event in changes.revisions.into_iter().flat_map(|it| it.events) {
                let is_first = std::mem::take(&mut request.prev_kv);
                let earlier = event.prev_kv.take().filter(|_| is_first).map(put);
                let both = earlier.into_iter().chain([event]);
                both.filter(|it| revision_of(it) < revisions.end)
                    .for_each(|it| versions.add(it, limit));
            }
            if changes.next_revision > revision || changes.next_revision >= revisions.end {
                return Ok(Versions {
                    revision,
                    ..versions
                });
            }
            request.from_revision = changes.next_revision;
        }
    }
}
