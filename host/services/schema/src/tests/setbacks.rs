//! The plan of a return to the rollback state.

use rkv_types::clock::Time;

use super::*;

const NOW: Time = Time {
    wall_ms: 0,
    steady_ms: 100,
};

/// A service with the table 1, its timer 2, and the outbox 3, which has got `sent` messages.
fn shop(stable_ids: bool, sent: u64, pairs: &[(u32, &str, &str)]) -> Service<View> {
    let timer = json!({ "due": { "fields": ["due"], "timer": true } });
    let mut schema = json!({
        "tables": {
            "orders": { "key": ["id"], "row": {}, "indexes": timer, "stored": "carts" },
            "charge": { "key": ["number"], "row": {} },
        },
        "outboxes": { "charge": {} },
    });
    if stable_ids {
        schema["outboxes"]["charge"]["stable_ids"] = true.into();
    }
    let catalog = r#"{"tables":{"carts":{"id":1,"indexes":{"due":2}},"charge":{"id":3}}}"#;
    let sent = sent.to_string();
    let counter = [(0, r#"["id",3]"#, sent.as_str())];
    service(&schema, catalog, &[pairs, &counter[..]].concat())
}

#[test]
fn a_rollback_plan_counts_the_affected_rows_timers_and_outbox_messages() {
    let kept = [
        (1, "[1]", "same"),
        (1, "[2]", "old"),
        (1, "[3]", "deleted since"),
        (2, "[100,2]", ""),
        (2, "[101,3]", ""),
        (2, "[900,1]", ""),
        (3, "[1]", r#"{"id":"a"}"#),
        (3, "[2]", r#"{"id":"b","attempts":0}"#),
    ];
    let present = [
        (1, "[1]", "same"),
        (1, "[2]", "new"),
        (1, "[4]", "added"),
        (1, "[5]", "added"),
        (2, "[500,4]", ""),
        (2, "[900,1]", ""),
        (3, "[2]", r#"{"id":"b","attempts":1}"#),
        (3, "[6]", r#"{"id":"f"}"#),
    ];
    let (present, kept) = (shop(true, 6, &present), shop(true, 2, &kept));
    let plan = Setback::between(&present, &kept, NOW, true).unwrap();
    let expected = [
        "outbox charge: delivers 1 message AGAIN, already acknowledged or deleted, under the same id",
        "outbox charge: cannot recall 3 messages sent and delivered since",
        "outbox charge: discards 1 message not yet acknowledged",
        "timer orders.due: runs AGAIN at once for 1 row, where it has run or was cancelled since",
        "timer orders.due: returns to its earlier setting for 1 row",
        "timer orders.due: loses its present setting for 1 row",
        "table orders: removes 2 rows",
        "table orders: brings back 1 row",
        "table orders: reverts 1 row",
        "a timer that runs again repeats the ids of its messages only if both versions send these in the same order, and \
         choose the same ids. Otherwise stop the relays first",
    ];
    assert_eq!(plan.effects, expected);
    assert!(plan.warnings.is_empty(), "{plan:?}");
    let unchanged = Setback::between(&kept, &kept, NOW, true).unwrap();
    assert_eq!(unchanged, Setback::default());
}

#[test]
fn a_rollback_plan_treats_outbox_messages_with_the_same_key_but_different_ids_as_distinct() {
    let present = shop(true, 9, &[(3, "[1]", r#"{"id":"a"}"#)]);
    let kept = shop(true, 1, &[(3, "[1]", r#"{"id":"b"}"#)]);
    let plan = Setback::between(&present, &kept, NOW, false).unwrap();
    let expected = [
        "outbox charge: delivers 1 message of the rollback state, perhaps again, under the same id",
        "outbox charge: discards 1 message not yet acknowledged",
    ];
    assert_eq!(plan.effects, expected);
}

#[test]
fn a_rollback_plan_warns_if_a_timer_would_run_again_and_generate_different_ids() {
    for (stable_ids, entry, warns) in [
        ([true, true], "[50,1]", false),
        ([false, true], "[50,1]", true),
        ([true, false], "[50,1]", true),
        ([false, false], "[500,1]", false),
        ([false, false], r#"["1969-12-31T00:00:00.000Z",1]"#, true),
        ([false, false], r#"["2027-01-01T00:00:00.000Z",1]"#, false),
    ] {
        let present = shop(stable_ids[0], 0, &[]);
        let kept = shop(stable_ids[1], 0, &[(2, entry, "")]);
        let plan = Setback::between(&present, &kept, NOW, true).unwrap();
        let has_warning = plan.warnings.iter().any(|line| line.contains("NEW ids"));
        assert_eq!(has_warning, warns, "{stable_ids:?} {entry}");
    }
}
