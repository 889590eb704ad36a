//! Schedules in plans, dry runs and the status.

use rkv_types::clock::Time;

use super::*;

const PAST: &str = "1970-01-01T00:00:01.000Z";
const FUTURE: &str = "2030-01-01T00:00:00.000Z";

const NOW: Time = Time {
    wall_ms: 5_000,
    steady_ms: 0,
};

/// A service with the schedule `digest`, whose row stays if the version has no schedule.
fn version(cron: Option<&str>, last: Option<&str>, next: &str) -> Service<View> {
    let timer = json!({ "next": { "fields": ["next"], "timer": true } });
    let schema = match cron {
        Some(cron) => json!({
            "tables": { "_schedules": { "key": ["name"], "row": {}, "indexes": timer } },
            "schedules": { "digest": { "cron": cron } },
            "changes": ["new table _schedules"],
        }),
        None => json!({ "changes": ["the table _schedules is removed, and its rows stay"] }),
    };
    let row = json!({ "name": "digest", "cron": "", "last": last, "next": next }).to_string();
    let entry = json!([next, "digest"]).to_string();
    let catalog = r#"{"tables":{"_schedules":{"id":1,"indexes":{"next":2}}}}"#;
    let pairs = [(1, r#"["digest"]"#, row.as_str()), (2, entry.as_str(), "")];
    service(&schema, catalog, &pairs)
}

#[test]
fn a_plan_lists_schedule_changes_without_requiring_confirmation() {
    let missed = "new schedule digest: `a`, in UTC. It has missed a run, and runs at once";
    for (old, new, next, expected) in [
        (None, Some("a"), FUTURE, "new schedule digest: `a`, in UTC"),
        (None, Some("a"), PAST, missed),
        (
            Some("a"),
            Some("b"),
            FUTURE,
            "the schedule digest changes from `a` to `b`",
        ),
        (Some("a"), None, PAST, "the schedule digest is removed"),
    ] {
        let [before, after] = [old, new].map(|cron| version(cron, None, next));
        let outlook = json!(
            ActivationPlan::between(Some(&before), &after, NOW)
                .unwrap()
                .outlook
        );
        assert_eq!(outlook["changes"], json!([expected]));
        assert_eq!(outlook["effects"], json!([]));
        assert_eq!(outlook["types_changed"], false);
        assert_eq!(after.catalog.unused(&after.schema).count(), 0);
    }
}

#[test]
fn a_rollback_plan_lists_the_schedules_that_would_run_again() {
    let present = version(Some("a"), Some(PAST), FUTURE);
    let plan = Setback::between(&present, &version(Some("a"), None, PAST), NOW, true).unwrap();
    assert_eq!(
        plan.effects,
        ["schedule digest: runs AGAIN at once, although it has run since"]
    );
}

#[test]
fn comparing_two_module_versions_ignores_a_schedule_only_if_it_was_changed_or_removed() {
    for (cron, keys) in [(Some("a"), 0), (Some("b"), 2), (None, 2)] {
        let [old, new] = [Some("a"), cron].map(|cron| version(cron, None, FUTURE).pairs);
        let versions = Versions::new(old.clone(), new).unwrap();
        assert_eq!(versions.rescheduled().keys(&old).unwrap().len(), keys);
    }
}

#[test]
fn schedule_status_shows_last_and_next_run_and_whether_its_timer_is_failing() {
    let schema = json!({ "schedules": { "a": { "cron": "1" }, "b": { "cron": "2" } } });
    let row = json!({ "name": "a", "cron": "1", "last": PAST, "next": FUTURE }).to_string();
    let timers =
        br#"{"retries":{"next":[{"table":"_schedules","key":["a"]},{"table":"t","key":["b"]}]}}"#;
    let timers = Timers::parse(Some(timers), true).unwrap();
    let schedules = (parsed(&schema).unwrap()).schedules([row.as_bytes()].into_iter(), &timers);
    let expected = json!({
        "a": { "cron": "1", "last": PAST, "next": FUTURE, "failing": true },
        "b": { "cron": "2", "last": null, "next": null, "failing": false },
    });
    assert_eq!(json!(schedules), expected);
}
