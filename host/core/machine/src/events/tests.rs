use super::*;

const ROOMY: RingLimits = RingLimits {
    events: 1_000,
    bytes: 1 << 20,
};

fn event(index: LogIndex, position: u32, key: &str) -> EmittedEvent {
    EmittedEvent {
        id: EventId::new(index, position),
        time_ms: index * 10,
        key: key.into(),
        data: Vec::new(),
    }
}

/// Applies the entry at `index` with this many events of a key.
fn apply(events: &Events, index: LogIndex, count: u32, key: &str) {
    let emitted = (0..count).map(|position| event(index, position, key));
    events.push(emitted.collect());
    events.advance(index);
}

fn id(text: &str) -> EventId {
    text.parse().unwrap()
}

/// The ids of all events that the reader can read now. A gap appears as `missed ID`.
async fn drain(reader: &mut EventReader) -> Vec<String> {
    let mut found = Vec::new();
    while let Some(news) = reader.next(Duration::ZERO).await {
        match news {
            EventNews::Missed(after) => found.push(format!("missed {after}")),
            EventNews::Events(events) => {
                found.extend(events.iter().map(|event| event.id.to_string()));
            }
        }
    }
    found
}

fn reader_after(events: &Events, from: &str) -> EventReader {
    events.read(Some(id(from)), KeyRange::prefix("")).unwrap()
}

fn gone_after(events: &Events, from: &str) -> EventsGone {
    let reader = events.read(Some(id(from)), KeyRange::prefix(""));
    reader.unwrap_err()
}

/// An event with this many bytes of data.
fn sized(index: LogIndex, bytes: usize) -> EmittedEvent {
    let data = vec![0; bytes];
    EmittedEvent {
        data,
        ..event(index, 0, "a")
    }
}

async fn after(events: &Events, from: &str) -> Vec<String> {
    drain(&mut reader_after(events, from)).await
}

#[test]
fn event_ids_round_trip_as_text_and_sort_in_log_order() {
    for text in ["0.0", "7.12", "18446744073709551615.0", "9"] {
        assert_eq!(id(text).to_string(), text);
    }
    assert!(id("7.0") < id("7.1") && id("7.1") < id("7") && id("7") < id("8.0"));
    for bad in ["", ".", "1.", ".1", "-1", "+1", "1.+2", "1.2.3", "x", " 1"] {
        assert_eq!(bad.parse::<EventId>(), Err(InvalidEventId), "{bad}");
    }
}

#[tokio::test]
async fn a_reader_gets_the_events_after_its_start_id_in_order() {
    let events = Events::with(ROOMY);
    apply(&events, 3, 2, "a");
    apply(&events, 5, 3, "a");
    assert_eq!(
        after(&events, "0").await,
        ["3.0", "3.1", "5.0", "5.1", "5.2"]
    );
    assert_eq!(after(&events, "3.0").await, ["3.1", "5.0", "5.1", "5.2"]);
    assert_eq!(after(&events, "3").await, ["5.0", "5.1", "5.2"]);
    // An id from a node that is ahead of this one.
    let mut ahead = reader_after(&events, "6.0");
    assert!(drain(&mut ahead).await.is_empty());
    apply(&events, 6, 2, "a");
    assert_eq!(drain(&mut ahead).await, ["6.1"]);
}

#[tokio::test]
async fn a_reader_without_an_id_gets_only_new_events() {
    let events = Events::with(ROOMY);
    apply(&events, 3, 2, "a");
    let mut reader = events.read(None, KeyRange::prefix("")).unwrap();
    assert!(drain(&mut reader).await.is_empty());
    apply(&events, 4, 1, "a");
    assert_eq!(drain(&mut reader).await, ["4.0"]);
}

#[tokio::test]
async fn a_reader_that_waits_is_woken() {
    let events = Events::with(ROOMY);
    let mut reader = events.read(None, KeyRange::prefix("")).unwrap();
    // `join` starts the wait first. The timeout is so long that only the event can end it.
    let waits = reader.next(Duration::from_secs(3_600));
    let (news, ()) = futures::future::join(waits, async { apply(&events, 1, 1, "a") }).await;
    assert_eq!(
        news,
        Some(EventNews::Events(vec![Arc::new(event(1, 0, "a"))]))
    );
}

#[tokio::test]
async fn events_of_entries_that_are_applied_again_are_ignored() {
    let events = Events::with(ROOMY);
    apply(&events, 3, 2, "a");
    apply(&events, 4, 0, "a");
    // The same entries in another batch, as after a restart.
    let replayed = [event(3, 0, "a"), event(3, 1, "a"), event(4, 0, "a")];
    events.push(replayed.into());
    events.advance(4);
    apply(&events, 5, 1, "a");
    assert_eq!(after(&events, "0").await, ["3.0", "3.1", "5.0"]);
}

#[tokio::test]
async fn the_oldest_events_are_dropped_above_the_maximum_number() {
    let events = Events::with(RingLimits { events: 3, ..ROOMY });
    apply(&events, 1, 2, "a");
    assert_eq!(after(&events, "0").await, ["1.0", "1.1"]);
    apply(&events, 2, 2, "a");
    let gone = gone_after(&events, "0");
    assert_eq!(gone.oldest, id("1.0"));
    assert!(gone.to_string().ends_with("is 1.0"), "{gone}");
    assert_eq!(after(&events, "1.0").await, ["1.1", "2.0", "2.1"]);
}

#[tokio::test]
async fn the_oldest_events_are_dropped_above_the_maximum_size() {
    let big = |index| sized(index, 400);
    let limits = RingLimits {
        bytes: 2 * big(1).size() + 10,
        ..ROOMY
    };
    let events = Events::with(limits);
    events.push(vec![big(1), big(2), big(3)]);
    assert_eq!(after(&events, "1.0").await, ["2.0", "3.0"]);
    assert!(events.read(Some(id("0")), KeyRange::prefix("")).is_err());
    // An event larger than the ring is dropped as well.
    events.push(vec![sized(4, 2_000)]);
    let gone = gone_after(&events, "3.0");
    assert_eq!(gone.oldest, id("4.0"));
    assert_eq!(events.0.ring.read().bytes, 0);
}

#[tokio::test]
async fn a_slow_reader_is_told_once_that_it_missed_events_and_then_continues() {
    let events = Events::with(RingLimits { events: 2, ..ROOMY });
    let mut reader = events.read(None, KeyRange::prefix("")).unwrap();
    apply(&events, 1, 5, "a");
    assert_eq!(drain(&mut reader).await, ["missed 1.2", "1.3", "1.4"]);
    apply(&events, 2, 1, "a");
    assert_eq!(drain(&mut reader).await, ["2.0"]);
}

#[tokio::test]
async fn installing_a_snapshot_that_skips_entries_makes_readers_report_missed_events() {
    let events = Events::with(ROOMY);
    apply(&events, 3, 1, "a");
    let mut reader = reader_after(&events, "0");
    assert_eq!(drain(&mut reader).await, ["3.0"]);
    events.jump(9);
    assert_eq!(drain(&mut reader).await, ["missed 9"]);
    assert_eq!(gone_after(&events, "9.5").oldest, id("9"));
    apply(&events, 10, 1, "a");
    assert_eq!(drain(&mut reader).await, ["10.0"]);
    assert_eq!(after(&events, "9").await, ["10.0"]);
}

#[tokio::test]
async fn installing_a_snapshot_of_already_applied_entries_loses_no_events() {
    let events = Events::with(ROOMY);
    apply(&events, 3, 1, "a");
    apply(&events, 4, 0, "a");
    events.jump(3);
    events.jump(4);
    assert_eq!(after(&events, "0").await, ["3.0"]);
}

#[tokio::test]
async fn a_reader_gets_the_events_of_its_keys_and_its_cursor_moves_past_others() {
    let events = Events::with(RingLimits {
        events: 10 * READ_EVENTS,
        bytes: 16 << 20,
    });
    apply(&events, 1, 1, "lock");
    // More events than a single read returns.
    let many = u32::try_from(3 * READ_EVENTS).unwrap();
    apply(&events, 2, many, "locks");
    apply(&events, 3, 1, "lock");
    apply(&events, 4, 1, "Lock");
    apply(&events, 5, 0, "lock");
    let key = KeyRange::key("lock");
    let mut reader = events.read(Some(id("0")), key).unwrap();
    assert_eq!(drain(&mut reader).await, ["1.0", "3.0"]);
    // The cursor also moves past entries without events.
    assert_eq!(reader.cursor(), id("5"));
    apply(&events, 6, 0, "lock");
    assert!(drain(&mut reader).await.is_empty());
    assert_eq!(reader.cursor(), id("6"));
}

#[tokio::test]
async fn one_read_returns_a_bounded_number_of_bytes() {
    let events = Events::with(RING);
    let big = |index| sized(index, READ_BYTES / 2);
    events.push((1..=4).map(big).collect());
    let mut reader = reader_after(&events, "0");
    let Some(EventNews::Events(first)) = reader.next(Duration::ZERO).await else {
        panic!("there are events");
    };
    assert_eq!(first.len(), 2);
    assert_eq!(drain(&mut reader).await, ["3.0", "4.0"]);
}
