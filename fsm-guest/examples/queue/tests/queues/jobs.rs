//! Jobs are taken in order, come back if their worker is silent or fails, and end as dead letters.

use std::collections::BTreeMap;

use rkv_example_queue::failure::*;
use rkv_example_queue::{Counts, Page, QueueEvent, Queues};
use rkv_tables::Machine;
use rkv_tables::failure::MALFORMED;
use rkv_tables::rkv_fsm::stored::Span;
use rkv_tables::rkv_fsm::stored::testing::Host;
use rkv_tables::rkv_fsm::testing::context;
use rkv_tables::rkv_fsm::{Context, Event};

/// A state machine and the log index of its last command.
#[derive(Default)]
struct Cluster {
    queues: Host<Machine<Queues>>,
    index: u64,
    /// The events since the last look, such as `mail/dead #17: no route`.
    events: Vec<String>,
}

impl Cluster {
    fn now(&self, steady_ms: u64) -> Context {
        Context {
            steady_ms,
            ..context(self.index)
        }
    }

    /// Applies a command, or a tick if it is empty.
    fn try_apply(&mut self, steady_ms: u64, command: &str) -> Result<String, u32> {
        self.index += 1;
        let now = self.now(steady_ms);
        let outcome = self.queues.apply(now, command);
        self.events.extend(outcome.events.iter().map(text));
        let reply = outcome.response.map_err(|failure| failure.code)?;
        Ok(String::from_utf8(reply).expect("UTF-8"))
    }

    fn apply(&mut self, steady_ms: u64, command: &str) -> String {
        let reply = self.try_apply(steady_ms, command);
        reply.unwrap_or_else(|code| panic!("{command} was refused with {code}"))
    }

    fn query(&self, steady_ms: u64, query: &str) -> String {
        let answer = self.queues.query(&self.now(steady_ms), query);
        String::from_utf8(answer.expect("an answer")).expect("UTF-8")
    }

    /// Takes up to ten jobs of the default queue, and returns their payloads.
    fn take(&mut self, steady_ms: u64) -> Vec<String> {
        let taken = self.apply(steady_ms, r#"{"take":{"worker":"w","n":10}}"#);
        let taken: Page = serde_json::from_str(&taken).expect("jobs");
        let payloads = taken.jobs.iter().map(|job| job.payload.get().to_owned());
        payloads.collect()
    }

    /// The rows and entries of all tables and indexes, whose numbers begin at 1.
    fn rows(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.queues.map().scan(Span::prefix([0x15])).collect()
    }

    fn events(&mut self) -> Vec<String> {
        std::mem::take(&mut self.events)
    }
}

fn text(event: &Event) -> String {
    let QueueEvent { id, error, .. } = serde_json::from_slice(&event.data).expect("JSON");
    format!("{} {id}: {error}", String::from_utf8_lossy(&event.key))
}

const TAKE: &str = r#"{"take":{"worker":"w"}}"#;
const NOTHING: &str = r#"{"jobs":[]}"#;

#[test]
fn a_job_is_delivered_to_one_worker_and_removed_when_done() {
    let mut cluster = Cluster::default();
    let added = cluster.apply(0, r#"{"add":{"payload":{"to":"ann"}}}"#);
    assert_eq!(added, r##"{"added":true,"id":"#1","state":"ready"}"##);
    assert_eq!(
        cluster.apply(0, TAKE),
        r##"{"jobs":[{"id":"#1","queue":"default","state":"taken","ready_after_ms":30000,"token":2,"worker":"w","priority":0,"tried":1,"tries":5,"error":"","payload":{"to":"ann"}}]}"##
    );
    assert_eq!(cluster.apply(0, TAKE), NOTHING);
    assert_eq!(
        cluster.query(10, r##"{"job":{"id":"#1"}}"##),
        r##"{"id":"#1","queue":"default","state":"taken","ready_after_ms":29990,"token":2,"worker":"w","priority":0,"tried":1,"tries":5,"error":"","payload":{"to":"ann"}}"##
    );
    let done = cluster.apply(0, r##"{"done":{"id":"#1","token":2}}"##);
    assert_eq!(done, r##"{"id":"#1","state":"done"}"##);
    assert_eq!(cluster.query(0, r##"{"job":{"id":"#1"}}"##), "null");
    assert_eq!(cluster.query(0, r#"{"queues":{}}"#), "{}");
    assert_eq!(cluster.apply(30_000, TAKE), NOTHING);
    assert!(cluster.rows().is_empty());
}

#[test]
fn higher_priorities_come_first_and_then_older_jobs() {
    let mut cluster = Cluster::default();
    for (payload, priority) in [(1, 0), (2, 5), (3, -1), (4, 5), (5, 0)] {
        let add = format!(r#"{{"add":{{"payload":{payload},"priority":{priority}}}}}"#);
        cluster.apply(0, &add);
    }
    cluster.apply(0, r#"{"add":{"payload":6,"queue":"other","priority":9}}"#);
    // The first two come back, and keep their places.
    cluster.apply(0, r#"{"take":{"worker":"w","n":2,"visible_after_ms":10}}"#);
    assert_eq!(cluster.take(9), ["1", "5", "3"]);
    assert_eq!(cluster.take(10), ["2", "4"]);
    assert_eq!(
        cluster.query(10, r#"{"queues":{}}"#),
        r#"{"default":{"ready":0,"delayed":0,"taken":5,"dead":0},"other":{"ready":1,"delayed":0,"taken":0,"dead":0}}"#
    );
    assert_eq!(
        cluster.query(10, r#"{"queues":{"after":"default"}}"#),
        r#"{"other":{"ready":1,"delayed":0,"taken":0,"dead":0}}"#
    );
}

#[test]
fn a_delayed_job_is_ready_on_time_without_a_command() {
    let mut cluster = Cluster::default();
    let added = cluster.apply(1000, r#"{"add":{"payload":1,"delay_ms":500}}"#);
    assert_eq!(
        added,
        r##"{"added":true,"id":"#1","state":"delayed","ready_after_ms":500}"##
    );
    assert_eq!(cluster.queues.wake_ms(), Some(1500));
    assert_eq!(cluster.apply(1499, TAKE), NOTHING);
    assert_eq!(cluster.events(), [""; 0]);
    cluster.apply(1500, "");
    assert_eq!(cluster.events(), ["default/ready #1: "]);
    assert_eq!(cluster.queues.wake_ms(), None);
    assert_eq!(cluster.take(1500), ["1"]);
}

#[test]
fn a_job_is_redelivered_after_its_visibility_timeout_and_the_old_token_is_refused() {
    let mut cluster = Cluster::default();
    cluster.apply(0, r#"{"add":{"payload":1}}"#);
    cluster.apply(0, r#"{"take":{"worker":"slow","visible_after_ms":100}}"#);
    let extend = r##"{"extend":{"id":"#1","token":2,"visible_after_ms":100}}"##;
    assert_eq!(
        cluster.apply(99, extend),
        r##"{"id":"#1","state":"taken","ready_after_ms":100}"##
    );
    assert_eq!(cluster.take(198), [""; 0]);
    assert_eq!(cluster.take(199), ["1"]);
    for command in [
        extend,
        r##"{"done":{"id":"#1","token":2}}"##,
        r##"{"fail":{"id":"#1","token":2,"error":"x"}}"##,
    ] {
        assert_eq!(cluster.try_apply(200, command), Err(LOST));
    }
    cluster.apply(200, r##"{"done":{"id":"#1","token":5}}"##);
}

#[test]
fn a_job_whose_tries_are_used_up_is_a_dead_letter() {
    let mut cluster = Cluster::default();
    cluster.apply(0, r#"{"add":{"payload":1,"id":"a","tries":2}}"#);
    cluster.apply(0, TAKE);
    cluster.apply(30_000, TAKE);
    let silent = "default/ready a: \"w\" was silent for too long";
    assert_eq!(cluster.events(), ["default/ready a: ", silent]);
    let fail = r#"{"fail":{"id":"a","token":3,"error":"no route"}}"#;
    assert_eq!(cluster.apply(30_001, fail), r#"{"id":"a","state":"dead"}"#);
    assert_eq!(cluster.events(), ["default/dead a: no route"]);
    assert_eq!(cluster.apply(90_000, TAKE), NOTHING);
    assert_eq!(
        cluster.query(90_000, r#"{"dead":{}}"#),
        r#"{"jobs":[{"id":"a","queue":"default","state":"dead","token":3,"worker":"w","priority":0,"tried":2,"tries":2,"error":"no route","payload":1}]}"#
    );

    let requeue = r#"{"requeue":{"id":"a"}}"#;
    assert_eq!(
        cluster.apply(90_000, requeue),
        r#"{"id":"a","state":"ready"}"#
    );
    assert_eq!(cluster.try_apply(90_000, requeue), Err(WRONG_STATE));
    assert_eq!(cluster.events(), ["default/ready a: no route"]);
    // It has both tries again. The second worker is silent.
    cluster.apply(90_000, TAKE);
    cluster.apply(120_000, TAKE);
    cluster.apply(150_000, "");
    let dead = "default/dead a: \"w\" was silent for too long";
    assert_eq!(cluster.events(), [silent, dead]);
    let delete = r#"{"delete":{"id":"a"}}"#;
    assert_eq!(
        cluster.apply(150_000, delete),
        r#"{"id":"a","state":"deleted"}"#
    );
    assert_eq!(cluster.try_apply(150_000, delete), Err(NO_JOB));
    assert!(cluster.rows().is_empty());
}

#[test]
fn dead_letters_come_in_pages() {
    let mut cluster = Cluster::default();
    for _ in 0..150 {
        cluster.apply(0, r#"{"add":{"payload":1,"tries":1}}"#);
    }
    cluster.apply(0, r#"{"take":{"worker":"w","n":100}}"#);
    cluster.apply(0, r#"{"take":{"worker":"w","n":100}}"#);
    cluster.apply(30_000, "");
    let mut after = 0;
    for (first, length, next) in [("#1", 100, Some(100)), ("#101", 50, None)] {
        let page = cluster.query(0, &format!(r#"{{"dead":{{"after":{after}}}}}"#));
        let page: Page = serde_json::from_str(&page).expect("a page");
        assert_eq!((&page.jobs[0].id[..], page.jobs.len()), (first, length));
        assert_eq!(page.next, next);
        after = page.next.unwrap_or(0);
    }
}

#[test]
fn a_failed_job_waits_longer_after_each_try() {
    let mut cluster = Cluster::default();
    cluster.apply(0, r#"{"add":{"payload":1,"id":"a","tries":20}}"#);
    let mut ms = 0;
    for tried in 1..20 {
        assert_eq!(cluster.take(ms), ["1"]);
        let token = cluster.index;
        let fail = format!(r#"{{"fail":{{"id":"a","token":{token},"error":"x"}}}}"#);
        let delay_ms = (1000 << (tried - 1)).min(3_600_000);
        assert_eq!(
            cluster.apply(ms, &fail),
            format!(r#"{{"id":"a","state":"delayed","ready_after_ms":{delay_ms}}}"#)
        );
        ms += delay_ms;
    }
    cluster.apply(ms, r#"{"add":{"payload":2,"id":"b"}}"#);
    assert_eq!(cluster.take(ms), ["1", "2"]);
    let token = cluster.index;
    let fail = format!(r#"{{"fail":{{"id":"b","token":{token},"error":"x","delay_ms":0}}}}"#);
    assert_eq!(cluster.apply(ms, &fail), r#"{"id":"b","state":"ready"}"#);
}

#[test]
fn a_job_id_is_deduplicated_until_ten_minutes_after_the_job_is_done() {
    let mut cluster = Cluster::default();
    let add = r#"{"add":{"payload":1,"id":"order 7"}}"#;
    let again = |state: &str| format!(r#"{{"added":false,"id":"order 7","state":{state}}}"#);
    let new = r#"{"added":true,"id":"order 7","state":"ready"}"#;
    assert_eq!(cluster.apply(0, add), new);
    assert_eq!(cluster.apply(0, add), again(r#""ready""#));
    assert_eq!(cluster.take(0), ["1"]);
    let taken = again(r#""taken","ready_after_ms":30000"#);
    assert_eq!(cluster.apply(0, add), taken);
    cluster.apply(5, r#"{"done":{"id":"order 7","token":3}}"#);
    assert_eq!(cluster.apply(600_004, add), again(r#""done""#));
    assert_eq!(cluster.take(600_004), [""; 0]);
    assert_eq!(cluster.apply(600_005, add), new);
}

#[test]
fn a_ready_event_is_emitted_only_when_the_queue_had_no_ready_job() {
    let mut cluster = Cluster::default();
    let add = r#"{"add":{"payload":1}}"#;
    cluster.apply(0, add);
    cluster.apply(0, add);
    cluster.apply(0, TAKE);
    cluster.apply(0, add);
    assert_eq!(cluster.events(), ["default/ready #1: "]);
    assert_eq!(cluster.take(0).len(), 2);
    cluster.apply(0, add);
    assert_eq!(cluster.events(), ["default/ready #6: "]);

    let add = r#"{"add":{"payload":1,"queue":"mail"}}"#;
    let events = cluster.queues.apply(context(7), add).events;
    assert_eq!(events[0].key, b"mail/ready");
    assert_eq!(
        String::from_utf8_lossy(&events[0].data),
        r##"{"event":"ready","queue":"mail","id":"#7","error":""}"##
    );
}

#[test]
fn payloads_are_returned_byte_for_byte() {
    let mut cluster = Cluster::default();
    let payloads = [
        "null",
        "12345678901234567890123.450",
        r#"{"b":[], "a":"\u00e9 é","b":1}"#,
    ];
    for payload in payloads {
        cluster.apply(0, &format!(r#"{{"add":{{"payload":{payload}}}}}"#));
    }
    assert_eq!(cluster.take(0), payloads);
}

#[test]
fn refused_commands_have_the_documented_codes_and_change_nothing() {
    let mut cluster = Cluster::default();
    cluster.apply(0, r#"{"add":{"payload":1,"id":"taken"}}"#);
    cluster.apply(0, TAKE);
    cluster.apply(0, r#"{"add":{"payload":1,"id":"ready"}}"#);
    let before = cluster.rows();
    let long = "x".repeat(257);
    let add = |fields: &str| format!(r#"{{"add":{{"payload":1,{fields}}}}}"#);
    let payload = |payload: &str| format!(r#"{{"add":{{"payload":{payload}}}}}"#);
    let take = |fields: &str| format!(r#"{{"take":{{"worker":"w",{fields}}}}}"#);
    let mut refuses = |code, command: &str| {
        assert_eq!(cluster.try_apply(10, command), Err(code), "{command}");
        assert!(cluster.rows() == before, "{command}");
    };
    refuses(NO_JOB, r#"{"requeue":{"id":"no"}}"#);
    refuses(NO_JOB, r##"{"delete":{"id":"#9"}}"##);
    refuses(LOST, r#"{"done":{"id":"taken","token":1}}"#);
    refuses(LOST, r#"{"done":{"id":"ready","token":0}}"#);
    refuses(WRONG_STATE, r#"{"requeue":{"id":"ready"}}"#);
    refuses(WRONG_STATE, r#"{"delete":{"id":"taken"}}"#);
    refuses(BAD_NAME, &add(r#""queue":"""#));
    refuses(BAD_NAME, &add(&format!(r#""queue":"{long}""#)));
    refuses(BAD_NAME, &add(r#""id":"""#));
    refuses(BAD_NAME, &add(r##""id":"#1""##));
    refuses(BAD_NAME, &add(&format!(r#""id":"{long}""#)));
    refuses(BAD_NAME, r#"{"take":{"worker":""}}"#);
    let too_short = r#"{"extend":{"id":"taken","token":2,"visible_after_ms":0}}"#;
    refuses(BAD_TIME, too_short);
    let too_long = r#"{"fail":{"id":"taken","token":2,"error":"","delay_ms":31536000001}}"#;
    refuses(BAD_TIME, too_long);
    refuses(BAD_TIME, &add(r#""delay_ms":31536000001"#));
    refuses(BAD_TIME, &take(r#""visible_after_ms":0"#));
    refuses(BAD_TIME, &take(r#""visible_after_ms":86400001"#));
    refuses(BAD_NUMBER, &add(r#""tries":0"#));
    refuses(BAD_NUMBER, &add(r#""tries":1001"#));
    refuses(BAD_NUMBER, &take(r#""n":0"#));
    refuses(BAD_NUMBER, &take(r#""n":101"#));
    let too_large = format!(r#""{}""#, "x".repeat(256 << 10));
    let too_deep = "[".repeat(125) + &"]".repeat(125);
    for json in [&*too_large, &*too_deep, "1e999", r#""\ud800""#] {
        refuses(BAD_PAYLOAD, &payload(json));
    }
    refuses(MALFORMED, &add(r#""size":1"#));
    refuses(MALFORMED, &take(r#""size":1"#));
    refuses(MALFORMED, r#"{"delete":{"id":"ready","force":true}}"#);
    refuses(MALFORMED, r#"{"add":{}}"#);
    refuses(MALFORMED, &payload("{"));
    refuses(MALFORMED, r#"{"purge":{}}"#);
    // The highest values that are allowed.
    let name = "x".repeat(256);
    cluster.apply(
        10,
        &add(&format!(
            r#""queue":"{name}","id":"{name}","delay_ms":31536000000,"tries":1000"#
        )),
    );
    cluster.apply(10, &take(r#""n":100,"visible_after_ms":86400000"#));
    cluster.apply(
        10,
        &payload(&format!(r#""{}""#, "x".repeat((256 << 10) - 2))),
    );
}

#[test]
fn take_returns_fewer_jobs_when_the_reply_reaches_its_size_limit() {
    let mut cluster = Cluster::default();
    let payload = format!(r#""{}""#, "x".repeat(200 << 10));
    for _ in 0..10 {
        cluster.apply(0, &format!(r#"{{"add":{{"payload":{payload}}}}}"#));
    }
    assert_eq!(cluster.take(0).len(), 6);
    assert_eq!(cluster.take(0).len(), 4);
}

#[test]
fn at_most_1000_timed_out_jobs_are_requeued_per_log_entry() {
    let mut cluster = Cluster::default();
    for _ in 0..2500 {
        cluster.apply(0, r#"{"add":{"payload":1}}"#);
    }
    for _ in 0..25 {
        cluster.apply(
            0,
            r#"{"take":{"worker":"w","n":100,"visible_after_ms":50}}"#,
        );
    }
    let counts = |cluster: &Cluster| {
        let queues = cluster.query(50, r#"{"queues":{}}"#);
        let queues: BTreeMap<String, Counts> = serde_json::from_str(&queues).expect("counts");
        (queues["default"].ready, queues["default"].taken)
    };
    cluster.apply(50, "");
    assert_eq!(counts(&cluster), (1000, 1500));
    assert_eq!(cluster.queues.wake_ms(), Some(50));
    // The worker still has those whose turn has not come.
    cluster.apply(50, r##"{"done":{"id":"#2500","token":2525}}"##);
    assert_eq!(counts(&cluster), (2000, 499));
    cluster.apply(50, "");
    assert_eq!(counts(&cluster), (2499, 0));
    assert_eq!(cluster.queues.wake_ms(), None);
}

#[test]
fn a_full_queue_takes_no_more_jobs_and_can_be_emptied() {
    let mut cluster = Cluster::default();
    cluster.queues.set_quota(2 << 20);
    let add = format!(r#"{{"add":{{"payload":"{}"}}}}"#, "x".repeat(255 << 10));
    for _ in 0..4 {
        cluster.apply(0, &add);
    }
    assert_eq!(cluster.try_apply(0, &add), Err(FULL));
    cluster.apply(0, TAKE);
    cluster.apply(0, r##"{"done":{"id":"#1","token":6}}"##);
    cluster.apply(0, &add);
}

/// A log that starts again stands for an import into another cluster.
#[test]
fn a_generated_job_id_stays_unique_when_a_log_index_repeats() {
    let mut cluster = Cluster::default();
    let mut add = || {
        cluster.index = 6;
        cluster.apply(0, r#"{"add":{"payload":1}}"#)
    };
    assert!(add().contains("#7") && add().contains("#8"));
}
