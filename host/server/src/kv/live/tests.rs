use bytes::Bytes;
use futures::FutureExt;
use rkv_kv_api::etcd::{Event, EventType, KeyValue};
use rkv_kv_api::{Answer, ChangesAnswer, RevisionEvents, answer};

use super::encoded::Change;
use super::recent::{ENTRY_BYTES, MAX_BYTES};
use super::*;

type Counts = Vec<(i64, usize)>;

fn event(key: &str, value_bytes: usize) -> Event {
    Event {
        kv: Some(KeyValue {
            key: key.into(),
            value: vec![b'x'; value_bytes],
            ..KeyValue::default()
        }),
        ..Event::default()
    }
}

/// The module's answer with one revision for each list of events, from `first` on.
fn page(first: i64, revisions: Vec<Vec<Event>>) -> Page {
    let next_revision = first + revisions.len() as i64;
    let revisions = (first..).zip(revisions);
    let changes = ChangesAnswer {
        revisions: revisions
            .map(|(revision, events)| RevisionEvents { revision, events })
            .collect(),
        next_revision,
        next_change: 0,
    };
    let answer = Answer {
        revision: next_revision - 1,
        kind: Some(answer::Kind::Changes(changes)),
    };
    Page::parse(answer.encode_to_vec().into()).unwrap()
}

/// Distributes a page, and returns whether more changes remain.
fn hand_out(live: &LiveChanges, first: i64, revisions: Vec<Vec<Event>>) -> bool {
    let request = live.0.recent.lock().request();
    live.hand_out(&request, &page(first, revisions))
}

/// Distributes the next revision.
fn change(live: &LiveChanges, revision: i64, keys: &[&str]) {
    let events = keys.iter().map(|key| event(key, 0)).collect();
    assert!(!hand_out(live, revision, vec![events]));
}

fn request(prefix: &str, from_revision: i64) -> Changes {
    Changes {
        key: prefix.into(),
        from_revision,
        ..Changes::default()
    }
}

fn join(live: &LiveChanges, prefix: &str, from: i64, known_until: i64) -> Option<Subscriber> {
    let range = KeyRange::prefix(prefix);
    live.join(
        &range,
        &request(prefix, from),
        known_until,
        Wakeup::default(),
    )
}

/// The revisions received, with the number of events in each, and the next revision. The error is the revision from
/// which the watch must read the history.
fn receive(subscriber: &Subscriber) -> Result<(Counts, i64), i64> {
    match subscriber.receive() {
        Received::Changes {
            revisions,
            next_revision,
        } => {
            let counts = revisions.iter().map(|one| (one.revision, one.events.len()));
            Ok((counts.collect(), next_revision))
        }
        Received::Behind(revision) => Err(revision),
    }
}

fn is_woken(subscriber: &Subscriber) -> bool {
    subscriber.woken().now_or_never().is_some()
}

fn queued_bytes(live: &LiveChanges) -> usize {
    live.0.recent.lock().bytes
}

#[test]
fn a_change_is_encoded_with_and_without_its_previous_value() {
    let plain = Event {
        r#type: EventType::Delete.into(),
        ..event("a", 0)
    };
    let previous = Event {
        prev_kv: event("a", 300).kv,
        ..Event::default()
    };
    let parts = [plain.encode_to_vec(), previous.encode_to_vec()];
    for (first, second) in [(0, 1), (1, 0)] {
        let whole = Bytes::from([&parts[first][..], &parts[second][..]].concat());
        let change = Change::parse(whole.clone()).unwrap();
        assert_eq!((change.key(), change.is_delete()), (&b"a"[..], true));
        assert_eq!(change.encoded(true), &whole);
        assert_eq!(change.encoded(false), &parts[0]);
        assert_eq!(change.decode().as_ref(), Some(&plain));
        let is_shared = change.encoded(false).as_ptr() == whole.as_ptr();
        assert_eq!(is_shared, first == 0);
    }
    assert!(Change::parse(Bytes::from_static(b"\x12\x05")).is_none());
    assert!(Page::parse(Bytes::new()).is_none());
}

#[test]
fn a_watch_receives_all_matching_events_of_a_revision_together() {
    let live = LiveChanges(Arc::default());
    let a = join(&live, "a", 5, 5).unwrap();
    let b = join(&live, "b", 7, 5).unwrap();
    change(&live, 5, &["a1", "b", "a2"]);
    assert!(is_woken(&a) && !is_woken(&b));
    assert_eq!(receive(&a), Ok((vec![(5, 2)], 6)));
    assert_eq!(receive(&b), Ok((vec![], 7)), "it begins at revision 7");
    hand_out(&live, 6, vec![vec![event("b", 0)]; 2]);
    assert!(!is_woken(&a) && is_woken(&b));
    assert_eq!(receive(&a), Ok((vec![], 8)));
    assert_eq!(receive(&b), Ok((vec![(7, 1)], 8)));
}

#[test]
fn watches_on_the_same_range_share_one_queued_change_until_delivered_to_all() {
    let live = LiveChanges(Arc::default());
    let first = join(&live, "a", 5, 5).unwrap();
    change(&live, 5, &["a"]);
    let one_change = queued_bytes(&live);
    let second = join(&live, "a", 6, 6).unwrap();
    change(&live, 6, &["a"]);
    assert_eq!(queued_bytes(&live), 2 * one_change);
    assert_eq!(receive(&first), Ok((vec![(5, 1), (6, 1)], 7)));
    change(&live, 7, &["other"]);
    assert_eq!(queued_bytes(&live), one_change);
    assert_eq!(receive(&second), Ok((vec![(6, 1)], 8)));
    change(&live, 8, &["a"]);
    drop((first, second));
    assert_eq!(queued_bytes(&live), 0);
}

#[test]
fn a_change_matching_several_watches_of_one_stream_wakes_that_stream_only_once() {
    let (live, reader) = (LiveChanges(Arc::default()), Arc::<Wakeups>::default());
    let _watches = [(1, "a"), (2, "b"), (3, "a"), (4, "")].map(|(id, prefix)| {
        let reader = Arc::clone(&reader);
        live.join(
            &KeyRange::prefix(prefix),
            &request(prefix, 5),
            5,
            Wakeup { reader, id },
        )
    });
    let changed = page(5, vec![vec![event("a", 0)]]);
    let to_wake = live
        .0
        .recent
        .lock()
        .hand_out(&request("", 5), &changed)
        .unwrap();
    assert_eq!(to_wake.len(), 1);
    to_wake[0].wake();
    assert_eq!(reader.next().now_or_never(), Some([1, 3, 4].into()));
    change(&live, 6, &["b"]);
    assert_eq!(reader.next().now_or_never(), Some([2].into()));
}

#[test]
fn a_watch_cannot_subscribe_to_live_changes_from_an_already_broadcast_revision() {
    let live = LiveChanges(Arc::default());
    let first = join(&live, "", 5, 5).unwrap();
    change(&live, 5, &["a"]);
    assert!(join(&live, "", 5, 5).is_none());
    assert!(join(&live, "", 6, 6).is_some());
    drop(first);
    assert!(live.0.recent.lock().is_idle());
    let late = join(&live, "", 2, 2).expect("no other is ahead of it");
    let old = page(6, vec![vec![event("a", 0)]]);
    assert!(
        live.hand_out(&request("", 6), &old),
        "read before it joined"
    );
    assert_eq!(receive(&late), Ok((vec![], 2)));
}

#[test]
fn previous_values_are_requested_only_while_a_watch_needs_them() {
    let live = LiveChanges(Arc::default());
    let _other = join(&live, "", 5, 5).unwrap();
    let with_previous = Changes {
        prev_kv: true,
        ..request("", 5)
    };
    let wanting = live
        .join(&KeyRange::prefix(""), &with_previous, 5, Wakeup::default())
        .unwrap();
    assert!(live.hand_out(&request("", 5), &page(5, vec![vec![event("a", 0)]])));
    assert_eq!(receive(&wanting), Ok((vec![], 5)));
    assert!(live.0.recent.lock().request().prev_kv);
    drop(wanting);
    assert!(!live.0.recent.lock().request().prev_kv);
}

#[test]
fn a_backlog_is_delivered_in_bounded_batches_and_delays_the_progress_revision() {
    let live = LiveChanges(Arc::default());
    let watch = join(&live, "", 5, 5).unwrap();
    let common = || live.common_revision([Some(&watch)].into_iter());
    assert_eq!(live.common_revision([Some(&watch), None].into_iter()), None);
    assert_eq!(common(), Some(4));
    for revision in 5..8 {
        let events = vec![event("a", READ_BYTES as usize / 3)];
        hand_out(&live, revision, vec![events]);
    }
    assert!(is_woken(&watch));
    assert_eq!(receive(&watch), Ok((vec![(5, 1), (6, 1)], 7)));
    assert_eq!((common(), is_woken(&watch)), (None, true));
    assert_eq!(receive(&watch), Ok((vec![(7, 1)], 8)));
    assert_eq!(common(), Some(7));
}

#[test]
fn only_the_slow_watch_falls_back_to_the_history_when_the_queue_is_full() {
    let live = LiveChanges(Arc::default());
    let [slow, fast, idle] = ["a", "a", "b"].map(|prefix| join(&live, prefix, 2, 2).unwrap());
    for revision in 5..10 {
        hand_out(&live, revision, vec![vec![event("a", MAX_BYTES / 4)]]);
        assert!(queued_bytes(&live) <= MAX_BYTES);
        assert_eq!(receive(&fast), Ok((vec![(revision, 1)], revision + 1)));
    }
    assert_eq!(receive(&slow), Err(5));
    assert_eq!(receive(&idle), Ok((vec![], 10)));
    change(&live, 10, &["other"]);
    assert_eq!((receive(&slow), queued_bytes(&live)), (Err(5), 0));
}

#[test]
fn an_oversized_page_of_changes_is_split_at_a_revision_boundary() {
    let live = LiveChanges(Arc::default());
    let watch = join(&live, "", 5, 5).unwrap();
    let count = MAX_BYTES / 4 / ENTRY_BYTES + 1;
    let revisions = vec![vec![event("a", 0); count], vec![event("a", 0)]];
    assert!(hand_out(&live, 5, revisions));
    assert_eq!(receive(&watch), Ok((vec![(5, count)], 6)));
}

#[test]
fn all_watches_fall_back_to_the_history_after_the_live_feed_fails() {
    let live = LiveChanges(Arc::default());
    let [fast, slow] = ["", ""].map(|prefix| join(&live, prefix, 5, 5).unwrap());
    change(&live, 5, &["a"]);
    assert!(is_woken(&fast));
    assert_eq!(receive(&fast), Ok((vec![(5, 1)], 6)));
    live.0.recent.lock().end_all();
    assert!(is_woken(&fast) && is_woken(&slow));
    assert_eq!((receive(&fast), receive(&slow)), (Err(6), Err(5)));
    let again = join(&live, "", 6, 6).unwrap();
    drop((fast, slow));
    change(&live, 6, &["a"]);
    assert_eq!(receive(&again), Ok((vec![(6, 1)], 7)));
}
