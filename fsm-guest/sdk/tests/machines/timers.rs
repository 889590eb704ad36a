//! What is due runs before the commands of that time, and also without commands.

use std::collections::BTreeSet;

use rkv_fsm::json::JsonMachine;
use rkv_fsm::testing::{Random, apply, context, entries, replicate};
use rkv_fsm::{Context, Description, Event, Events, Failure, failure};
use serde::{Deserialize, Serialize};

use crate::described;

/// Alarms. A command sets one for a steady time in the future, and the reply is the number of
/// alarms that rang until now. With `FAULT`, a restored state does not know its next alarm.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Alarms<const FAULT: bool> {
    waiting: BTreeSet<u64>,
    rung: u64,
    #[serde(skip)]
    next: Option<u64>,
}

impl<const FAULT: bool> JsonMachine for Alarms<FAULT> {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn description() -> Description {
        described("alarms", 1)
    }

    fn execute(&mut self, now: &Context, ms: u64, events: &mut Events) -> Result<u64, Failure> {
        events.emit_json("set", &ms);
        if ms <= now.steady_ms {
            return Err(Failure {
                code: failure::FIRST_OWN,
                message: "this time is over".to_owned(),
            });
        }
        self.waiting.insert(ms);
        self.next = self.waiting.first().copied();
        Ok(self.rung)
    }

    fn answer(&self, _: &Context, (): ()) -> Result<u64, Failure> {
        Ok(self.rung)
    }

    fn next_wake(&self) -> Option<u64> {
        if FAULT {
            self.next
        } else {
            self.waiting.first().copied()
        }
    }

    fn wake(&mut self, now: &Context, events: &mut Events) {
        while let Some(ms) = self.waiting.first().copied()
            && ms <= now.steady_ms
        {
            events.emit_json("rang", &ms);
            self.waiting.remove(&ms);
            self.rung += 1;
        }
        self.next = self.waiting.first().copied();
    }
}

fn event(key: &str, ms: u64) -> Event {
    Event {
        key: key.into(),
        data: ms.to_string().into(),
    }
}

/// A machine with an alarm at 5.
fn alarm_at_5() -> Alarms<false> {
    let mut alarms = Alarms::default();
    let outcome = apply(&mut alarms, context(1), "5");
    assert_eq!(outcome.response, Ok(b"0".to_vec()));
    assert_eq!(alarms.next_wake(), Some(5));
    alarms
}

#[test]
fn due_timers_run_before_a_command_with_the_same_or_a_later_time() {
    let mut alarms = alarm_at_5();
    let early = apply(&mut alarms, context(4), "8");
    assert_eq!(early.response, Ok(b"0".to_vec()));
    assert_eq!(early.events, [event("set", 8)]);
    let on_time = apply(&mut alarms, context(5), "9");
    assert_eq!(on_time.response, Ok(b"1".to_vec()));
    assert_eq!(on_time.events, [event("rang", 5), event("set", 9)]);
    let late = apply(&mut alarms, context(20), "21");
    assert_eq!(late.response, Ok(b"3".to_vec()));
    let expected = [event("rang", 8), event("rang", 9), event("set", 21)];
    assert_eq!(late.events, expected);
}

#[test]
fn a_tick_runs_due_timers_without_a_command() {
    let mut alarms = alarm_at_5();
    for (index, events) in [(4, vec![]), (5, vec![event("rang", 5)]), (6, vec![])] {
        let tick = apply(&mut alarms, context(index), "");
        assert_eq!(tick.response, Ok(vec![]));
        assert_eq!(tick.events, events, "at {index}");
    }
    assert_eq!(alarms.next_wake(), None);
}

#[test]
fn a_refused_command_does_not_undo_due_timers_or_their_events() {
    let mut alarms = alarm_at_5();
    let refused = apply(&mut alarms, context(5), "5");
    assert_eq!(
        refused.response.map_err(|failure| failure.code),
        Err(failure::FIRST_OWN)
    );
    assert_eq!(refused.events, [event("rang", 5)]);
    assert_eq!((alarms.rung, alarms.next_wake()), (1, None));
}

/// Sets alarms, some of them in the past, and sends ticks.
fn run<const FAULT: bool>() -> Alarms<FAULT> {
    let mut random = Random::new(1);
    let command = |now: u64| match random.below(3) {
        0 => vec![],
        _ => (now + random.below(20)).to_string().into_bytes(),
    };
    let history = entries((1..=1000).map(command));
    replicate(&history, &[b"null".to_vec()], 1).machine
}

#[test]
fn replicas_of_a_machine_with_timers_reach_the_same_state() {
    assert!(run::<false>().rung > 300);
}

#[test]
#[should_panic(expected = "after snapshots and restarts")]
fn a_timer_that_is_lost_in_a_snapshot_restore_is_detected() {
    let _ = run::<true>();
}
