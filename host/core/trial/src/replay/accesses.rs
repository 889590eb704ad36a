//! The pairs that one call of a stored machine reads and writes. For a store with rules, these are the pairs that the rules access.

use rkv_api::machines::failures::{Ending, ReadPair, Replay, WrittenPair};
use rkv_map::{Span, View};
use rkv_schema::Service;
use rkv_state::{StateError, Stored};
use rkv_types::Description;
use rkv_wasm::{Touch, TouchKind};

use crate::excerpt::{excerpt, long_excerpt};

/// The most reads, writes and events in a report, and the most pairs of one scan.
pub(super) const MAX_LISTED: usize = 200;
const MAX_SCANNED: usize = 20;

fn add_touches(touches: &[Touch], replay: &mut Replay) {
    replay.more |= touches.len() > MAX_LISTED;
    for touch in touches.iter().take(MAX_LISTED) {
        let mark = if touch.is_private { "(private) " } else { "" };
        let key = format!("{mark}{}", excerpt(&touch.key));
        let value = touch.value.as_deref().map(long_excerpt);
        match &touch.kind {
            TouchKind::Read => replay.reads.push(ReadPair { key, value }),
            TouchKind::EmptyScan => {
                let key = format!("{key} ..");
                replay.reads.push(ReadPair { key, value });
            }
            TouchKind::Write(new) => {
                let new = if replay.ending == Ending::Succeeded {
                    new.as_deref().map(long_excerpt)
                } else {
                    value.clone()
                };
                replay.writes.push(WrittenPair {
                    key,
                    old: value,
                    new,
                });
            }
        }
    }
}

/// The map before a call.
pub(super) struct Accesses(View);

impl Accesses {
    pub(super) fn begin(stored: &mut Stored) -> Self {
        stored.trace_reads();
        stored.written().take();
        if let Some(touches) = stored.rule_touches() {
            touches.begin();
        }
        Self(stored.map().view())
    }

    /// Adds the reads and writes since [`Self::begin`] to a report.
    pub(super) fn end(
        self,
        stored: &mut Stored,
        module: &Description,
        replay: &mut Replay,
    ) -> Result<(), StateError> {
        if let Some(touches) = stored.rule_touches() {
            add_touches(&touches.take(), replay);
            return Ok(());
        }
        let service = module
            .speaks(rkv_schema::PROTOCOL)
            .then(|| Service::open(self.0.clone()).ok())
            .flatten();
        let name = |key: &[u8]| match &service {
            Some(service) => excerpt(service.describe_key(key).as_bytes()),
            None => excerpt(key),
        };
        // The catalog of a service says nothing about the author's code.
        let is_shown = |key: &[u8]| service.is_none() || rkv_schema::is_row_or_entry(key);
        for (start, end) in stored.take_reads() {
            let (mut found, mut scanned) = (Vec::new(), 0);
            self.0.scan(
                Span {
                    start: &start,
                    end: end.as_deref(),
                    backwards: false,
                },
                |key, value| {
                    found.extend(is_shown(key).then(|| ReadPair {
                        key: name(key),
                        value: Some(long_excerpt(value)),
                    }));
                    scanned += 1;
                    found.len() <= MAX_SCANNED && scanned <= MAX_LISTED
                },
            )?;
            if found.is_empty() && is_shown(&start) {
                let key = match end {
                    Some(end) if end.strip_suffix(&[0]) == Some(&start) || service.is_some() => {
                        name(&start)
                    }
                    end => format!("{} .. {}", name(&start), name(&end.unwrap_or_default())),
                };
                found.push(ReadPair { key, value: None });
            }
            let room = MAX_SCANNED.min(MAX_LISTED - replay.reads.len());
            replay.more |= found.len() > room;
            replay.reads.extend(found.into_iter().take(room));
        }
        let written = stored.written().take();
        replay.more |= written.is_none();
        let mut keys: Vec<_> = written
            .into_iter()
            .flatten()
            .filter(|key| is_shown(key))
            .collect();
        keys.sort_unstable();
        replay.more |= keys.len() > MAX_LISTED;
        for key in keys.iter().take(MAX_LISTED) {
            let old = rkv_schema::get(&self.0, key)?.map(|value| long_excerpt(&value));
            let new = stored.map().peek(key)?.map(|value| long_excerpt(&value));
            replay.writes.push(WrittenPair {
                key: name(key),
                old,
                new,
            });
        }
        Ok(())
    }
}
