//! Tries a module as a key-value store.
//!
//! ```text
//! active module --handover--> new module: scenes --handover--> new module again, and the active module
//! ```
//!
//! One run starts from an empty state, and one from a copy of the present state. The answers are compared with a script
//! and not with the active module, so that a version which repairs the active module passes. If a part does not work, the
//! active module gets the same run: a miss that both modules share is no reason to keep the active one.

mod existing;
mod handover;
mod requests;
mod scenes;
mod session;
mod words;

use std::time::Duration;

use rkv_api::switch::{ExistingKeys, PartReport, PartResult, StoreReport};
use rkv_state::{Saved, Setup};

use crate::sandbox::{Position, Sandbox};
use crate::stop::Deadline;
use handover::Handover;
use session::{Miss, Session, Tried};

/// The time limit of one run. A call in progress is not interrupted.
const LONGEST: Duration = Duration::from_secs(20);

const PREFIX: &[u8] = b"rkv-trial/";

/// A longer key of the state is not used as a prefix.
const MAX_BORROWED_BYTES: usize = 256;

const MAX_SNAPSHOT_BYTES: u64 = 64 << 20;

const TAKEOVER: &str = "takeover";
pub(crate) const ROLLBACK: &str = "rollback";

/// A module that is to be tried as a store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreTrial<'a> {
    /// The module.
    pub(crate) new: &'a Setup,
    /// The store that the module would replace.
    pub(crate) active: Option<&'a Setup>,
    /// The rules and the context of the activation.
    pub(crate) position: Position,
    /// The user who sends the commands.
    pub(crate) caller: Option<&'a str>,
}

type Results = Vec<(&'static str, Tried)>;

impl StoreTrial<'_> {
    /// Tries the module on an empty state, and on a copy of `present`. Needs a thread with a guest stack.
    pub(crate) fn run(self, present: Option<&Saved>) -> StoreReport {
        let mut report = StoreReport {
            parts: self.judge(None, &mut ExistingKeys::default()),
            ..StoreReport::default()
        };
        let is_bad = |part: &PartReport| part.result > PartResult::Works;
        if present.is_none() || report.parts.iter().any(is_bad) {
            return report;
        }
        let on_copy = self.judge(present, &mut report.existing);
        if on_copy
            .iter()
            .any(|part| part.result == PartResult::Untried)
        {
            let seconds = LONGEST.as_secs();
            report.reason = Some(format!(
                "on the present state, the trial of the store took longer than {seconds} s or trapped too often"
            ));
        }
        for part in on_copy {
            match report
                .parts
                .iter_mut()
                .find(|known| known.name == part.name)
            {
                Some(known) if known.result < part.result => *known = part,
                Some(_) => {}
                None => report.parts.push(part),
            }
        }
        report
    }

    /// How a put or a get fails on a copy of `present`, unless the active module fails too.
    pub(crate) fn breaks_puts(self, present: &Saved) -> Option<String> {
        let run = Run::start(self);
        let start = Handover::untouched(Some(present.clone()), self.position);
        let failure = |setup| match run.arrive(setup, start.clone(), PREFIX) {
            Err(Miss::Fails(text)) => Some(text),
            _ => None,
        };
        failure(self.new).filter(|_| self.active.and_then(failure).is_none())
    }

    fn judge(self, start: Option<&Saved>, existing: &mut ExistingKeys) -> Vec<PartReport> {
        let results = self.play(start, existing);
        let has_miss = results.iter().any(|(_, tried)| tried.is_err());
        let of_active = (self.active.filter(|_| has_miss)).map_or_else(Vec::new, |new| {
            Self { new, ..self }.play(start, &mut ExistingKeys::default())
        });
        let report = |(name, tried): (&'static str, Tried)| {
            // The active module makes the calls after a rollback, so any of its own misses shows there.
            let is_shared = of_active.iter().any(|(other, theirs)| {
                *other == name && (*theirs == tried || name == ROLLBACK && theirs.is_err())
            });
            let (result, detail) = match tried {
                Ok(()) => (PartResult::Works, None),
                Err(Miss::Untried) => (PartResult::Untried, None),
                Err(Miss::Fails(text) | Miss::Differs(text) | Miss::Refuses(text)) if is_shared => {
                    (PartResult::Unchanged, Some(text))
                }
                Err(Miss::Fails(text)) => (PartResult::Fails, Some(text)),
                Err(Miss::Differs(text)) => (PartResult::Differs, Some(text)),
                Err(Miss::Refuses(text)) => (PartResult::Refuses, Some(text)),
            };
            PartReport {
                name: name.to_owned(),
                result,
                detail,
            }
        };
        results.into_iter().map(report).collect()
    }

    /// One run. Only one instance exists at a time.
    fn play(self, start: Option<&Saved>, existing: &mut ExistingKeys) -> Results {
        let run = Run::start(self);
        let first = run.left_by_active(start);
        let mut store = match run.open(self.new, &first) {
            Ok(store) => store,
            Err(miss) => return vec![(TAKEOVER, Err(miss))],
        };
        let mut results = vec![(TAKEOVER, first.find(&mut store))];
        let prefix = accepted_prefix(&mut store, &first);
        for (number, (name, scene)) in scenes::SCENES.into_iter().enumerate() {
            store.prefix = [&prefix[..], format!("{number}/").as_bytes()].concat();
            results.push((name, scene(&mut store)));
        }
        store.prefix = [&prefix[..], b"none/"].concat();
        results.push((
            "existing keys",
            existing::change(&mut store, &first.pairs, existing),
        ));
        // A large state may have work left, and its snapshot would take too long.
        let is_small = start.is_none();
        if is_small {
            results.push(("rest of the timer", scenes::rest(&mut store)));
        }
        store.prefix = [&prefix[..], b"last/"].concat();
        let last = Handover::leave(&mut store);
        let snapshot = is_small.then(|| as_snapshot(&mut store, last.clone()?));
        drop(store);
        let arrive = |setup, from: &Tried<Handover>| run.arrive(setup, from.clone()?, &prefix);
        results.push(("restart", arrive(self.new, &last)));
        results.extend(snapshot.map(|saved| ("snapshot", arrive(self.new, &saved))));
        results.extend(self.active.map(|active| (ROLLBACK, arrive(active, &last))));
        results
    }
}

struct Run<'a> {
    trial: StoreTrial<'a>,
    deadline: Deadline,
}

impl<'a> Run<'a> {
    fn start(trial: StoreTrial<'a>) -> Self {
        let deadline = Deadline::after(LONGEST);
        Self { trial, deadline }
    }

    fn session(&self, sandbox: Sandbox) -> Session {
        Session::new(sandbox, self.trial.caller, self.deadline)
    }

    fn open(&self, setup: &Setup, from: &Handover) -> Tried<Session> {
        let sandbox = Sandbox::activate(setup, from.saved.clone(), from.position)?;
        Ok(self.session(sandbox))
    }

    /// The state with some keys of the active module, so that an empty cluster also shows what a takeover loses.
    fn left_by_active(&self, start: Option<&Saved>) -> Handover {
        let position = self.trial.position;
        let left = self.trial.active.and_then(|active| {
            let sandbox = match start {
                Some(saved) => Sandbox::resume(active, Some(saved.clone()), position),
                None => Sandbox::activate(active, None, position),
            };
            let mut store = self.session(sandbox.ok()?);
            store.prefix = [PREFIX, b"first/"].concat();
            Handover::leave(&mut store).ok()
        });
        // A broken store must be replaceable.
        left.unwrap_or_else(|| Handover::untouched(start.cloned(), position))
    }

    fn arrive(&self, setup: &Setup, from: Handover, prefix: &[u8]) -> Tried {
        let mut store = self.open(setup, &from)?;
        from.find(&mut store)?;
        store.prefix = [prefix, b"after/"].concat();
        match store.put("a", "1") {
            Err(Miss::Refuses(_)) => Ok(()),
            put => put.and_then(|_| store.get("a", "[a=1]")),
        }
    }
}

/// A rule may allow only certain prefixes. Then the trial writes below a key that exists.
fn accepted_prefix(store: &mut Session, first: &Handover) -> Vec<u8> {
    let existing = first.pairs.iter().map(|pair| &pair.key);
    let existing =
        existing.filter(|key| key.len() <= MAX_BORROWED_BYTES && !key.starts_with(PREFIX));
    let mut prefixes = std::iter::once(PREFIX.to_vec())
        .chain(existing.map(|key| [key, &b"/"[..], PREFIX].concat()));
    let accepted = prefixes.find(|prefix| {
        store.prefix.clone_from(prefix);
        !matches!(store.put("a", "1"), Err(Miss::Refuses(_)))
    });
    accepted.unwrap_or_else(|| PREFIX.to_vec())
}

/// The same state in the format that a backup for etcd, and a store in memory, are made from.
fn as_snapshot(store: &mut Session, mut last: Handover) -> Tried<Handover> {
    last.saved = store.call(|sandbox| sandbox.save_portable(MAX_SNAPSHOT_BYTES))?;
    match last.saved {
        Some(_) => Ok(last),
        None => Err(Miss::Refuses(
            "the module does not export rkv:stored/transfer, which a backup for etcd needs: use `export_portable!`"
                .to_owned(),
        )),
    }
}
