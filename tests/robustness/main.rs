//! Runs a cluster under faults and checks that its clients saw a linearizable history.

mod beside;
mod caller;
mod checker;
mod epochs;
mod failover;
mod grpc;
mod grpc_watcher;
mod guests;
mod history;
mod jobs;
mod key_value;
mod keys;
mod lease_holder;
mod ledger;
mod library;
mod mutations;
mod nemesis;
mod observer;
mod repairs;
mod report;
mod run;
mod scenario;
mod traffic;
mod users;
mod validate;
mod watcher;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use crate::nemesis::{Fault, Tally};
use crate::report::{Kinds, Table};
use crate::scenario::{Options, Report, run_scenario};

/// The share of the run for the key-value store. The rest is for the ledger.
const KEY_VALUE_SHARE: f64 = 0.8;

/// How often the leader is killed, and how often terminated, to measure the interruption. Once in a run below a minute.
const FAILOVERS: usize = 5;

/// Runs clusters under faults and checks what their clients saw.
#[derive(Debug, Parser)]
#[command(name = "rkv-robustness")]
struct Flags {
    /// Duration of the run
    #[arg(long, default_value_t = 3.0)]
    minutes: f64,

    /// Seed of the order of faults [default: random]. Timing is not repeatable
    #[arg(long)]
    seed: Option<u64>,

    /// Number of clients
    #[arg(long, default_value_t = 48)]
    clients: u32,

    /// Use only this state machine [default: both]
    #[arg(long)]
    scenario: Option<Scenario>,

    /// Inject only these faults, in turn
    #[arg(long, value_delimiter = ',')]
    fault: Vec<Fault>,

    /// Leave out these faults. Without root, full-disk must be among them
    #[arg(long, value_delimiter = ',', conflicts_with = "fault")]
    without: Vec<Fault>,

    /// Failpoints of all nodes, for example to enable a deliberate bug: NAME=ACTION;...
    #[arg(long)]
    failpoints: Option<String>,

    /// Enable one deliberate bug after the other, and fail if one is not found. With TEXT, only those whose
    /// description contains it
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "")]
    #[arg(conflicts_with_all = ["minutes", "scenario", "fault", "failpoints"])]
    mutations: Option<String>,
}

/// The state machine that clients use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Scenario {
    KeyValue,
    Ledger,
}

#[tokio::main]
async fn main() -> ExitCode {
    let flags = Flags::parse();
    let seed = flags.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    println!("seed {seed}");
    let passes = async {
        if let Some(chosen) = &flags.mutations {
            mutations::find_all(chosen, seed, flags.clients).await
        } else {
            print_summary(run(&flags, seed).await, seed)
        }
    };
    let passed = tokio::select! {
        passed = passes => passed,
        // Dropping the future drops the clusters, which kills their processes.
        () = stop_signal() => false,
    };
    if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

async fn stop_signal() {
    let listen = |kind| signal(kind).expect("this thread may listen to signals");
    let mut terminate = listen(SignalKind::terminate());
    let mut interrupt = listen(SignalKind::interrupt());
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}

/// Prints the table and all violations. Returns whether there are none.
fn print_summary(reports: Vec<Report>, seed: u64) -> bool {
    let mut table = Table::default();
    let mut kinds = Kinds::default();
    let mut tally = Tally::default();
    let mut violations = Vec::new();
    for report in &reports {
        let of_report = Table::new(&report.windows, &report.requests, &report.violations);
        table.add(of_report);
        kinds.add(&report.requests);
        tally.add(report.tally);
        violations.extend(report.violations.clone());
    }
    table.print();
    kinds.print();
    println!("{tally}");
    for report in &reports {
        report.failovers.print();
    }
    let passed = violations.is_empty();
    if !passed {
        reports.into_iter().for_each(Report::print);
    }
    // After the logs, because a CI system may keep only the end of the output.
    for violation in &violations {
        let at = Duration::from_nanos(violation.at);
        println!("violation at {at:.1?}: {}", violation.what);
    }
    println!("seed {seed}: {} violations", violations.len());
    passed
}

/// Runs one scenario after the other, until one finds a violation.
async fn run(flags: &Flags, seed: u64) -> Vec<Report> {
    let whole = Duration::from_secs_f64(60.0 * flags.minutes);
    let parts = match flags.scenario {
        Some(scenario) => vec![(scenario, whole)],
        None => {
            let first = whole.mul_f64(KEY_VALUE_SHARE);
            vec![
                (Scenario::KeyValue, first),
                (Scenario::Ledger, whole.saturating_sub(first)),
            ]
        }
    };
    let mut reports: Vec<Report> = Vec::new();
    for (scenario, duration) in parts {
        let options = Options {
            seed,
            duration,
            clients: flags.clients,
            failpoints: flags.failpoints.clone(),
            only: flags.fault.clone(),
            without: flags.without.clone(),
        };
        let report = match scenario {
            Scenario::KeyValue => {
                let failovers = match flags.fault[..] {
                    [] if flags.minutes < 1.0 => 1,
                    [] => FAILOVERS,
                    _ => 0,
                };
                run_scenario(key_value::run(options, failovers)).await
            }
            Scenario::Ledger => run_scenario(ledger::run(options)).await,
        };
        let found = !report.violations.is_empty();
        reports.push(report);
        if found {
            break;
        }
    }
    reports
}
