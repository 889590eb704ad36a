//! A ledger: accounts whose total never changes. It runs as `main` in its own scenario, and beside
//! the store in the key-value scenario.

mod history;
mod teller;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, until};
use rkv_tests::{Client, Cluster, Outcome};
use serde_json::json;
use tokio::task::JoinSet;

use self::history::{LedgerHistory, Reading};
use self::teller::teller;
use crate::caller::expect_temporary;
use crate::failover::Failovers;
use crate::guests;
use crate::history::Request;
use crate::observer::observe_last;
use crate::run::Run;
use crate::scenario::{Options, Report, Setup, run_faults};

/// The total of all accounts.
const TOTAL: u64 = 1_000_000;

/// The account that has all money at first, and that pays the tellers.
const POOL: &str = "pool";

/// The account for probe transfers, which test whether the cluster accepts writes.
const PROBE: &str = "probe";

/// The number of accounts that all tellers use, and their first balance.
const SHARED: u32 = 6;
const SHARED_AMOUNT: u64 = 100;

/// The account that only this teller uses.
fn own(teller: u32) -> String {
    format!("teller-{teller}")
}

fn shared(number: u32) -> String {
    format!("shared-{number}")
}

fn transfer(from: &str, to: &str, amount: u64) -> Bytes {
    let transfer = json!({"transfer": {"from": from, "to": to, "amount": amount}});
    transfer.to_string().into()
}

/// The ledger's path when it runs as `main`.
const MAIN: &str = "/fsm";

/// The ledger of a cluster and its clients.
#[derive(Debug, Clone)]
pub(crate) struct Ledger {
    /// The path of the state machine.
    path: &'static str,
    tellers: u32,
    history: Arc<LedgerHistory>,
}

pub(crate) async fn run(options: Options) -> Report {
    let module = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(module.path(), guests::ledger()).expect("room for the module");
    let path = module.path().display().to_string();
    let mut setup = Setup::start(&options, &["--fsm", &path]).await;
    let ledger = Ledger::open(&mut setup.cluster, MAIN, options.clients).await;

    let probe = |_| ("/fsm/apply", transfer(POOL, PROBE, 1));
    let (run, mut nemesis) = setup.finish(&options, probe).await;
    let mut tasks = JoinSet::new();
    ledger.start_tellers(&run, options.seed, &mut tasks);
    let windows = run_faults(&mut nemesis, &run, &options, tasks).await;
    let tally = nemesis.tally();
    let mut cluster = nemesis.cluster;
    if run.violations().is_empty() {
        cluster.ready().await;
        cluster.assert_equal_digests().await;
        ledger.check(&run, &mut cluster).await;
        observe_last(&run, &mut cluster).await;
    }
    cluster.kill_together(&cluster.ids());
    Report {
        windows,
        requests: ledger.requests(),
        violations: run.violations(),
        tally,
        failovers: Failovers::default(),
        cluster: Some(cluster),
    }
}

impl Ledger {
    /// Opens the accounts. Must be called before the first fault.
    pub(crate) async fn open(cluster: &mut Cluster, path: &'static str, tellers: u32) -> Self {
        let leader = cluster.leader().await;
        let client = cluster.client(leader);
        let target = format!("{path}/apply");
        // Retry only refused commands, for example during an election. Others may have been applied.
        let apply = async |command: Bytes| {
            until("a command of the set-up is applied", TIMEOUT, async || {
                let answer = client.try_follow(Method::POST, &target, command.clone());
                let answer = answer.await;
                match Outcome::of(&answer) {
                    Outcome::Acknowledged => Ok(()),
                    Outcome::Refused => Err(format!("{answer:?}")),
                    Outcome::Unknown => {
                        panic!("a command of the set-up has an unknown outcome: {answer:?}")
                    }
                }
            })
            .await;
        };
        let accounts = [POOL, PROBE].map(str::to_owned).into_iter();
        let accounts = accounts.chain((0..tellers).map(own));
        for account in accounts.chain((0..SHARED).map(shared)) {
            let open = json!({"open": {"account": account}});
            apply(open.to_string().into()).await;
        }
        let deposit = json!({"deposit": {"account": POOL, "amount": TOTAL}});
        apply(deposit.to_string().into()).await;
        for number in 0..SHARED {
            apply(transfer(POOL, &shared(number), SHARED_AMOUNT)).await;
        }
        Self {
            path,
            tellers,
            history: Arc::default(),
        }
    }

    pub(crate) fn start_tellers(&self, run: &Arc<Run>, seed: u64, tasks: &mut JoinSet<()>) {
        for number in 0..self.tellers {
            let seed = seed ^ (u64::from(number) << 32);
            tasks.spawn(teller(self.clone(), Arc::clone(run), number, seed));
        }
    }

    /// All requests, for the table of the report.
    pub(crate) fn requests(&self) -> Vec<Request> {
        self.history.requests()
    }

    /// Checks the history, and that all nodes have the same balances.
    pub(crate) async fn check(&self, run: &Run, cluster: &mut Cluster) {
        let leader = cluster.wait_until_applied().await;
        let mut first = None;
        for id in cluster.ids() {
            let client = cluster.client(id);
            let reading = until("a node returns the balances", TIMEOUT, async || {
                let reading = self.read(run, &client).await;
                reading.ok_or_else(|| "refused".to_owned())
            })
            .await;
            let expected = first.get_or_insert_with(|| reading.balances.clone());
            if *expected != reading.balances {
                run.violation(format!(
                    "the balances of node {id} differ, with leader {leader}"
                ));
            }
            self.history.record_reading(reading);
        }
        if let Err(found) = self.history.validate() {
            run.violation(found);
        }
    }

    /// Reads all balances.
    async fn read(&self, run: &Run, node: &Client) -> Option<Reading> {
        let invoked = run.now();
        let (path, query) = (format!("{}/query", self.path), r#"{"accounts":{}}"#);
        let answer = node.try_send(Method::POST, &path, query).await.ok()?;
        if answer.status != 200 {
            expect_temporary(&answer);
            return None;
        }
        let balances: BTreeMap<String, u64> = serde_json::from_slice(&answer.body)
            .unwrap_or_else(|error| panic!("{error}: {answer}"));
        Some(Reading {
            invoked,
            returned: run.now(),
            balances,
        })
    }
}
