//! A lock has at most one holder, leases end on time, and tokens only increase.

use std::collections::BTreeMap;

use rkv_example_lock::{
    Acquire, Command, EventKind, Holder, LockEvent, Locks, Query, Release, Renew, Reply, failure,
};
use rkv_fsm::failure::MALFORMED;
use rkv_fsm::testing::{self, Random, context, replicate, restore, snapshot};
use rkv_fsm::{Context, Entry, Event, StateMachine};

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("JSON")
}

/// The context of the entry at `index`, at a steady time.
fn at(index: u64, steady_ms: u64) -> Context {
    Context {
        steady_ms,
        ..context(index)
    }
}

/// The reply or the error code, and the events.
fn apply(locks: &mut Locks, now: Context, command: &str) -> (Result<Reply, u32>, Vec<String>) {
    let outcome = testing::apply(locks, now, command);
    let reply = outcome
        .response
        .map(|reply| serde_json::from_slice(&reply).expect("a reply"))
        .map_err(|failure| failure.code);
    (reply, outcome.events.iter().map(text).collect())
}

/// Applies a command that is accepted, and returns its events.
fn accept(locks: &mut Locks, now: Context, command: &str) -> Vec<String> {
    let (reply, events) = apply(locks, now, command);
    reply.expect(command);
    events
}

/// Applies a tick, and returns its events.
fn tick(locks: &mut Locks, now: Context) -> Vec<String> {
    let outcome = testing::apply(locks, now, "");
    assert_eq!(outcome.response, Ok(vec![]));
    outcome.events.iter().map(text).collect()
}

fn parse(event: &Event) -> LockEvent {
    let data: LockEvent = serde_json::from_slice(&event.data).expect("JSON");
    assert_eq!(event.key, data.lock.as_bytes());
    data
}

/// An event such as `db expired: a 17`.
fn text(event: &Event) -> String {
    let LockEvent {
        event,
        lock,
        owner,
        token,
    } = parse(event);
    let event = match event {
        EventKind::Acquired => "acquired",
        EventKind::Released => "released",
        EventKind::Expired => "expired",
    };
    format!("{lock} {event}: {owner} {token}")
}

fn granted(token: u64, ttl_ms: u64) -> Result<Reply, u32> {
    Ok(Reply { token, ttl_ms })
}

fn holder(locks: &Locks, now: &Context, lock: &str) -> Option<Holder> {
    let lock = lock.to_owned();
    let answer = locks
        .query(now, json(&Query::Holder { lock }))
        .expect("an answer");
    serde_json::from_slice(&answer).expect("a holder or null")
}

fn acquire(lock: impl ToString, owner: &str, ttl_ms: u64) -> String {
    let command = Command::Acquire(Acquire {
        lock: lock.to_string(),
        owner: owner.to_owned(),
        ttl_ms,
    });
    serde_json::to_string(&command).expect("JSON")
}

const ACQUIRE_BY_A: &str = r#"{"acquire":{"lock":"db","owner":"a","ttl_ms":100}}"#;
const ACQUIRE_BY_B: &str = r#"{"acquire":{"lock":"db","owner":"b","ttl_ms":100}}"#;
const RENEW: &str = r#"{"renew":{"lock":"db","token":5,"ttl_ms":1000}}"#;
const RELEASE: &str = r#"{"release":{"lock":"db","token":5}}"#;

#[test]
fn a_lock_has_one_holder_until_it_is_released() {
    let mut locks = Locks::default();
    let acquired = apply(&mut locks, at(5, 0), ACQUIRE_BY_A);
    assert_eq!(acquired, (granted(5, 100), vec!["db acquired: a 5".into()]));
    let refused = apply(&mut locks, at(6, 50), ACQUIRE_BY_B);
    assert_eq!(refused, (Err(failure::HELD), vec![]));
    let released = apply(&mut locks, at(7, 60), RELEASE);
    assert_eq!(released, (granted(5, 0), vec!["db released: a 5".into()]));
    assert_eq!(holder(&locks, &at(7, 60), "db"), None);
    let again = apply(&mut locks, at(8, 60), RELEASE);
    assert_eq!(again, (Err(failure::LOST), vec![]));
    let acquired = apply(&mut locks, at(9, 60), ACQUIRE_BY_B);
    assert_eq!(acquired, (granted(9, 100), vec!["db acquired: b 9".into()]));
}

#[test]
fn a_lease_ends_on_time_without_a_command() {
    let mut locks = Locks::default();
    assert_eq!(locks.next_wake(), None);
    accept(&mut locks, at(5, 1000), ACQUIRE_BY_A);
    assert_eq!(locks.next_wake(), Some(1100));
    assert_eq!(tick(&mut locks, at(6, 1099)), [""; 0]);
    let expected = Holder {
        owner: "a".to_owned(),
        token: 5,
        ttl_ms: 1,
    };
    assert_eq!(holder(&locks, &at(6, 1099), "db"), Some(expected));
    assert_eq!(tick(&mut locks, at(7, 1100)), ["db expired: a 5"]);
    assert_eq!(holder(&locks, &at(7, 1100), "db"), None);
    assert_eq!(locks.next_wake(), None);
}

#[test]
fn an_overdue_lease_expires_before_the_next_command_runs() {
    for command in [RENEW, RELEASE] {
        let mut locks = Locks::default();
        accept(&mut locks, at(5, 0), ACQUIRE_BY_A);
        let late = apply(&mut locks, at(6, 100), command);
        let expected = (Err(failure::LOST), vec!["db expired: a 5".into()]);
        assert_eq!(late, expected, "{command}");
    }
    let mut locks = Locks::default();
    accept(&mut locks, at(5, 0), ACQUIRE_BY_A);
    let events = accept(&mut locks, at(6, 100), ACQUIRE_BY_A);
    assert_eq!(events, ["db expired: a 5", "db acquired: a 6"]);
}

#[test]
fn renewing_extends_a_lease_and_a_repeated_acquire_keeps_the_token() {
    let mut locks = Locks::default();
    accept(&mut locks, at(5, 0), ACQUIRE_BY_A);
    let renewed = apply(&mut locks, at(6, 50), RENEW);
    assert_eq!(renewed, (granted(5, 1000), vec![]));
    assert_eq!(locks.next_wake(), Some(1050));
    let repeated = apply(&mut locks, at(7, 60), ACQUIRE_BY_A);
    assert_eq!(repeated, (granted(5, 100), vec![]));
    assert_eq!(locks.next_wake(), Some(160));
}

#[test]
fn refused_commands_have_the_documented_codes_and_change_nothing() {
    let mut locks = Locks::default();
    accept(&mut locks, at(1, 0), ACQUIRE_BY_A);
    let before = snapshot(&locks, 4096);
    let long_name = acquire("x".repeat(257), "a", 1);
    for (command, code) in [
        (ACQUIRE_BY_B, failure::HELD),
        (
            r#"{"renew":{"lock":"db","token":2,"ttl_ms":1}}"#,
            failure::LOST,
        ),
        (
            r#"{"renew":{"lock":"other","token":1,"ttl_ms":1}}"#,
            failure::LOST,
        ),
        (r#"{"release":{"lock":"db","token":0}}"#, failure::LOST),
        (&acquire("", "a", 1), failure::BAD_NAME),
        (&acquire("x", "", 1), failure::BAD_NAME),
        (&long_name, failure::BAD_NAME),
        (&acquire("x", "a", 0), failure::BAD_TTL),
        (&acquire("x", "a", 86_400_001), failure::BAD_TTL),
        (
            r#"{"renew":{"lock":"db","token":1,"ttl_ms":18446744073709551615}}"#,
            failure::BAD_TTL,
        ),
        (r#"{"acquire":{"lock":"x","owner":"a"}}"#, MALFORMED),
        (r#"{"steal":{"lock":"db"}}"#, MALFORMED),
    ] {
        let refused = apply(&mut locks, at(2, 10), command);
        assert_eq!(refused, (Err(code), vec![]), "{command}");
        assert!(snapshot(&locks, 4096) == before, "{command}");
    }
}

#[test]
fn the_number_of_locks_is_limited_and_all_can_expire_in_one_entry() {
    let mut locks = Locks::default();
    // Names whose characters need the most bytes in JSON.
    let long = |number: u64| format!("{number:0>5}{}", "\0".repeat(251));
    for index in 0..10_000 {
        accept(
            &mut locks,
            at(index, 0),
            &acquire(long(index), &long(0), 100),
        );
    }
    let (refused, _) = apply(&mut locks, at(10_000, 0), ACQUIRE_BY_A);
    assert_eq!(refused, Err(failure::TOO_MANY));
    accept(&mut locks, at(10_001, 0), &acquire(long(7), &long(0), 100));

    let events = testing::apply(&mut locks, at(10_002, 100), "").events;
    assert_eq!(events.len(), 10_000);
    let bytes = |event: &Event| event.key.len() + event.data.len();
    assert!(events.iter().map(bytes).sum::<usize>() < 64 << 20);
    accept(&mut locks, at(10_003, 100), ACQUIRE_BY_A);
}

#[test]
fn leases_also_end_after_a_restore() {
    let mut locks = Locks::default();
    accept(&mut locks, at(1, 0), ACQUIRE_BY_A);
    let mut restored: Locks = restore(&snapshot(&locks, 3), 3).expect("its own snapshot");
    assert_eq!(restored.next_wake(), Some(100));
    assert_eq!(tick(&mut restored, at(2, 500)), ["db expired: a 1"]);
}

/// Random commands on a few locks, with times that never decrease.
fn random_history(random: &mut Random) -> Vec<Entry> {
    let (mut index, mut ms) = (0, 0);
    let mut tokens = vec![0];
    (0..1000)
        .map(|_| {
            index += 1 + random.below(3);
            ms += random.below(4) * random.below(30);
            let lock = (*random.pick(&["x", "y", "z"])).to_owned();
            let owner = (*random.pick(&["a", "b"])).to_owned();
            let token = *random.pick(&tokens[tokens.len().saturating_sub(6)..]);
            let ttl_ms = random.below(200);
            let command = match random.below(11) {
                0..5 => {
                    tokens.push(index);
                    json(&Command::Acquire(Acquire {
                        lock,
                        owner,
                        ttl_ms,
                    }))
                }
                5..7 => json(&Command::Renew(Renew {
                    lock,
                    token,
                    ttl_ms,
                })),
                7..9 => json(&Command::Release(Release { lock, token })),
                9 => vec![],
                _ => random.bytes(40),
            };
            Entry {
                context: at(index, ms),
                command,
            }
        })
        .collect()
}

/// What a client knows about a lock that is held.
struct Held {
    owner: String,
    token: u64,
    end: u64,
}

/// The locks as the replies describe them.
#[derive(Default)]
struct Model {
    held: BTreeMap<String, Held>,
    newest_token: u64,
}

impl Model {
    /// Removes the leases that are over, and returns their events.
    fn expire(&mut self, now: &Context) -> Vec<String> {
        let over = self
            .held
            .extract_if(.., |_, held| held.end <= now.steady_ms);
        let mut over: Vec<_> = over.map(|(lock, held)| (held.end, lock, held)).collect();
        over.sort_by(|one, other| (one.0, &one.1).cmp(&(other.0, &other.1)));
        over.iter()
            .map(|(_, lock, held)| format!("{lock} expired: {} {}", held.owner, held.token))
            .collect()
    }

    /// Checks the reply to an accepted command, and returns its event.
    fn accept(&mut self, now: &Context, command: Command, reply: &Reply) -> Option<String> {
        let (token, end) = (reply.token, now.steady_ms + reply.ttl_ms);
        match command {
            Command::Acquire(Acquire { lock, owner, .. }) => {
                if let Some(held) = self.held.get_mut(&lock) {
                    assert_eq!((&owner, token), (&held.owner, held.token), "two holders");
                    held.end = end;
                    return None;
                }
                assert!(token > self.newest_token, "a lower token");
                self.newest_token = token;
                let event = format!("{lock} acquired: {owner} {token}");
                self.held.insert(lock, Held { owner, token, end });
                Some(event)
            }
            Command::Renew(Renew { lock, .. }) => {
                let held = self.held.get_mut(&lock).expect("a lock that is held");
                assert_eq!(held.token, token);
                held.end = end;
                None
            }
            Command::Release(Release { lock, .. }) => {
                let held = self.held.remove(&lock).expect("a lock that is held");
                assert_eq!(held.token, token);
                Some(format!("{lock} released: {} {token}", held.owner))
            }
        }
    }
}

#[test]
fn random_histories_never_have_two_holders_or_a_lower_token() {
    let queries = ["x", "y", "z"].map(|lock| {
        json(&Query::Holder {
            lock: lock.to_owned(),
        })
    });
    for seed in 0..20 {
        let history = random_history(&mut Random::new(seed));
        let run = replicate::<Locks>(&history, &queries, seed);

        let mut model = Model::default();
        let (mut accepted, mut held, mut expired) = (0, 0, 0);
        for (Entry { context, command }, outcome) in history.iter().zip(&run.outcomes) {
            let mut expected = model.expire(context);
            expired += expected.len();
            match &outcome.response {
                Ok(_) if command.is_empty() => {}
                Ok(reply) => {
                    accepted += 1;
                    let reply = serde_json::from_slice(reply).expect("a reply");
                    let command = serde_json::from_slice(command).expect("a command");
                    expected.extend(model.accept(context, command, &reply));
                }
                Err(refused) => held += usize::from(refused.code == failure::HELD),
            }
            let events: Vec<_> = outcome.events.iter().map(text).collect();
            assert_eq!(events, expected, "at {}", context.index);
        }
        assert!(
            accepted > 200 && held > 30 && expired > 30,
            "{accepted} accepted, {held} held, {expired} expired"
        );
    }
}
