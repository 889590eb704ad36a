//! The report of a check: one line per step, and details below.

use std::fmt::Display;

use rkv_state::Setup;
use rkv_types::TrapKind;

use super::answer::{Answer, AnswerKind};
use super::finding::Finding;
use super::history::{Entry, speaks_kv};
use super::text::Shown;
use super::{Check, Checked, Style, Subject};

pub(super) struct Report<'a> {
    setup: &'a Setup,
    pub(super) style: Style<'a>,
    print: &'a mut dyn FnMut(&str),
    pub(super) checked: Checked,
    /// The number of entries at the beginning that are given, or made from a schema.
    examples: usize,
}

impl<'a> Report<'a> {
    pub(super) fn new(
        subject: &'a Subject,
        style: Style<'a>,
        print: &'a mut dyn FnMut(&str),
    ) -> Self {
        Self {
            setup: &subject.setup,
            style,
            print,
            checked: Checked::default(),
            examples: 0,
        }
    }

    pub(super) fn line(&mut self, label: &str, text: impl Display) {
        let line = format!("{label:8}{text}\n");
        (self.print)(&line);
        self.checked.text += &line;
    }

    pub(super) fn detail(&mut self, text: impl Display) {
        self.line("", text);
    }

    /// Says where the commands come from. `samples` is the number of calls that were made from the schema.
    pub(super) fn sources(&mut self, check: &Check, samples: usize) {
        let (given, mut text) = (check.examples.len(), String::new());
        self.examples = given + samples;
        if let Some(source) = self.style.source {
            text += &format!("{given} of {source}, then ");
        }
        if samples > 0 {
            text += &format!("{samples} made from the schema, then ");
        }
        let kind = if speaks_kv(self.setup.module.description()) {
            "for rkv:kv@2"
        } else if self.examples > 0 {
            "like them"
        } else {
            self.checked.is_blind = true;
            "of random bytes"
        };
        self.line(
            "entries",
            format!("{text}{} {kind} (seed {})", check.count, check.seed),
        );
    }

    /// Reports a baseline run that has failed.
    pub(super) fn first_run<T>(&mut self, run: Result<T, Finding>) -> Option<T> {
        run.map_err(|finding| self.step("applied one at a time", Err(finding)))
            .ok()
    }

    /// Says how many commands had which result, the `size` of the state after them, and which one has trapped first.
    pub(super) fn outcomes(&mut self, entries: &[Entry], answers: &[Answer], size: &str) {
        let description = self.setup.module.description();
        let is_service = description.speaks(rkv_schema::PROTOCOL);
        let (mut accepted, mut refused, mut thrown, mut traps) = (0, 0, 0, Vec::new());
        // A tick is always accepted.
        let commands = entries.iter().zip(answers);
        for (entry, answer) in commands.filter(|(entry, _)| !entry.command.is_empty()) {
            match answer.kind {
                AnswerKind::Accepted => accepted += 1,
                AnswerKind::Refused if is_service && answer.exception().is_some() => thrown += 1,
                AnswerKind::Refused => refused += 1,
                AnswerKind::Trapped(kind) => traps.push((entry, kind)),
            }
        }
        let thrown = is_service.then(|| format!("{thrown} threw, "));
        let (thrown, trapped) = (thrown.unwrap_or_default(), traps.len());
        self.detail(format!(
            "{accepted} accepted, {refused} refused, {thrown}{trapped} trapped; {size}"
        ));
        if accepted == 0 {
            self.line(
                "UNTRIED",
                "without accepted commands, the steps below test little",
            );
            self.detail("give commands that the module understands with --entries");
        }
        let Some(&(entry, kind)) = traps.first() else {
            return;
        };
        let (number, command) = (entry.context.index, Shown(&entry.command));
        self.detail(format!("entry {number} trapped ({kind}): {command}"));
        if kind == TrapKind::OutOfMemory {
            self.detail(format!(
                "a check allows {} MiB",
                self.setup.limits.memory_bytes >> 20
            ));
        }
        if !description.stored {
            self.detail(
                "a trap costs each node a rebuild of its state: answer bad commands with a failure",
            );
        }
        let is_plain = !is_service && !speaks_kv(description);
        if is_plain && accepted == 0 && (refused == 0 || number <= self.examples as u64) {
            let failure = format!("{kind}: {command}");
            self.checked.throwing.insert("`apply`".to_owned(), failure);
        }
    }

    /// Says how many entries at the end were not applied, if any.
    pub(super) fn left_out(&mut self, left: usize, why: &str) {
        if left > 0 {
            self.detail(format!(
                "the last {left} entries are left out, because {why}"
            ));
        }
    }

    pub(super) fn step(&mut self, step: impl Display, result: Result<(), Finding>) {
        match result {
            Ok(()) => self.line("ok", step),
            Err(finding) => self.finding(step, &finding, ""),
        }
    }

    /// Reports a step that has found other results in a new instance.
    pub(super) fn hidden_state(&mut self, step: impl Display, finding: &Finding) {
        let advice = if self.setup.module.description().stored {
            ": keep all state in the map"
        } else {
            ", so its results depend on memory outside its snapshot: put that into the snapshot, or write a stored machine, \
             which has no such state (docs/services/stored-machines.md)"
        };
        self.finding(step, finding, advice);
        if self.setup.module.uses_wasi() && !matches!(finding, Finding::Query { .. }) {
            self.detail("common causes are data that the snapshot lacks, the order of a hash map, and a random generator that the");
            self.detail("runtime seeds once for each instance: Python's `random`, Go's math/rand or Rust's `rand::rng`. Instead of");
            self.detail(
                "such a generator, call `os.urandom` or `secrets`, crypto/rand, or `getrandom`",
            );
        }
    }

    fn finding(&mut self, step: impl Display, finding: &Finding, advice: &str) {
        self.line("FAILED", &step);
        self.detail(finding);
        for line in finding.details() {
            self.detail(format!("  {line}"));
        }
        (self.checked.failures).push(format!("`{step}` ({finding}){advice}"));
    }

    /// Adds the message that the module has logged at a trap, if there is one.
    pub(super) fn end(mut self) -> Checked {
        if let Some(cause) = self.setup.module.messages().cause_of_first_trap() {
            self.line("logged", "at a trap:");
            for line in cause.lines() {
                self.detail(line.replace(char::is_control, " "));
            }
        }
        self.checked
    }
}
