//! The versions of one key that the history still has.

use std::collections::VecDeque;

use rkv_kv_api::etcd::{Event, EventType, KeyValue};
use rkv_kv_api::{Changes, Refusal, answer, query};

use super::{Consistency, Error, Found, Service, limited};

/// The bytes of values that one call into the module reads, and after which an answer takes no more.
const PIECE_BYTES: u64 = 1 << 20;
const ANSWER_BYTES: usize = 8 << 20;

/// The newest changes of a key before a revision.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// That of the store.
    pub(crate) revision: i64,
    /// No change from this revision on is unknown.
    pub(crate) oldest_revision: i64,
    /// Newest first.
    pub(crate) events: VecDeque<Event>,
    /// Whether the history has older ones.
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
    /// Adds a newer one, and drops the oldest ones that no longer fit.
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
    /// Up to `limit` changes of a key before the revision `before`. The oldest is what the key was when the history begins.
    pub(crate) async fn versions(
        &self,
        key: &[u8],
        before: i64,
        limit: usize,
        consistency: Consistency,
    ) -> Result<Versions, Error> {
        let _permit = self.begin_scan()?;
        let present = self.get(key, None, consistency).await?;
        // Each write may drop the oldest revision, so under load that is gone before it is read.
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

    /// The store reads its history only forwards.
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
            range_end: Vec::new(),
            from_revision: revisions.start,
            prev_kv: true,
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
