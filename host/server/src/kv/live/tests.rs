use rkv_kv_api::etcd::KeyValue;

use super::*;

fn event(key: &str) -> Event {
    Event {
        kv: Some(KeyValue {
            key: key.into(),
            ..KeyValue::default()
        }),
        ..Event::default()
    }
}

fn request(from_revision: i64) -> Changes {
    Changes {
        from_revision,
        ..Changes::default()
    }
}

/// Distributes the next revision.
fn change(live: &LiveChanges, revision: i64, keys: &[&str]) {
    let request = request(live.0.next_revision.load(Ordering::Acquire));
    let changes = ChangesAnswer {
        revisions: vec![RevisionEvents {
            revision,
            events: keys.iter().map(|key| event(key)).collect(),
        }],
        next_revision: revision + 1,
    };
    assert!(live.hand_out(&request, changes));
}

/// The revisions received, with the number of events in each, and the next revision.
fn receive(subscriber: &Subscriber) -> (Vec<(i64, usize)>, i64) {
    match subscriber.receive() {
        Received::Changes {
            revisions,
            next_revision,
        } => {
            let counts = revisions.iter().map(|one| (one.revision, one.events.len()));
            (counts.collect(), next_revision)
        }
        Received::Behind(revision) => panic!("behind at {revision}"),
    }
}

#[test]
fn a_revision_arrives_as_a_whole_where_it_is_wanted() {
    let live = LiveChanges(Arc::default());
    let a = live.join(&KeyRange::prefix("a"), &request(5), 5).unwrap();
    let b = live.join(&KeyRange::key("b"), &request(7), 5).unwrap();
    change(&live, 5, &["a1", "b", "a2"]);
    assert_eq!(receive(&a), (vec![(5, 2)], 6));
    assert_eq!(receive(&b), (vec![], 7), "it begins at revision 7");
    change(&live, 7, &["b"]);
    assert_eq!(receive(&a), (vec![], 8));
    assert_eq!(receive(&b), (vec![(7, 1)], 8));
}

#[test]
fn a_watch_that_lacks_changes_cannot_join() {
    let live = LiveChanges(Arc::default());
    let range = KeyRange::prefix("");
    let first = live.join(&range, &request(5), 5).unwrap();
    change(&live, 5, &["a"]);
    assert!(live.join(&range, &request(5), 5).is_none());
    assert!(live.join(&range, &request(6), 6).is_some());
    drop(first);
    assert!(live.0.inboxes.lock().is_empty());
    let _late = live
        .join(&range, &request(2), 2)
        .expect("no other is ahead of it");
    let old = ChangesAnswer::default();
    assert!(!live.hand_out(&request(6), old), "read before it joined");
}

#[test]
fn previous_values_are_read_while_a_watch_wants_them() {
    let live = LiveChanges(Arc::default());
    let range = KeyRange::prefix("");
    let _other = live.join(&range, &request(5), 5).unwrap();
    let with_previous = Changes {
        prev_kv: true,
        ..request(5)
    };
    let wanting = live.join(&range, &with_previous, 5).unwrap();
    assert!(!live.hand_out(&request(5), ChangesAnswer::default()));
    assert!(live.hand_out(&with_previous, ChangesAnswer::default()));
    drop(wanting);
    assert!(live.hand_out(&request(0), ChangesAnswer::default()));
}

#[test]
fn a_slow_watch_continues_from_the_history() {
    let live = LiveChanges(Arc::default());
    let slow = live.join(&KeyRange::prefix(""), &request(5), 5).unwrap();
    for revision in 5..5 + (MAX_WAITING_BYTES / EVENT_BYTES) as i64 {
        change(&live, revision, &["a"]);
    }
    assert_eq!(slow.receive(), Received::Behind(5));
    change(&live, 1_000, &["a"]);
    assert_eq!(slow.receive(), Received::Behind(5));
}

#[test]
fn after_a_failure_all_continue_from_the_history() {
    let live = LiveChanges(Arc::default());
    let watch = live.join(&KeyRange::prefix(""), &request(5), 5).unwrap();
    change(&live, 5, &["a"]);
    assert_eq!(receive(&watch), (vec![(5, 1)], 6));
    live.end_all();
    assert_eq!(watch.receive(), Received::Behind(6));
}
