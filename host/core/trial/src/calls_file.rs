//! Runs a file of calls and expected answers against a module, without a cluster.
//!
//! Each line is a word and its argument. `docs/reference/command-line.md` describes them.

use std::time::Duration;

use rkv_kv_api::{Answer, Message, Query, answer};
use rkv_state::{Failed, KeyRule, Response, Rules, Setup, StateError};
use rkv_types::clock::Time;
use rkv_types::{Limits, Settings};
use rkv_wasm::{Context, Messages, Module};
use serde_json::Value;

use crate::excerpt::long_excerpt;
use crate::replay::words;
use crate::sandbox::Sandbox;

/// Each file begins at 2027-01-01T00:00:00Z, so that its answers can contain times.
const START_MS: u64 = 1_798_761_600_000;

/// The most runs of timers in one `wait`.
const MAX_WAKES: usize = 100_000;

const WORDS: &str = "call, query, put, delete, get, answer, refused, wait, as or set";

/// The line at which a file has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct Miss {
    /// The number of the line, from 1.
    pub line: usize,
    /// The cause. A stack follows on further lines.
    pub reason: String,
}

/// The modules for a file.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    /// A state machine or a rule.
    pub module: &'a Module,
    /// The store beside which a rule runs.
    pub store: Option<&'a Module>,
}

enum Step {
    Call(Vec<u8>),
    Query(Vec<u8>),
    /// A command of the store, whose answer is no text.
    Write(rkv_kv_api::Command),
    Get(String),
    Wait(Duration),
    As(Option<String>),
}

enum Expected {
    Success,
    Answer(Vec<u8>),
    Refusal(u32, String),
}

struct Line {
    number: usize,
    step: Step,
    expected: Expected,
}

fn bytes_of(text: &str) -> Result<Vec<u8>, String> {
    match text.strip_prefix("hex:") {
        Some(digits) => {
            hex::decode(digits).map_err(|_| "`hex:` needs pairs of hexadecimal digits".to_owned())
        }
        None => Ok(text.into()),
    }
}

fn split(text: &str) -> (&str, &str) {
    text.split_once(char::is_whitespace)
        .map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

fn parse_line(
    text: &str,
    number: usize,
    settings: &mut Settings,
    lines: &mut Vec<Line>,
) -> Result<(), String> {
    let (word, rest) = split(text);
    let step = match word {
        "call" | "put" | "delete" | "get" if rest.is_empty() => {
            return Err(format!("`{word}` needs an argument"));
        }
        "call" => Step::Call(bytes_of(rest)?),
        "query" => Step::Query(bytes_of(rest)?),
        "put" => Step::Write(rkv_kv_api::Command::put(
            split(rest).0,
            bytes_of(split(rest).1)?,
        )),
        "delete" => Step::Write(rkv_kv_api::Command::delete(rest)),
        "get" => Step::Get(rest.to_owned()),
        "wait" => Step::Wait(
            humantime::parse_duration(rest)
                .map_err(|_| "`wait` needs a time, such as 30s or 2h")?,
        ),
        "as" => Step::As((!rest.is_empty()).then(|| rest.to_owned())),
        "set" => {
            let (name, value) = rest
                .split_once('=')
                .filter(|_| lines.is_empty())
                .ok_or("`set NAME=VALUE` belongs before all other lines")?;
            settings.insert(name.to_owned(), value.to_owned());
            return Ok(());
        }
        "answer" | "refused" => {
            let is_open = |line: &&mut Line| {
                matches!(line.expected, Expected::Success)
                    && !matches!(line.step, Step::Wait(_) | Step::As(_))
            };
            let call = lines.last_mut().filter(is_open).ok_or_else(|| {
                format!("`{word}` must follow a call that has no expectation yet")
            })?;
            call.expected = if word == "answer" {
                Expected::Answer(bytes_of(rest)?)
            } else {
                let (code, text) = split(rest);
                Expected::Refusal(
                    code.parse().map_err(
                        |_| "`refused` needs a code, and may have a part of the message",
                    )?,
                    text.to_owned(),
                )
            };
            return Ok(());
        }
        _ => {
            return Err(format!(
                "a line begins with {WORDS}, and not with `{}`",
                crate::excerpt::excerpt(word.as_bytes())
            ));
        }
    };
    lines.push(Line {
        number,
        step,
        expected: Expected::Success,
    });
    Ok(())
}

fn parse(file: &str) -> Result<(Settings, Vec<Line>), Miss> {
    let (mut settings, mut lines) = (Settings::new(), Vec::new());
    for (number, text) in (1..).zip(file.trim_start_matches('\u{feff}').lines().map(str::trim)) {
        if !text.is_empty() && !text.starts_with('#') {
            parse_line(text, number, &mut settings, &mut lines).map_err(|reason| Miss {
                line: number,
                reason,
            })?;
        }
    }
    Ok((settings, lines))
}

/// Runs a file on an empty state, up to its first miss. Returns the number of calls. Needs a thread with a guest stack.
///
/// # Errors
/// If a line is malformed, a call has another result than expected, or the file has no call.
pub fn run(subject: Subject<'_>, file: &str) -> Result<usize, Miss> {
    let (settings, lines) = parse(file)?;
    let calls = lines
        .iter()
        .filter(|line| !matches!(line.step, Step::Wait(_) | Step::As(_)))
        .count();
    let at_start = |reason| Miss { line: 1, reason };
    if calls == 0 {
        return Err(at_start("the file has no call".to_owned()));
    }
    let mut session =
        Session::open(subject, &settings).map_err(|error| at_start(error.to_string()))?;
    for line in &lines {
        let missed = session
            .take(line)
            .unwrap_or_else(|error| Some(error.to_string()));
        missed.map_or(Ok(()), |reason| {
            Err(Miss {
                line: line.number,
                reason,
            })
        })?;
    }
    Ok(calls)
}

struct Session {
    sandbox: Sandbox,
    caller: Option<String>,
    is_store: bool,
}

impl Session {
    fn open(subject: Subject<'_>, settings: &Settings) -> Result<Self, StateError> {
        let messages = Messages::default();
        let tested = subject.module.logging_to(&messages).with_settings(settings);
        let module = subject
            .store
            .map_or_else(|| tested.clone(), |store| store.logging_to(&messages));
        let is_store = module.description().speaks(rkv_kv_api::PROTOCOL);
        let limits = Limits {
            quota_bytes: u64::MAX,
            ..Limits::DEFAULT
        };
        let setup = Setup {
            module,
            limits,
            scratch: None,
            maps: None,
            machine: None,
        };
        let now = Context {
            time: Time {
                wall_ms: START_MS,
                steady_ms: 0,
            },
            ..Context::default()
        };
        let mut sandbox = Sandbox::activate(&setup, None, (Rules::NEWEST, now))?;
        if let Some(store) = sandbox.state.stored().filter(|_| subject.store.is_some()) {
            store.set_rules(vec![KeyRule {
                name: "tested".to_owned(),
                module: tested,
                prefix: String::new(),
                readable: String::new(),
                warns: false,
                ignores_values: false,
                since: 1,
                pairs_since: 1,
                is_outgoing: false,
            }])?;
        }
        Ok(Self {
            sandbox,
            caller: None,
            is_store,
        })
    }

    /// Returns why the line has failed, if it has.
    fn take(&mut self, line: &Line) -> Result<Option<String>, StateError> {
        self.sandbox.state.incidents().watch();
        let caller = self.caller.as_deref();
        let response = match &line.step {
            Step::Write(_) | Step::Get(_) if !self.is_store => {
                return Ok(Some(
                    "only a store or a rule takes put, delete and get".to_owned(),
                ));
            }
            Step::Call(command) => self.sandbox.apply(caller, command.clone())?.response,
            Step::Query(query) => self.sandbox.query(caller, query)?,
            Step::Write(command) => self
                .sandbox
                .apply(caller, command.encode_to_vec())?
                .response
                .map(|_| Vec::new()),
            Step::Get(key) => self
                .sandbox
                .query(caller, &Query::get(&**key).encode_to_vec())?
                .map(|answer| value_in(&answer)),
            Step::Wait(time) if self.wait(*time)? => Ok(Vec::new()),
            Step::Wait(_) => {
                return Ok(Some(format!(
                    "timers have run {MAX_WAKES} times: wait for a shorter time"
                )));
            }
            Step::As(user) => {
                self.caller.clone_from(user);
                Ok(Vec::new())
            }
        };
        // A test may expect an exception by its code, but never a trap.
        let is_expected = matches!(
            (&line.expected, &response),
            (Expected::Refusal(..), Err(Failed::Refused(_)))
        );
        Ok(
            match self
                .sandbox
                .state
                .incidents()
                .take()
                .pop()
                .filter(|_| !is_expected)
            {
                Some(incident) => Some(
                    [
                        vec![words::error(&incident.failed)],
                        words::stack(&incident),
                    ]
                    .concat()
                    .join("\n"),
                ),
                None => difference(&line.expected, &response),
            },
        )
    }

    /// Moves the clock, and runs each timer at its time. False if there are too many.
    fn wait(&mut self, time: Duration) -> Result<bool, StateError> {
        let mut left = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        for _ in 0..MAX_WAKES {
            let next = self.sandbox.next_timer_ms().filter(|ms| *ms <= left);
            self.sandbox.wait(next.unwrap_or(left));
            match next {
                Some(ms) if self.sandbox.tick()?.response.is_ok() => left -= ms,
                _ => return Ok(true),
            }
        }
        Ok(false)
    }
}

/// The value in the store's answer to a get. Empty if the key is missing.
fn value_in(answer: &[u8]) -> Vec<u8> {
    match Answer::decode(answer).ok().and_then(|answer| answer.kind) {
        Some(answer::Kind::Range(mut range)) => {
            range.kvs.pop().map(|pair| pair.value).unwrap_or_default()
        }
        _ => Vec::new(),
    }
}

fn difference(expected: &Expected, response: &Response) -> Option<String> {
    let json = |bytes| serde_json::from_slice::<Value>(bytes).ok();
    let wanted = match (expected, response) {
        (Expected::Success, Ok(_)) => return None,
        (Expected::Answer(wanted), Ok(answer))
            if wanted == answer
                || json(wanted).is_some_and(|wanted| Some(wanted) == json(answer)) =>
        {
            return None;
        }
        (Expected::Refusal(code, text), Err(Failed::Refused(failure)))
            if failure.code == *code && failure.message.contains(text) =>
        {
            return None;
        }
        (Expected::Success, _) => "success".to_owned(),
        (Expected::Answer(wanted), _) => format!("answer {}", long_excerpt(wanted)),
        (Expected::Refusal(code, text), _) => {
            format!("refused {code} {}", long_excerpt(text.as_bytes()))
        }
    };
    let found = match response {
        Ok(answer) => format!("answer {}", long_excerpt(answer)),
        Err(Failed::Refused(failure)) => format!(
            "refused {} {}",
            failure.code,
            long_excerpt(failure.message.as_bytes())
        ),
        Err(failed) => words::error(failed),
    };
    Some(format!(
        "another result\nexpected: {}\nfound:    {found}",
        wanted.trim_end()
    ))
}

#[cfg(test)]
mod tests {
    use rkv_wasm::{Engine, MAX_MODULE_BYTES, with_guest_stack};

    use super::*;

    #[test]
    fn a_malformed_line_is_reported_with_its_line_number() {
        for (file, line) in [
            ("cal x", 1),
            ("\n# a\nanswer 1", 3),
            ("call a\nanswer 1\nanswer 2", 3),
            ("call a\nset A=1", 2),
            ("wait 5", 1),
            ("call hex:f", 1),
        ] {
            assert_eq!(
                parse(file).err().map(|miss| miss.line),
                Some(line),
                "{file}"
            );
        }
    }

    #[test]
    fn a_script_of_test_calls_runs_against_a_rule_module_and_reports_the_failing_line() {
        let engine = Engine::new(None).unwrap();
        let load = |wasm| engine.load(wasm, MAX_MODULE_BYTES).unwrap();
        let quota = rkv_bundled::RULES
            .into_iter()
            .find(|(name, _)| *name == "quota")
            .unwrap();
        let (store, rule) = (load(rkv_bundled::KV), load(quota.1));
        let subject = Subject {
            module: &rule,
            store: Some(&store),
        };
        let tried = |end: &str| {
            let file = format!(
                "\u{feff}set keys=1\r\nput a {{\"x\": 1}}\r\nget a\r\nanswer {{ \"x\":1 }}\r\nwait 1h\r\n{end}"
            );
            with_guest_stack(|| run(subject, &file))
                .unwrap()
                .map_err(|miss| miss.line)
        };
        assert_eq!(tried("delete a\nput b 1"), Ok(4));
        assert_eq!(tried("put b 1"), Err(6));
        assert_eq!(tried("get a\nanswer 2"), Err(6));
        assert_eq!(tried("put a 2\nrefused 30"), Err(6));
    }
}
