//! The results of WASI's functions in a module. The golden log of the simulation pins the random bytes.

use rkv_guest_tools::guest;
use rkv_state::{
    Command, DiskPressure, Failed, Opening, Response, Rules, Setup, State, StateError,
};
use rkv_types::TrapKind::{Denied, Exit, OutOfFuel, OutOfMemory, Unreachable};
use rkv_types::{Limits, Secret};
use rkv_wasm::{Context, Engine, MAX_MODULE_BYTES, Messages};

use crate::kit::{LIMITS, NOW, on_guest_stack};

const MEMORY: &str = "rkv-wasi";
const STORED: &str = "rkv-wasi-stored";

struct Machine {
    setup: Setup,
    state: Box<dyn State>,
    messages: Messages,
    rules: Rules,
}

fn at(index: u64) -> Context {
    let mut now = Context { index, ..NOW };
    now.time.wall_ms += index;
    now.time.steady_ms += index;
    now
}

fn text(response: Response) -> Result<String, Failed> {
    response.map(|bytes| String::from_utf8(bytes).expect("text"))
}

impl Machine {
    fn start(package: &str, fuel_per_entry: u64) -> Self {
        let cache = tempfile::tempdir().expect("a folder");
        rkv_guest_tools::link_compiled(cache.path());
        let engine = Engine::new(Some(cache.path().into())).expect("an engine");
        let module = engine.load(&guest(package), MAX_MODULE_BYTES);
        let setup = Setup {
            module: module.expect("loads").with_secret(Secret([1; 32])),
            limits: Limits {
                quota_bytes: 1 << 20,
                fuel_per_entry,
                ..LIMITS
            },
            scratch: None,
            maps: None,
            machine: None,
        };
        let opening = Opening::Activation(Rules::NEWEST, at(1));
        Self {
            state: rkv_state::open(setup.clone(), None, opening).expect("opens"),
            messages: engine.messages().clone(),
            setup,
            rules: Rules::NEWEST,
        }
    }

    fn restart(&mut self) {
        let saved = self.state.save(Rules::NEWEST).expect("a snapshot");
        let opened = rkv_state::open(self.setup.clone(), Some(saved), Opening::Resumption);
        self.state = opened.expect("opens");
    }

    fn apply(&mut self, indexes: &[u64], word: &'static str) -> Vec<Result<String, Failed>> {
        self.try_apply(indexes, word).expect("outcomes")
    }

    fn try_apply(
        &mut self,
        indexes: &[u64],
        word: &'static str,
    ) -> Result<Vec<Result<String, Failed>>, StateError> {
        let command = |index: &u64| Command {
            context: at(*index),
            caller: None,
            bytes: word.into(),
            pressure: DiskPressure::None,
            timer_seed: Some(1_000 + index),
        };
        let run: Vec<Command> = indexes.iter().map(command).collect();
        let outcomes = self.state.apply(&run, self.rules)?.into_iter();
        Ok(outcomes.map(|outcome| text(outcome.response)).collect())
    }

    fn query(&mut self, index: u64, words: &[&[u8]]) -> Vec<String> {
        let answers = self.state.query(at(index), None, words).expect("answers");
        (answers
            .into_iter()
            .map(|answer| text(answer).expect("an answer")))
        .collect()
    }

    fn logged(&self) -> Vec<String> {
        let all = self.messages.after(0).into_iter();
        all.map(|message| format!("{}: {}", message.level, message.text))
            .collect()
    }
}

fn with_both_kinds(test: impl Fn(&str) + Sync) {
    on_guest_stack(|| [MEMORY, STORED].into_iter().for_each(&test));
}

#[test]
fn clocks_and_random_bytes_depend_on_neither_batches_nor_restarts() {
    with_both_kinds(|package| {
        let together = Machine::start(package, 1_000_000).apply(&[2, 3, 4], "inputs");
        let mut machine = Machine::start(package, 1_000_000);
        for (index, expected) in (2..).zip(&together) {
            let asked = machine.query(index, &[b"inputs", b"inputs"]);
            assert_eq!(machine.apply(&[index], "inputs")[0], *expected);
            let (clocks, random) = expected.as_ref().unwrap().rsplit_once(' ').unwrap();
            assert_eq!(clocks, format!("1.00{index}000000 50{index}000000"));
            assert!(asked[0] == asked[1] && asked[0].starts_with(clocks));
            assert!(
                !asked[0].ends_with(random),
                "a query knows the bytes of a command"
            );
            machine.restart();
        }
    });
}

/// Whether `word` has the same result in a new instance as in one that has answered it as a query.
fn is_equal_when_warm(word: &'static str, rules: Rules) -> bool {
    let [mut cold, mut warm] = [(); 2].map(|()| Machine::start(MEMORY, 2_000_000));
    (cold.rules, warm.rules) = (rules, rules);
    warm.query(1, &[word.as_bytes()]);
    let expected = warm.apply(&[2], word);
    assert!(expected[0].is_ok(), "{expected:?}");
    let is_equal = cold.apply(&[2], word) == expected;
    if is_equal {
        // The rebuild after a trap has a new instance, too.
        assert!(warm.apply(&[3], "exit")[0].is_err());
        assert_eq!(Ok(warm.query(3, &[b"last"]).remove(0)), expected[0]);
    }
    is_equal
}

#[test]
fn fresh_and_reused_wasm_instances_give_equal_results_except_under_old_log_versions() {
    on_guest_stack(|| {
        for word in ["seeded", "cached"] {
            assert!(is_equal_when_warm(word, Rules::NEWEST), "{word}");
            assert!(!is_equal_when_warm(word, Rules::of(12)), "{word}");
        }
    });
}

#[test]
fn a_module_that_reads_the_random_seed_has_repeatable_queries_and_is_rebuilt_only_once() {
    on_guest_stack(|| {
        let mut machine = Machine::start(MEMORY, 2_000_000);
        assert_eq!(
            machine.query(1, &[b"seeded"]),
            machine.query(1, &[b"seeded"])
        );
        machine.restart();
        for index in 2..5 {
            machine.apply(&[index], "seeded");
        }
        assert_eq!(machine.state.usage().rebuilds, 1);
    });
}

#[test]
fn an_instance_rebuild_fails_if_a_replayed_command_gives_another_result() {
    on_guest_stack(|| {
        let mut machine = Machine::start(MEMORY, 1_000_000);
        machine.query(1, &[b"generator"]);
        machine.apply(&[2], "generator");
        let rebuilt = machine.try_apply(&[3], "exit");
        assert!(
            matches!(rebuilt, Err(StateError::Changed(2))),
            "{rebuilt:?}"
        );
    });
}

#[test]
fn wasi_inputs_are_constant_while_a_snapshot_is_taken() {
    on_guest_stack(|| {
        let mut machine = Machine::start(MEMORY, 1_000_000);
        let mut snapshot = |index| {
            machine.apply(&[index], "print");
            let saved = machine.state.save(Rules::NEWEST).expect("a snapshot");
            String::from_utf8(saved.chunks().flatten().flatten().collect()).unwrap()
        };
        let first = snapshot(2);
        assert!(first.starts_with("\n0.000000000 1 "), "{first}");
        assert_eq!(snapshot(3), first);
    });
}

#[test]
fn a_timer_and_the_next_command_get_different_random_bytes_and_seeds() {
    on_guest_stack(|| {
        let mut machine = Machine::start(STORED, 1_000_000);
        machine.apply(&[2, 3], "inputs");
        let [adopt, wake, last] = &machine.query(3, &[b"adopt", b"wake", b"last"])[..] else {
            unreachable!()
        };
        assert!(adopt.starts_with("1.001000000 "), "{adopt}");
        assert!(wake[..22] == last[..22] && wake != last, "{wake} {last}");
        assert_eq!(machine.query(3, &[b"seed of wake"]), ["1003"]);
    });
}

#[test]
fn wasi_calls_do_not_block_and_expose_no_host_environment() {
    with_both_kinds(|package| {
        let found = Machine::start(package, 1_000_000).apply(&[2], "constants");
        let expected = r#"([], [], None) [0, 1] (0, 0) Some("access-denied")"#;
        assert_eq!(found, [Ok(expected.to_owned())]);
    });
}

#[test]
fn printed_lines_reach_the_log() {
    with_both_kinds(|package| {
        let mut machine = Machine::start(package, 1_000_000);
        machine.apply(&[2], "print");
        assert_eq!(machine.logged(), ["info: one", "info: two", "warn: three"]);
        // The rebuild after a trap runs that command again.
        machine.apply(&[3], "exit");
        machine.apply(&[4], "print");
        let logged = machine.logged();
        assert_eq!(logged.iter().filter(|line| *line == "info: one").count(), 2);
    });
}

#[test]
fn a_trap_fails_one_command_and_leaves_its_cause_and_backtrace_in_the_log() {
    with_both_kinds(|package| {
        for (word, fuel, kind, cause) in [
            (
                "throw",
                1 << 20,
                Unreachable,
                "error: Traceback:\n  KeyError",
            ),
            ("exit", 1 << 20, Exit, "wasi:cli/exit#exit"),
            (
                "http",
                1 << 20,
                Denied,
                "wasi:http/types#[constructor]fields. ",
            ),
            ("greed", 1 << 20, Denied, "random bytes at once"),
            ("wait", 1 << 20, OutOfFuel, "out of fuel"),
            ("sleep", 1 << 24, OutOfFuel, "because it sleeps"),
            ("leak", 1 << 30, OutOfMemory, "handles of WASI"),
        ] {
            let mut machine = Machine::start(package, fuel);
            assert_eq!(machine.apply(&[2], word), [Err(Failed::Trapped(kind))]);
            let logged = machine.logged().join("\n");
            assert!(
                logged.contains(cause) && logged.contains("\n  at rkv_wasi::run"),
                "{logged}"
            );
            assert!(machine.apply(&[3], "inputs")[0].is_ok());
        }
    });
}
