//! Clients that follow all changes of an epoch over reconnects to random nodes.

use std::time::Duration;

use rkv_tests::{EventStream, Outcome, SentEvent};
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::caller::{Caller, expect_temporary};
use crate::checker::Span;
use crate::keys;

/// How long a watcher stays at one node, in milliseconds.
const STAY_MS: std::ops::Range<u64> = 200..3_000;

/// Pause after a node has refused a watcher.
const PAUSE: Duration = Duration::from_millis(50);

/// The changes of a revision.
#[derive(Debug, Deserialize)]
struct Event {
    revision: i64,
    changes: Vec<Change>,
}

#[derive(Debug, Deserialize)]
struct Change {
    key: String,
    value: Option<String>,
}

/// What a watcher has received.
#[derive(Debug)]
struct Told {
    watcher: u32,
    end: String,
    has_ended: bool,
    /// A revision, which stays valid when a restore gives the cluster another id. `None`: the watcher has to read the state first.
    position: Option<i64>,
    spans: Vec<Span>,
}

/// Follows an epoch from the revision before its first change to its last one.
pub(crate) async fn watch(mut caller: Caller, epoch: u64, watcher: u32, after: i64) {
    let path = format!("/keys?prefix={}&watch=true", keys::prefix(epoch));
    let mut told = Told::new(watcher, keys::end(epoch), after);
    while !told.has_ended && !caller.run.has_failed() {
        let last = told.position.map(|revision| revision.to_string());
        match caller.listen("watch", &path, last.as_deref()).await {
            Some(Ok(stream)) => {
                let stay = Duration::from_millis(caller.random.u64(STAY_MS));
                told.follow(stream, &caller, Instant::now() + stay).await;
            }
            Some(Err(gone)) if gone.status == 410 => {
                // An epoch has fewer changes than the store's history keeps, so only a restore or
                // `from=snapshot` may cause this.
                if !caller.run.may_lose_history(epoch) {
                    let violation = format!("watcher {watcher} has lost its position: {gone}");
                    caller.run.violation(violation);
                }
                told.position = None;
            }
            Some(Err(refused)) => {
                expect_temporary(&refused);
                sleep(PAUSE).await;
            }
            None => sleep(PAUSE).await,
        }
    }
    caller.history.record_spans(epoch, told.spans);
}

impl Told {
    fn new(watcher: u32, end: String, after: i64) -> Self {
        let mut told = Self {
            watcher,
            end,
            has_ended: false,
            position: None,
            spans: Vec::new(),
        };
        told.begin(after);
        told
    }

    fn begin(&mut self, after: i64) {
        self.position = Some(after);
        self.spans.push(Span::new(self.watcher, after));
    }

    async fn follow(&mut self, mut stream: EventStream, caller: &Caller, until: Instant) {
        while let Ok(Ok(event)) = timeout_at(until, stream.next_block()).await {
            if event.event == "change" {
                caller.count("change", caller.run.now(), Outcome::Acknowledged);
            }
            self.learn(&event);
            if self.has_ended || event.event == "failed" {
                return;
            }
        }
    }

    fn learn(&mut self, event: &SentEvent) {
        match (&event.event[..], event.revision(), self.spans.last_mut()) {
            ("synced", Some(revision), _) => self.begin(revision),
            ("put", ..) => {
                let item: Change = parse(event);
                self.has_ended |= item.key == self.end;
            }
            ("change", Some(revision), Some(span)) => {
                let told: Event = parse(event);
                assert_eq!(told.revision, revision, "{event:?}");
                self.has_ended |= told.changes.iter().any(|change| change.key == self.end);
                let short = |change: Change| {
                    let value = change.value.as_deref().map(keys::short);
                    (change.key, value)
                };
                let changes = told.changes.into_iter().map(short).collect();
                span.revisions.push((revision, changes));
                span.until = revision;
                self.position = Some(revision);
            }
            // An id without data.
            ("", Some(revision), Some(span)) => {
                span.until = revision;
                self.position = Some(revision);
            }
            // The node says why it cannot go on.
            ("failed", ..) => {}
            _ => panic!("an unknown event: {event:?}"),
        }
    }
}

fn parse<'a, T: Deserialize<'a>>(event: &'a SentEvent) -> T {
    serde_json::from_str(&event.data).unwrap_or_else(|error| panic!("{error}: {event:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(event: &str, id: &str, data: &str) -> SentEvent {
        SentEvent {
            id: id.to_owned(),
            event: event.to_owned(),
            data: data.to_owned(),
        }
    }

    #[test]
    fn a_watcher_records_its_position_and_revisions_from_received_events() {
        let mut told = Told::new(1, "end".to_owned(), 4);
        let change = r#"{"revision":7,"changes":[{"type":"put","key":"a","value":"5:xx"}]}"#;
        told.learn(&event("change", "7-00ab", change));
        told.learn(&event("", "9", ""));
        assert_eq!((told.position, told.spans[0].until), (Some(9), 9));
        let changes = [("a".to_owned(), Some("5".to_owned()))].into();
        assert_eq!(told.spans[0].revisions, [(7, changes)]);
        told.learn(&event("put", "", r#"{"key":"a","value":"5:xx"}"#));
        told.learn(&event("synced", "20", r#"{"revision":20}"#));
        assert_eq!((told.position, told.spans[1].after), (Some(20), 20));
        assert!(!told.has_ended);
        let end = r#"{"revision":21,"changes":[{"type":"put","key":"end","value":""}]}"#;
        told.learn(&event("change", "21", end));
        assert!(told.has_ended);
    }
}
