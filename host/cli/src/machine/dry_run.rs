//! `rkv machine dry-run`, and the result of a dry run as text.

use rkv_client::Client;
use rkv_client::debugging::{Ending, RetriedFailure};
use rkv_client::machine::{
    Difference, Example, FunctionReport, Replay, StoreReport, Trial, WayBack,
};
use rkv_client::tables::Outlook;

use super::advice::Advice;
use super::tables;
use crate::Outcome;
use crate::args::DryRun;
use crate::common::output::{Output, escaped, shown};

/// How many characters of a differing result are shown.
const MAX_SHOWN: usize = 60;

const STATE_CHANGED: &str = "the module writes another state than it has read, under the same schema. If a type has \
                             changed, raise `schema` and convert the state in `migrate`";
const STATE_DIFFERS: &str = "the same commands lead to another state, under the same schema. If a type has changed, the \
                             present state is misread: raise `schema` and convert the state in `migrate`";
const PAIRS_CHANGED: &str = "the module changes pairs when it adopts the map, under the same schema. If their format has \
                             changed, raise `schema`";
const PAIRS_DIFFER: &str = "the same commands write other pairs, under the same schema. If their format has changed, the \
                            present pairs are misread: raise `schema` and convert them in `adopt`";

pub(super) async fn run(
    client: &Client,
    output: Output,
    name: &str,
    args: &DryRun,
) -> anyhow::Result<Outcome> {
    let client = client
        .machine(name)
        .with_extras(args.settings.extras(None)?);
    let client = Advice::for_activation(name).attach(&client);
    let tried = client.trial_with(&args.module, args.options()).await?;
    output.print(&tried, report)?;
    Ok(if tried.dry_run.accepted {
        Outcome::Done
    } else {
        Outcome::NotMet
    })
}
const REFUSALS_CHANGE_STATE: &str = "commands that the module refuses change its state, and that is not undone. Check a \
                                     command before the first change";

const NOT_LOOKED: &str = "warning: no command of the log was run again, so a fault in a command would not show. This node has none since the last change of tables or state";

/// Which parts of a report apply to a switch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Nothing,
    /// For a new machine, which has no state.
    Check,
    /// The check, and the plan of a service.
    WithoutReplay,
    All,
}

impl Detail {
    pub(super) fn print(self, tried: &Trial) {
        let rest = match self {
            Self::Nothing => return,
            Self::Check => Vec::new(),
            Self::WithoutReplay => tried.tables.iter().flat_map(outlook).collect(),
            // The refusal repeats why a module does not take over the state.
            Self::All if !tried.dry_run.accepted => findings(tried),
            Self::All => vec![summary(tried)],
        };
        for line in check(tried).chain(rest) {
            eprintln!("{line}");
        }
    }
}

fn check(tried: &Trial) -> impl Iterator<Item = String> {
    tried
        .check
        .iter()
        .flat_map(|text| text.lines())
        .map(escaped)
}

fn summary(tried: &Trial) -> String {
    let result = match &tried.dry_run.reason {
        None => format!(
            "it takes over the state, in {} ms",
            tried.dry_run.elapsed_ms
        ),
        Some(reason) => format!(
            "it does not take over the state: {}",
            shown(reason.as_bytes())
        ),
    };
    let lines: Vec<String> = std::iter::once(result).chain(findings(tried)).collect();
    lines.join("\n")
}

/// The check, the summary, and the verdict.
pub(super) fn report(tried: &Trial) -> String {
    // The summary has the reason why a module does not take over the state.
    let stops = tried.stops.iter().filter(|stop| stop.kind != "state");
    let stops = stops.map(|stop| format!("`ship` would stop, because {}", escaped(&stop.text)));
    let lines: Vec<String> = check(tried).chain([summary(tried)]).chain(stops).collect();
    lines.join("\n")
}

/// One line for each change that the dry run found in tables, command results or the state.
pub(crate) fn findings(tried: &Trial) -> Vec<String> {
    let (changed, differs) = if tried.stored {
        (PAIRS_CHANGED, PAIRS_DIFFER)
    } else {
        (STATE_CHANGED, STATE_DIFFERS)
    };
    let of_state = [
        (tried.state_changed, changed),
        (tried.state_differs, differs),
        (tried.refusals_change_state, REFUSALS_CHANGE_STATE),
    ];
    let of_state = of_state.into_iter().filter(|(is_found, _)| *is_found);
    let of_commands =
        (tried.dry_run.replay.iter()).flat_map(|replayed| replay(replayed, &tried.functions));
    let warnings = of_state
        .map(|(_, text)| text)
        .chain(tried.warnings.iter().map(String::as_str));
    let warnings = warnings.map(|text| format!("warning: {}", shown(text.as_bytes())));
    let not_looked = (tried.dry_run.accepted && !tried.has_looked()).then(|| NOT_LOOKED.to_owned());
    let of_tables = tried.tables.iter().flat_map(outlook);
    of_tables
        .chain(of_commands)
        .chain(tried.probes.iter().flat_map(function_with_example))
        .chain(tried.recent_failures.iter().map(retried))
        .chain(tried.store.iter().flat_map(store))
        .chain(tried.way_back.iter().map(|report| way_back(report, tried)))
        .chain(warnings)
        .chain(not_looked)
        .collect()
}

fn retried(failure: &RetriedFailure) -> String {
    let now = match failure.ending {
        Some(Ending::Succeeded) => "now succeeds",
        Some(Ending::Refused) => "is now refused",
        Some(Ending::Failed) => "still fails",
        None => "was not tried",
    };
    format!(
        "the failure of {} at index {} {now} on the state that it saw",
        shown(failure.function.as_bytes()),
        failure.index
    )
}

/// The parts that work are only counted. Parts with the same finding share a line.
fn store(report: &StoreReport) -> Vec<String> {
    let (parts, mut lines) = (&report.parts, Vec::<(String, Vec<&str>)>::new());
    for part in parts.iter().filter(|part| part.result != "works") {
        let finding = match (&*part.result, &part.detail) {
            (_, None) => "not tried".to_owned(),
            ("unchanged", Some(detail)) => format!("as in the active module, {detail}"),
            (_, Some(detail)) => detail.clone(),
        };
        match lines.iter_mut().find(|(known, _)| *known == finding) {
            Some((_, names)) => names.push(&part.name),
            None => lines.push((finding, vec![&part.name])),
        }
    }
    let working = parts.iter().filter(|part| part.result == "works").count();
    let head = format!("tried as a store: {working} of {} parts work", parts.len());
    let mut all = vec![head];
    for (finding, names) in lines {
        all.push(format!("  {}: {finding}", names.join(", ")));
    }
    all.extend(report.logged.iter().map(|text| format!("  logged: {text}")));
    let existing = &report.existing;
    all.push(format!(
        "  prefixes tried with an existing key: {}. Code for other prefixes has not run, and --guard watches it",
        existing.tried
    ));
    all.extend(existing.refused.iter().map(|text| format!("  {text}")));
    all.extend(report.reason.iter().map(|text| format!("not all: {text}")));
    all.iter().map(|line| escaped(line)).collect()
}

fn way_back(way_back: &WayBack, tried: &Trial) -> String {
    match &way_back.reason {
        Some(reason) => format!(
            "warning: a plain rollback will not work, only one with --previous, which sets aside the writes since the \
             activation: {}",
            escaped(reason)
        ),
        None if way_back.commands > 0 || tried.store.is_some() => {
            "a plain rollback works on the state that it has written".to_owned()
        }
        None => "a plain rollback works before its first command, and was not tried after one"
            .to_owned(),
    }
}

fn outlook(outlook: &Outlook) -> Vec<String> {
    let effects = outlook.effects.iter().map(|effect| &effect.text);
    let changes = effects
        .chain(&outlook.changes)
        .map(|text| shown(text.as_bytes()));
    let warnings = outlook.warnings.iter();
    let warnings = warnings.map(|text| format!("warning: {}", shown(text.as_bytes())));
    let jobs = outlook.jobs.iter().map(tables::job);
    let way_back = outlook.way_back.iter();
    let way_back = way_back.map(|text| format!("the way back: {}", shown(text.as_bytes())));
    changes
        .chain(jobs)
        .chain(way_back)
        .chain(warnings)
        .collect()
}

/// A summary line, then the functions of a service, or one line for each of the first differences.
fn replay(replay: &Replay, functions: &[FunctionReport]) -> Vec<String> {
    let found = match replay.differences {
        0 => "no difference".to_owned(),
        1 => "1 difference".to_owned(),
        number => format!("{number} differences"),
    };
    let mut lines = Vec::new();
    if replay.commands > 0 {
        lines.push(format!(
            "{} earlier command{} again: {found}, in {} ms instead of {} ms",
            replay.commands,
            if replay.commands == 1 { "" } else { "s" },
            replay.new_ms,
            replay.old_ms
        ));
    }
    let mut functions: Vec<_> = functions.iter().collect();
    functions.sort_by_key(|report| {
        [report.failures, report.differences, report.calls].map(|count| count == 0)
    });
    lines.extend(functions.iter().copied().flat_map(function_with_example));
    if functions.is_empty() {
        lines.extend(replay.first.iter().map(difference));
        let listed = u64::try_from(replay.first.len()).unwrap_or(u64::MAX);
        let others = replay.differences.saturating_sub(listed);
        if others > 0 && listed > 0 {
            lines.push(format!("and {others} more"));
        }
    }
    if let Some(reason) = &replay.reason {
        lines.push(format!("not all: {}", shown(reason.as_bytes())));
    }
    lines
}

fn function_with_example(report: &FunctionReport) -> impl Iterator<Item = String> {
    std::iter::once(function(report)).chain(report.example.iter().flat_map(example))
}

fn function(report: &FunctionReport) -> String {
    let counted = |count: u64, one: &str, many: &str| match count {
        1 => format!("1 {one}"),
        _ => format!("{count} {many}"),
    };
    let calls = counted(report.calls, "call", "calls");
    let differences = counted(report.differences, "differs", "differ");
    let failures = counted(report.failures, "now throws or traps", "now throw or trap");
    let found = match (report.calls, report.differences, report.failures) {
        (0, ..) => "not tried".to_owned(),
        (_, 0, _) => format!("{calls}, no difference"),
        (.., 0) => format!("{calls}, {differences}"),
        _ => format!("{calls}, {differences}, {failures}"),
    };
    format!("{}: {found}", shown(report.name.as_bytes()))
}

fn example(example: &Example) -> Vec<String> {
    let Example { call, old, new, .. } = example;
    let call = (!call.is_empty()).then(|| format!("  call: {call}"));
    let place = format!("{} {}", example.what, example.place);
    let result = match example.what.as_str() {
        "exception" | "trap" => format!("  {}, instead of {old}: {new}", place.trim_end()),
        _ => format!("  {}: {new} instead of {old}", place.trim_end()),
    };
    let lines = call.into_iter().chain([result]);
    lines.map(|line| escaped(&line)).collect()
}

fn difference(difference: &Difference) -> String {
    let pairs = difference.new.chars().zip(difference.old.chars());
    let same = pairs.take_while(|(new, old)| new == old).count();
    // Skip most of a long common prefix, so that the first difference is visible.
    let skipped = if same > MAX_SHOWN / 2 {
        same - MAX_SHOWN / 3
    } else {
        0
    };
    format!(
        "{}\t{}\t{}\tinstead of\t{}",
        difference.index,
        shown(difference.what.as_bytes()),
        brief(&difference.new, skipped),
        brief(&difference.old, skipped)
    )
}

fn brief(text: &str, skipped: usize) -> String {
    let mut rest = text.chars().skip(skipped);
    let part: String = rest.by_ref().take(MAX_SHOWN).collect();
    let dots = |has_more| if has_more { "..." } else { "" };
    let (before, after) = (dots(skipped > 0), dots(rest.next().is_some()));
    format!("{before}{}{after}", shown(part.as_bytes()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn summary(trial: Value) -> String {
        super::summary(&serde_json::from_value(trial).unwrap())
    }

    /// A trial without further findings. `first` has the old and the new result of the listed differences.
    fn tried(differences: u64, first: &[(&str, &str)]) -> Value {
        let difference = |(old, new): &(&str, &str)| json!({ "index": 130, "what": "answer", "old": old, "new": new });
        let replay = json!({
            "from": 120, "to": 1_120, "commands": 1_000, "old_ms": 12, "new_ms": 14,
            "differences": differences, "first": Value::from_iter(first.iter().map(difference)),
        });
        json!({ "accepted": true, "state_bytes": 9, "elapsed_ms": 5, "replay": replay, "state_changed": false, "stops": [] })
    }

    #[test]
    fn a_dry_run_summary_lists_the_first_replay_differences_and_counts_the_rest() {
        let same = summary(tried(0, &[]));
        let expected = "it takes over the state, in 5 ms\n1000 earlier commands again: no difference, in 14 ms instead \
                        of 12 ms";
        assert_eq!(same, expected);
        let long = "ü".repeat(MAX_SHOWN + 1);
        let text = summary(tried(3, &[("1\x1b", "2"), ("", &long)]));
        let lines: Vec<&str> = text.lines().skip(1).collect();
        assert!(lines[0].contains(": 3 differences, "), "{text}");
        assert_eq!(lines[1], "130\tanswer\t2\tinstead of\t1\\u{1b}");
        assert!(lines[2].contains(&format!("\t{}...\t", "ü".repeat(MAX_SHOWN))));
        assert_eq!(lines[3..], ["and 1 more"]);
        let mut cut = tried(0, &[]);
        cut["replay"]["reason"] = "5 s are over".into();
        assert!(summary(cut).ends_with("\nnot all: 5 s are over"));
    }

    #[test]
    fn a_dry_run_summary_lists_failing_functions_first_then_those_with_differences() {
        let mut json = tried(4, &[("a", "b")]);
        json["functions"] = json!([
            { "name": "refund" },
            { "name": "mine", "calls": 1 },
            { "name": "bid", "calls": 412, "differences": 3, "example":
                { "call": "{\"bid\":{}}", "what": "rows", "place": "lots [7].price", "old": "100", "new": "1" } },
            { "name": "lots.ends", "calls": 2, "differences": 1, "failures": 1, "example":
                { "what": "exception", "old": "accepted", "new": "TypeError" } },
        ]);
        let text = summary(json);
        let expected = [
            "lots.ends: 2 calls, 1 differs, 1 now throws or traps",
            "  exception, instead of accepted: TypeError",
            "bid: 412 calls, 3 differ",
            "  call: {\"bid\":{}}",
            "  rows lots [7].price: 1 instead of 100",
            "mine: 1 call, no difference",
            "refund: not tried",
        ];
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_dry_run_suggests_adopt_for_disk_backed_state_and_migrate_for_in_memory_state() {
        for (stored, right, wrong) in [
            (true, "`adopt`", "`migrate`"),
            (false, "`migrate`", "`adopt`"),
        ] {
            let mut json = tried(0, &[]);
            (json["stored"], json["state_differs"]) = (stored.into(), true.into());
            let text = summary(json);
            assert!(text.contains(right) && !text.contains(wrong), "{text}");
        }
    }

    #[test]
    fn a_replay_of_zero_commands_is_not_reported_as_a_pass() {
        let mut empty = tried(0, &[]);
        empty["replay"]["commands"] = 0.into();
        let expected = format!("it takes over the state, in 5 ms\n{NOT_LOOKED}");
        assert_eq!(summary(empty), expected);
    }

    #[test]
    fn long_results_are_shortened_to_the_part_that_differs() {
        let [old, new] = ["}", ",new}"].map(|end| "x".repeat(100) + end);
        let (text, same) = (summary(tried(1, &[(&old, &new)])), "x".repeat(20));
        assert!(
            text.ends_with(&format!("\t...{same},new}}\tinstead of\t...{same}}}")),
            "{text}"
        );
    }

    #[test]
    fn a_dry_run_refused_before_any_replay_is_summarized_in_one_line() {
        let mut refused = tried(0, &[]);
        (refused["accepted"], refused["reason"]) = (false.into(), "no".into());
        refused["replay"] = Value::Null;
        assert_eq!(summary(refused), "it does not take over the state: no");
    }
}
