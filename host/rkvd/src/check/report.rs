//! Output of a check: one line per step, and details below.

use std::fmt::Display;
use std::io::{self, Write};
use std::time::Duration;

use super::answer::{Answer, AnswerKind};
use super::baseline::{Baseline, Cut};
use super::finding::Finding;
use super::history::{Entry, speaks_kv};
use super::run::{LIMITS, Options};
use super::text::Shown;
use rkv_types::TrapKind;
use rkv_wasm::Module;

/// Aligns details with the name of the step.
pub(super) const INDENT: &str = "        ";

pub(super) fn refused(error: &str, out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "FAILED  accepted as a module\n{INDENT}{error}")
}

pub(super) fn module(module: &Module, took: Duration, out: &mut impl Write) -> io::Result<()> {
    let description = module.description();
    let list = |items: &[String]| match items {
        [] => "nothing".to_owned(),
        items => items.join(", "),
    };
    let reads: Vec<String> = description
        .reads_schemas
        .iter()
        .map(u32::to_string)
        .collect();
    let (name, version) = (&description.name, &description.version);
    writeln!(out, "module  {name} {version}")?;
    writeln!(
        out,
        "schema  {}, reads {}",
        description.schema,
        list(&reads)
    )?;
    writeln!(out, "speaks  {}", list(&description.protocols))?;
    writeln!(out, "sha256  {}", module.id())?;
    let (size, seconds) = (module.size(), took.as_secs_f64());
    writeln!(out, "size    {size} bytes, compiled in {seconds:.2} s")?;
    out.flush()
}

/// Prints where the commands come from. `examples` is the number of commands in the file, and `samples` the number
/// of calls that were made from the schema.
pub(super) fn sources(
    options: &Options,
    module: &Module,
    (examples, samples): (usize, usize),
    out: &mut impl Write,
) -> io::Result<()> {
    write!(out, "entries ")?;
    if let Some(path) = &options.entries {
        write!(out, "{examples} of {}, then ", path.display())?;
    }
    if samples > 0 {
        write!(out, "{samples} made from the schema, then ")?;
    }
    let kind = if speaks_kv(module.description()) {
        "for rkv:kv@2"
    } else if examples + samples > 0 {
        "like them"
    } else {
        "of random bytes"
    };
    writeln!(out, "{} {kind} (seed {})", options.count, options.seed)
}

/// Prints the results of the baseline run.
pub(super) fn baseline(
    baseline: &Baseline<'_>,
    entries: &[Entry],
    out: &mut impl Write,
) -> io::Result<()> {
    let size = format!("snapshot of {} bytes", baseline.snapshot.len());
    outcomes(entries, &baseline.answers, false, &size, out)?;
    if let Some((entry, kind)) = baseline.first_trap() {
        trap(entry, kind, out)?;
        let remedy = "answer bad commands with a failure";
        writeln!(
            out,
            "{INDENT}a trap costs each node a rebuild of its state: {remedy}"
        )?;
    }
    let why = match baseline.cut {
        Some(Cut::Traps) => "too many commands trapped",
        Some(Cut::Fuel) | None => "the others used too much fuel",
    };
    left_out(entries.len() - baseline.answers.len(), why, out)
}

/// Prints how many commands had which result, and the `size` of the state after them.
pub(super) fn outcomes(
    entries: &[Entry],
    answers: &[Answer],
    is_service: bool,
    size: &str,
    out: &mut impl Write,
) -> io::Result<()> {
    let (mut accepted, mut refused, mut thrown, mut trapped) = (0, 0, 0, 0);
    // A tick is always accepted.
    let commands = entries.iter().zip(answers);
    for (_, answer) in commands.filter(|(entry, _)| !entry.command.is_empty()) {
        match answer.kind {
            AnswerKind::Accepted => accepted += 1,
            AnswerKind::Refused if is_service && answer.exception().is_some() => thrown += 1,
            AnswerKind::Refused => refused += 1,
            AnswerKind::Trapped(_) => trapped += 1,
        }
    }
    let thrown = match is_service {
        true => format!("{thrown} threw, "),
        false => String::new(),
    };
    writeln!(
        out,
        "{INDENT}{accepted} accepted, {refused} refused, {thrown}{trapped} trapped; {size}"
    )?;
    if accepted == 0 {
        let remedy = "give commands that the module understands with --entries";
        writeln!(
            out,
            "UNTRIED without accepted commands, the steps below test little\n{INDENT}{remedy}"
        )?;
    }
    Ok(())
}

pub(super) fn trap(entry: &Entry, kind: TrapKind, out: &mut impl Write) -> io::Result<()> {
    let (number, command) = (entry.context.index, Shown(&entry.command));
    writeln!(out, "{INDENT}entry {number} trapped ({kind}): {command}")?;
    if kind == TrapKind::OutOfMemory {
        let allowed = LIMITS.memory_bytes >> 20;
        writeln!(out, "{INDENT}a check allows {allowed} MiB")?;
    }
    Ok(())
}

/// Prints the message that the module has logged at a trap, if there is one.
pub(super) fn cause_of_trap(module: &Module, out: &mut impl Write) -> io::Result<()> {
    let Some(cause) = module.messages().cause_of_first_trap() else {
        return Ok(());
    };
    writeln!(out, "logged  at a trap:")?;
    for line in cause.lines() {
        writeln!(out, "{INDENT}{}", line.replace(char::is_control, " "))?;
    }
    out.flush()
}

/// Prints how many entries at the end were not applied, if any.
pub(super) fn left_out(left: usize, why: &str, out: &mut impl Write) -> io::Result<()> {
    if left > 0 {
        writeln!(
            out,
            "{INDENT}the last {left} entries are left out, because {why}"
        )?;
    }
    out.flush()
}

/// Follows a step that has found other results in a new instance.
pub(super) fn advise_on_generators(module: &Module, out: &mut impl Write) -> io::Result<()> {
    if !module.uses_wasi() {
        return Ok(());
    }
    writeln!(
        out,
        "{INDENT}common causes are data that the snapshot lacks, the order of a hash map, and a random generator that the\n\
         {INDENT}runtime seeds once for each instance: Python's `random`, Go's math/rand or Rust's `rand::rng`. Instead of\n\
         {INDENT}such a generator, call `os.urandom` or `secrets`, crypto/rand, or `getrandom`"
    )
}

pub(super) fn step(
    step: impl Display,
    result: &Result<(), Finding>,
    out: &mut impl Write,
) -> io::Result<()> {
    match result {
        Ok(()) => writeln!(out, "ok      {step}")?,
        Err(finding) => {
            writeln!(out, "FAILED  {step}\n{INDENT}{finding}")?;
            for line in finding.details() {
                writeln!(out, "{INDENT}  {line}")?;
            }
        }
    }
    out.flush()
}
