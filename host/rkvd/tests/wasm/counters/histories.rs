//! Commands and queries.

use std::collections::BTreeMap;
use std::time::Instant;

use rkv_guest_tools::{Language, counter};
use rkv_wasm::Outcome;

use super::{apply, ask, for_each_counter};
use crate::kit::{load, on_guest_stack, restore, snapshot, start};

/// The result of a command: the response and the event's key and data, or the code of its refusal.
type Expected = Result<(String, String, String), u32>;

/// The documented behaviour of the counters.
#[derive(Debug, Default)]
struct Model(BTreeMap<String, i64>);

impl Model {
    fn add(&mut self, name: &str, amount: i64) -> Expected {
        let before = self.0.get(name).copied().unwrap_or(0);
        let value = before.checked_add(amount).ok_or(11_u32)?;
        self.0.insert(name.to_owned(), value);
        Ok((value.to_string(), name.to_owned(), value.to_string()))
    }

    fn remove(&mut self, name: &str) -> Expected {
        let value = self.0.remove(name).ok_or(10_u32)?;
        Ok((value.to_string(), name.to_owned(), String::new()))
    }

    fn list(&self) -> String {
        let line = |(name, value)| format!("{name} {value}\n");
        self.0.iter().map(line).collect()
    }

    fn snapshot(&self) -> Vec<u8> {
        format!("{}\n{}", self.0.len(), self.list()).into_bytes()
    }
}

fn seen(outcome: Outcome) -> Expected {
    let text = |bytes| String::from_utf8(bytes).expect("text");
    match outcome.response {
        Ok(response) => {
            let [event] = <[_; 1]>::try_from(outcome.events).expect("one event");
            Ok((text(response), text(event.key), text(event.data)))
        }
        Err(failure) => {
            assert_eq!(outcome.events, [], "a refused command emits no events");
            Err(failure.code)
        }
    }
}

#[test]
#[ignore = "needs the tools for C and Python"]
fn random_commands_in_random_batches_match_the_reference_model() {
    for_each_counter(|_, instance| {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut model = Model::default();
        for _ in 0..60 {
            let mut batch = Vec::new();
            let mut expected = Vec::new();
            for _ in 0..rng.u8(..20) {
                let name = format!("counter-{}", rng.u8(..30));
                let amount = match rng.u8(..10) {
                    0 => i64::MAX,
                    1 => i64::MIN,
                    _ => rng.i64(-1_000..1_000),
                };
                if rng.u8(..5) == 0 {
                    batch.push(format!("remove {name}"));
                    expected.push(model.remove(&name));
                } else {
                    batch.push(format!("add {name} {amount}"));
                    expected.push(model.add(&name, amount));
                }
            }
            let got: Vec<_> = apply(instance, &batch).into_iter().map(seen).collect();
            assert_eq!(got, expected, "{batch:?}");
        }
        assert_eq!(ask(instance, "list"), Ok(model.list()));
        assert_eq!(snapshot(instance, 1 << 20), model.snapshot());
    });
}

#[test]
#[ignore = "needs the tools for C and Python"]
fn a_malformed_command_is_refused_and_changes_nothing() {
    let long = format!("add {} 1", "n".repeat(65));
    let malformed: [&[u8]; 24] = [
        b"\n",
        b" ",
        b"add",
        b"add a",
        b"add a 1 ",
        b"add  a 1",
        b" add a 1",
        b"add a 1\n\n",
        b"ADD a 1",
        b"add a b 1",
        b"add a +1",
        b"add a 1.0",
        b"add a 1_0",
        b"add a -",
        b"add a --1",
        b"add a 9223372036854775808",
        b"add a -9223372036854775809",
        b"add a 00000000000000000001",
        b"add a\0 1",
        b"add \xc3\xa9 1",
        b"add \xff\xfe 1",
        long.as_bytes(),
        b"remove",
        b"remove a b",
    ];
    for_each_counter(|_, instance| {
        let cases = malformed.map(|command| (command, 1)).into_iter();
        for (command, code) in cases.chain([(&b"remove a"[..], 10)]) {
            let outcome = apply(instance, &[command]).remove(0);
            let failure = outcome.response.expect_err("is refused");
            assert_eq!(failure.code, code, "{command:?}: {}", failure.message);
        }
        assert_eq!(ask(instance, "list"), Ok(String::new()));
        assert!(apply::<&[u8]>(instance, &[]).is_empty());
    });
}

#[test]
#[ignore = "needs the tools for C and Python"]
fn an_empty_timer_command_is_accepted_and_changes_nothing() {
    for_each_counter(|_, instance| {
        apply(instance, &["add a 1"]);
        let before = snapshot(instance, 1 << 20);
        let nothing = Outcome {
            response: Ok(Vec::new()),
            events: Vec::new(),
        };
        assert_eq!(apply(instance, &[""]), [nothing]);
        assert_eq!(snapshot(instance, 1 << 20), before);
        assert_eq!(instance.wake_ms(), None);
    });
}

#[test]
#[ignore = "needs the tools for C and Python"]
fn a_counter_covers_the_i64_range_and_refuses_overflow() {
    let longest = format!("add {} 5", "n".repeat(64));
    let cases = [
        ("add up 9223372036854775807", Ok("9223372036854775807")),
        ("add up 0", Ok("9223372036854775807")),
        ("add up 1", Err(11)),
        ("add up -1", Ok("9223372036854775806")),
        ("add down -9223372036854775808", Ok("-9223372036854775808")),
        ("add down -1", Err(11)),
        ("add down 9223372036854775807", Ok("-1")),
        ("add down 0001\n", Ok("0")),
        ("add !~ -0", Ok("0")),
        (&*longest, Ok("5")),
    ];
    for_each_counter(|_, instance| {
        for (command, expected) in cases {
            let applied = seen(apply(instance, &[command]).remove(0));
            let response = applied.map(|(response, ..)| response);
            assert_eq!(response, expected.map(str::to_owned), "{command}");
        }
        assert_eq!(
            ask(instance, "get up").as_deref(),
            Ok("9223372036854775806")
        );
    });
}

#[test]
#[ignore = "needs the tools for C and Python"]
fn lists_come_in_pages_of_a_thousand() {
    let commands: Vec<_> = (0..1_500).map(|n| format!("add c{n:04} {n}")).collect();
    for_each_counter(|_, instance| {
        apply(instance, &commands);
        let first = ask(instance, "list").expect("a page");
        assert_eq!(first.lines().count(), 1_000);
        assert!(first.ends_with("c0999 999\n"), "{first}");
        let second = ask(instance, "list c0999").expect("a page");
        assert_eq!(second.lines().next(), Some("c1000 1000"));
        assert_eq!(second.lines().count(), 500);
        assert_eq!(ask(instance, "list c1498x").as_deref(), Ok("c1499 1499\n"));
        assert_eq!(ask(instance, "list z").as_deref(), Ok(""));

        assert_eq!(ask(instance, "get c1499\n").as_deref(), Ok("1499"));
        assert_eq!(ask(instance, "get missing"), Err(10));
        for malformed in ["", "get", "get ", "get a b", "list a b", "LIST"] {
            assert_eq!(ask(instance, malformed), Err(1), "{malformed:?}");
        }
    });
}

fn is_accepted(outcome: &Outcome) -> bool {
    outcome.response.is_ok()
}

#[test]
#[ignore = "needs the tools for C and Python"]
fn a_new_counter_is_refused_when_65536_exist() {
    // In C alone: that it takes Python some seconds teaches nothing.
    let module = load(&counter(Language::C));
    on_guest_stack(|| {
        let mut instance = start(&module);
        for thousands in 0..65 {
            let commands: Vec<_> = (0..1_000)
                .map(|n| format!("add c{} 1", 1_000 * thousands + n))
                .collect();
            let outcomes = apply(&mut instance, &commands);
            assert!(outcomes.iter().all(is_accepted));
        }
        let commands: Vec<_> = (65_000..=65_536).map(|n| format!("add c{n} 1")).collect();
        let mut outcomes = apply(&mut instance, &commands);
        let last = outcomes.pop().expect("a result");
        assert!(outcomes.iter().all(is_accepted));
        assert_eq!(seen(last), Err(12));
        let existing = apply(&mut instance, &["add c0 1"]).remove(0);
        assert_eq!(seen(existing).expect("is accepted").0, "2");
    });
}

#[test]
#[ignore = "needs the tools for C and Python"]
fn memory_use_does_not_grow_over_many_commands() {
    for (language, rounds) in [(Language::C, 100), (Language::Python, 20)] {
        let module = load(&counter(language));
        on_guest_stack(|| {
            let mut instance = start(&module);
            // Changes, removals and refusals, of all sizes; and no counters at the end of a round.
            let mut commands: Vec<String> = Vec::new();
            for n in 0..100 {
                let name = format!("{n}{}", "x".repeat(n % 60));
                commands.extend((0..7).map(|amount| format!("add {name} {amount}")));
                commands.push(format!("remove {name}"));
                commands.push(format!("remove {name}"));
                commands.push("?".repeat(20 * n));
            }
            let saved = module.description();
            let mut round = || {
                assert_eq!(restore(&mut instance, saved, b"1\n0 1\n", 3), Ok(()));
                assert_eq!(restore(&mut instance, saved, b"9\n0 1\n1 1\n0", 3), Err(4));
                assert_eq!(restore(&mut instance, saved, b"1\n0 1\n0 1\n", 3), Err(4));
                assert_eq!(apply(&mut instance, &commands).len(), 1_000);
                let bytes = snapshot(&mut instance, 100);
                assert_eq!(bytes, b"0\n");
                assert_eq!(ask(&mut instance, "list").as_deref(), Ok(""));
                assert_eq!(ask(&mut instance, "get a"), Err(10));
                instance.memory_bytes()
            };
            // The first rounds find out how much a batch takes.
            let before = (0..5).map(|_| round()).last();
            let began = Instant::now();
            let after = (0..rounds).map(|_| round()).last();
            let each = began.elapsed() / (1_000 * rounds);
            println!("{language}: {each:.1?} a command");
            assert_eq!(before, after, "{language}");
        });
    }
}
