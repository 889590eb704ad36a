//! Clients that follow all changes of an epoch by etcd's API.

use std::time::Duration;

use rkv_etcd_api::store::{Event, EventType};
use rkv_tests::Outcome;
use tokio::time::{Instant, sleep, timeout_at};

use crate::caller::Caller;
use crate::checker::{Changes, Span};
use crate::keys;

/// How long a watcher stays at one node, in milliseconds.
const STAY_MS: std::ops::Range<u64> = 200..3_000;

/// Pause after a node has refused a watcher.
const PAUSE: Duration = Duration::from_millis(50);

/// Follows an epoch from the revision before its first change to its last one.
pub(crate) async fn watch(mut caller: Caller, epoch: u64, watcher: u32, after: i64) {
    let (prefix, end) = (keys::prefix(epoch), keys::end(epoch));
    let mut span = Span::new(watcher, after);
    while !caller.run.has_failed() {
        let until = Instant::now() + Duration::from_millis(caller.random.u64(STAY_MS));
        let Ok(mut stream) = caller.grpc_watch(&prefix, span.until + 1).await else {
            sleep(PAUSE).await;
            continue;
        };
        while let Ok(Ok(Some(response))) = timeout_at(until, stream.message()).await {
            if response.canceled {
                // An epoch has fewer changes than the store's history keeps, so only a restore or
                // `from=snapshot` may cancel a watch. This watcher then stops, while the HTTP
                // watchers reread the state.
                if !caller.run.may_lose_history(epoch) {
                    let violation = format!("watcher {watcher} was cancelled: {response:?}");
                    caller.run.violation(violation);
                }
                caller.history.record_spans(epoch, vec![span]);
                return;
            }
            caller.count("gRPC change", caller.run.now(), Outcome::Acknowledged);
            let is_end =
                |event: &Event| event.kv.as_ref().is_some_and(|kv| kv.key == end.as_bytes());
            // Expiring leases can still delete keys after the end key, even in the same response.
            let events = response.decode_events().expect("events");
            let has_ended = events.iter().any(is_end);
            learn(&mut span, events);
            if has_ended {
                caller.history.record_spans(epoch, vec![span]);
                return;
            }
        }
    }
}

/// A response may have several revisions, and has all changes of each.
fn learn(span: &mut Span, events: Vec<Event>) {
    for event in events {
        let (revision, key, value) = change(event);
        match span.revisions.last_mut() {
            Some((last, changes)) if *last == revision && revision > span.until => {
                changes.insert(key, value);
            }
            _ => {
                let changes = Changes::from([(key, value)]);
                span.revisions.push((revision, changes));
            }
        }
    }
    if let Some((last, _)) = span.revisions.last() {
        span.until = span.until.max(*last);
    }
}

fn change(event: Event) -> (i64, String, Option<String>) {
    let is_delete = event.r#type == i32::from(EventType::Delete);
    let kv = event.kv.expect("an event has a key");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let value = (!is_delete).then(|| keys::short(&text(&kv.value)));
    (kv.mod_revision, text(&kv.key), value)
}
