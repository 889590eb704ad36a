//! Clients that transfer money.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_tests::{Client, Outcome};
use tokio::time::{sleep, timeout};

use super::history::{PAYMENT, Payment, READING, TRANSFER};
use super::{Ledger, POOL, SHARED, SHARED_AMOUNT, own, shared, transfer};
use crate::caller::post;
use crate::run::Run;

/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

const MAX_PAUSE_MS: u64 = 40;

/// Transfers money until the run is over.
pub(super) async fn teller(ledger: Ledger, run: Arc<Run>, number: u32, seed: u64) {
    let history = &ledger.history;
    let mut random = fastrand::Rng::with_seed(seed);
    while !run.is_over() {
        let request = run.request_gate.read().await;
        let node = run.users.app.at(run.random_member(&mut random));
        match random.u8(..10) {
            0..4 => {
                let invoked = run.now();
                let outcome = ledger.apply(&node, transfer(POOL, &own(number), 1)).await;
                if outcome == Outcome::Refused {
                    history.record_other(PAYMENT, invoked, outcome);
                } else {
                    history.record_payment(Payment {
                        teller: number,
                        invoked,
                        returned: (outcome == Outcome::Acknowledged).then(|| run.now()),
                    });
                }
            }
            4..7 => {
                let from = random.u32(..SHARED);
                let to = (from + random.u32(1..SHARED)) % SHARED;
                let amount = random.u64(1..=SHARED_AMOUNT);
                let invoked = run.now();
                // An overdraft is refused and changes nothing.
                let outcome = ledger
                    .apply(&node, transfer(&shared(from), &shared(to), amount))
                    .await;
                history.record_other(TRANSFER, invoked, outcome);
            }
            _ => {
                let invoked = run.now();
                match timeout(REQUEST_TIMEOUT, ledger.read(&run, &node)).await {
                    Ok(Some(reading)) => history.record_reading(reading),
                    _ => history.record_other(READING, invoked, Outcome::Refused),
                }
            }
        }
        drop(request);
        sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS))).await;
    }
}

impl Ledger {
    async fn apply(&self, node: &Client, command: Bytes) -> Outcome {
        let path = format!("{}/apply", self.path);
        post(node, &path, command).await.0
    }
}
