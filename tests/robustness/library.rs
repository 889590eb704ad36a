//! Programs that use `rkv-client`: counters, a watch of them, and a lock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use rkv_client::watch::{Change, News};
use rkv_client::{Client, Error};
use rkv_tests::Outcome;
use tokio::time::sleep;

use crate::history::{History, Request};
use crate::run::Run;

const PREFIX: &str = "library/";

/// The time to live of a lock.
const TTL: Duration = Duration::from_secs(3);

const PAUSE: Duration = Duration::from_millis(20);

/// A client that starts with the current members, and discovers later ones by itself.
struct User {
    run: Arc<Run>,
    history: Arc<History>,
    client: Client,
    /// The number of restores when `client` was created. A restored cluster has other addresses.
    restores: u64,
}

impl User {
    fn new(run: &Arc<Run>, history: &Arc<History>) -> Self {
        Self {
            client: connect(run),
            restores: run.restores(),
            run: Arc::clone(run),
            history: Arc::clone(history),
        }
    }

    /// Calls the cluster, unless it is being replaced, and counts the outcome.
    async fn call<T>(
        &mut self,
        kind: &'static str,
        call: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let [result] = self
            .call_all(kind, async |client| [call(client).await])
            .await;
        result
    }

    /// Like [`Self::call`], for concurrent calls.
    async fn call_all<T, R: AsRef<[Result<T, Error>]>>(
        &mut self,
        kind: &'static str,
        calls: impl AsyncFnOnce(&Client) -> R,
    ) -> R {
        let run = Arc::clone(&self.run);
        let _request = run.request_gate.read().await;
        if self.restores != run.restores() {
            (self.client, self.restores) = (connect(&run), run.restores());
        }
        let sent = run.now();
        let results = calls(&self.client).await;
        for result in results.as_ref() {
            self.history.count(Request {
                sent,
                outcome: self.outcome_of(kind, result),
                kind,
            });
        }
        results
    }

    fn outcome_of<T>(&self, kind: &str, result: &Result<T, Error>) -> Outcome {
        match result {
            Ok(_) => Outcome::Acknowledged,
            Err(Error::Unknown { .. }) => Outcome::Unknown,
            Err(Error::Unavailable { .. }) => Outcome::Refused,
            // A fault has lasted longer than the lease of a new lock.
            Err(error) if error.code() == Some("no_such_lease") => Outcome::Refused,
            // One node has a small disk, which limits the writes while the majority needs that node.
            Err(error) if error.code() == Some("full") => Outcome::Refused,
            Err(error) => {
                self.run
                    .violation(format!("{kind} by the library: {error}"));
                Outcome::Refused
            }
        }
    }
}

fn connect(run: &Run) -> Client {
    let members = run.members();
    let nodes = members.values().map(|node| format!("https://{node}"));
    let user = &run.users.app_credentials;
    let client = Client::new(nodes, Duration::from_secs(15)).expect("addresses");
    let client = client.with_ca(user.ca.as_bytes()).expect("a CA");
    let client = client.with_certificate(user.certificate.as_bytes(), user.key.as_bytes());
    client.expect("a certificate")
}

/// A counter that only one client changes.
#[derive(Clone, Copy, Default)]
struct Counter {
    sum: i64,
    /// The additions without an answer that may still take effect.
    unknown: i64,
}

/// Repeatedly adds 1 to the client's own counters: to one alone, or to several at once, which the library sends as a batch.
/// Each addition must take effect once, unless its outcome is unknown.
pub(crate) async fn count(run: Arc<Run>, history: Arc<History>, number: u32) {
    let mut user = User::new(&run, &history);
    let keys = [1, 2, 3].map(|counter| format!("{PREFIX}{number}-{counter}"));
    let mut counters = [Counter::default(); 3];
    for width in [1, keys.len()].into_iter().cycle() {
        if run.is_over() {
            return;
        }
        let add_all = async |client: &Client| {
            let additions: Vec<_> = keys[..width].iter().map(|key| client.add(key, 1)).collect();
            join_all(additions).await
        };
        let results = user.call_all("library add", add_all).await;
        for ((key, Counter { sum, unknown }), result) in keys.iter().zip(&mut counters).zip(results)
        {
            match result {
                Ok(now) => {
                    if !(*sum + 1..=*sum + 1 + *unknown).contains(&now) {
                        let was = format!("{sum}, and {unknown} additions with an unknown outcome");
                        run.violation(format!(
                            "the library has counted {now} in {key} after {was}"
                        ));
                    }
                    // An addition without an answer can still take effect after this one.
                    (*sum, *unknown) = (now, *unknown - (now - *sum - 1));
                }
                Err(Error::Unknown { .. }) => *unknown += 1,
                Err(_) => {}
            }
        }
        sleep(PAUSE).await;
    }
}

/// Watches all counters, and checks by their versions that no change is missing or delivered twice.
pub(crate) async fn watch(run: Arc<Run>, history: Arc<History>) {
    while !run.is_over() {
        let restores = run.restores();
        tokio::select! {
            () = follow(&run, &history, restores) => {}
            () = changed(&run, restores) => {}
        }
    }
}

/// Waits until the run is over or the cluster is replaced by a restore.
async fn changed(run: &Run, restores: u64) {
    while !run.is_over() && run.restores() == restores {
        sleep(PAUSE).await;
    }
}

async fn follow(run: &Run, history: &History, restores: u64) {
    let mut watch = connect(run).watch(PREFIX);
    let (mut versions, mut is_complete) = (BTreeMap::new(), false);
    let mut may_begin_again = restores > 0;
    let mut replays = run.replays();
    let report = async |what: String| {
        // Report nothing if the cluster is being replaced: the new one has another history.
        let _request = run.request_gate.read().await;
        if run.restores() == restores {
            run.violation(what);
        }
    };
    loop {
        let changes = match watch.next().await {
            Ok(News::Changed(changes)) => changes,
            Ok(News::Begin) if is_complete => {
                // The first write after a restore discards the earlier history.
                if may_begin_again {
                    may_begin_again = false;
                } else if replays < run.replays() {
                    // Each activation with `from=snapshot` also discards the history.
                    replays += 1;
                } else {
                    report("a watch of the library has lost its position".to_owned()).await;
                }
                continue;
            }
            Ok(News::Complete) => {
                is_complete = true;
                continue;
            }
            Ok(News::Present(kv)) => {
                versions.insert(kv.key, kv.version);
                continue;
            }
            Ok(News::Begin) => continue,
            // No node resumed the watch in time, and the next call tries again. While the cluster
            // is being replaced, no node is known and the call fails at once, so pause.
            Err(_) => {
                sleep(PAUSE).await;
                continue;
            }
        };
        for change in changes {
            let Change::Put(kv) = change else { continue };
            let before = versions.insert(kv.key.clone(), kv.version).unwrap_or(0);
            // A lock is created anew with each owner.
            if kv.version != before + 1 && kv.version != 1 {
                let key = String::from_utf8_lossy(&kv.key);
                let (new, old) = (kv.version, before);
                let what = format!("a watch of the library jumps from {old} to {new} of {key}");
                report(what).await;
            }
            history.count(Request {
                sent: run.now(),
                outcome: Outcome::Acknowledged,
                kind: "library change",
            });
        }
    }
}

/// Takes a lock again and again. Its token grows with each owner.
pub(crate) async fn lock(run: Arc<Run>, history: Arc<History>, newest: Arc<AtomicI64>) {
    let mut user = User::new(&run, &history);
    let name = format!("{PREFIX}lock");
    while !run.is_over() {
        let taken = async |client: &Client| client.try_lock(&name, "x", TTL).await;
        // Read before the request: its answer can be so late that another owner has followed.
        let before = newest.load(Ordering::SeqCst);
        if let Ok(Ok(lock)) = user.call("library lock", taken).await {
            let token = lock.token();
            if newest.fetch_max(token, Ordering::SeqCst) == token {
                run.violation(format!("two locks of the library have the token {token}"));
            } else if before >= token {
                run.violation(format!(
                    "a lock of the library has the token {token} after {before}"
                ));
            }
            sleep(PAUSE).await;
            // If the release fails, the lock expires after its TTL.
            let _ = user
                .call("library unlock", async |_| lock.release().await)
                .await;
        }
        sleep(PAUSE).await;
    }
}
