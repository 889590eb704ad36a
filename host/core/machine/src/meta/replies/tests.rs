use rkv_types::TrapKind;

use super::*;

fn response(text: &str) -> Reply {
    Reply::Response(Bytes::copy_from_slice(text.as_bytes()))
}

fn filler(bytes: usize) -> Reply {
    response(&"x".repeat(bytes))
}

fn refused() -> Reply {
    let message = "no".to_owned();
    Reply::Refused(Failure { code: 3, message })
}

#[test]
fn a_repeated_command_has_the_same_reply_for_ten_minutes() {
    let mut replies = KnownReplies::default();
    assert_eq!(replies.find("k", b"set", 0), None);
    replies.add("k", b"set", (7, 1_000), &response("done"), Rules::of(5));
    let find = |command, steady_ms| replies.find("k", command, steady_ms);
    assert_eq!(find(b"set", 1_000 + KEPT_MS - 1), Some(response("done")));
    assert_eq!(find(b"other", 1_000), Some(Reply::KeyReused));
    assert_eq!(find(b"set", 1_000 + KEPT_MS), None);
}

#[test]
fn old_replies_are_dropped_by_age_and_by_size() {
    let mut replies = KnownReplies::default();
    replies.add("old", b"", (1, 0), &response(""), Rules::of(5));
    replies.add("new", b"", (2, KEPT_MS), &response(""), Rules::of(5));
    assert_eq!(replies.by_key.len(), 1);
    let large = filler(MAX_RESPONSE_BYTES);
    for index in 3..3_000 {
        let key = index.to_string();
        replies.add(&key, b"", (index, KEPT_MS), &large, Rules::of(5));
    }
    assert!(replies.bytes <= MAX_BYTES && replies.by_key.len() > 400);
    assert_eq!(replies.by_key.len(), replies.by_index.len());
    assert_eq!(replies.find("new", b"", KEPT_MS), None);
    replies.truncate(0);
    assert_eq!(replies, KnownReplies::default());
}

#[test]
fn a_retry_gets_already_applied_if_the_response_was_too_large_to_keep() {
    let mut replies = KnownReplies::default();
    let large = filler(MAX_RESPONSE_BYTES + 1);
    replies.add("k", b"", (7, 0), &large, Rules::of(5));
    let known = replies.find("k", b"", 0);
    assert_eq!(known, Some(Reply::AlreadyApplied { index: 7 }));
}

#[test]
fn stored_replies_round_trip_through_encoding() {
    let mut replies = KnownReplies::default();
    let others = [
        refused(),
        Reply::Trapped(TrapKind::OutOfFuel),
        filler(MAX_RESPONSE_BYTES + 1),
    ];
    let many = (0..2_500).map(|number| response(&number.to_string()));
    for (reply, index) in others.into_iter().chain(many).zip(1..) {
        let key = format!("key {index}");
        replies.add(&key, b"c", (index, index), &reply, Rules::of(5));
    }
    let messages = replies.to_messages();
    assert_eq!(messages.len(), 3);
    assert_eq!(KnownReplies::read(messages, &[]), Ok(replies));
}

#[test]
fn the_reply_that_no_module_is_active_is_not_stored_for_deduplication() {
    let mut replies = KnownReplies::default();
    replies.add("k", b"", (1, 0), &Reply::NoModule, Rules::of(5));
    assert_eq!(replies, KnownReplies::default());
}

#[test]
fn an_idempotency_key_still_deduplicates_after_its_response_is_evicted() {
    let mut replies = KnownReplies::default();
    let trapped = Reply::Trapped(TrapKind::OutOfFuel);
    replies.add("applied", b"add", (1, 0), &response("1"), Rules::NEWEST);
    replies.add("refused", b"add", (2, 0), &refused(), Rules::NEWEST);
    replies.add("trapped", b"add", (3, 0), &trapped, Rules::NEWEST);
    let large = filler(15_000);
    for index in 4..804 {
        replies.add(&index.to_string(), b"", (index, 0), &large, Rules::NEWEST);
    }
    let read = KnownReplies::read(replies.to_messages(), &replies.bare_keys()).unwrap();
    assert_eq!(read, replies);
    let find = |key, command| read.find(key, command, KEPT_MS - 1);
    assert_eq!(
        find("applied", b"add"),
        Some(Reply::AlreadyApplied { index: 1 })
    );
    assert!(matches!(
        find("refused", b"add"),
        Some(Reply::Refused(Failure { code: 3, .. }))
    ));
    assert_eq!(find("trapped", b"add"), Some(trapped));
    assert_eq!(find("applied", b"other"), Some(Reply::KeyReused));
    assert_eq!(read.find("applied", b"add", KEPT_MS), None);
    replies.truncate(2);
    assert!(replies.find("applied", b"add", 0).is_some());
    assert_eq!(replies.find("refused", b"add", 0), None);
}

#[test]
#[ignore = "needs much time"]
fn a_full_idempotency_table_keeps_each_key_for_at_least_a_minute() {
    let mut replies = KnownReplies::default();
    let (mut index, empty) = (0, response(""));
    // 25,000 a second.
    while !replies.is_full(index / 25) {
        let key = index.to_string();
        replies.add(&key, b"", (index, index / 25), &empty, Rules::NEWEST);
        index += 1;
    }
    assert!(index >= 20_000 * GUARANTEED_MS / 1_000);
    assert!(replies.find("0", b"", GUARANTEED_MS - 1).is_some());
    assert!(!replies.is_full(GUARANTEED_MS));
    let late = (index, 3 * GUARANTEED_MS);
    replies.add("late", b"", late, &empty, Rules::NEWEST);
    assert_eq!(replies.by_key.len() + replies.bare.len(), ROOM);
}
