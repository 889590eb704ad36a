//! Clients that send random requests to random nodes and record the results.

mod buckets;
mod numbers;
mod registers;

use std::sync::Arc;
use std::time::Duration;

use rkv_tests::Outcome;
use tokio::time::sleep;

use crate::caller::{Caller, Reply};
use crate::checker::{Changes, Moment};
use crate::history::{Action, History, Operation};
use crate::run::Run;

pub(crate) use buckets::{BUCKETS, bucket_path, listed};
pub(crate) use numbers::{COUNTERS, counted, counter_path};
pub(crate) use registers::{REGISTERS, register_path, register_read};

/// The longest pause between two requests.
const MAX_PAUSE_MS: u64 = 20;

/// How many registers and buckets a client reads after a violation.
const LAST_READS: usize = 2;

/// Sends requests until the run is over.
pub(crate) async fn client(run: Arc<Run>, history: Arc<History>, number: u32, seed: u64) {
    let mut client = TrafficClient {
        caller: Caller::new(&run, &history, seed),
        number,
        writes: 0,
        single: None,
        epoch: 0,
    };
    while !run.is_over() {
        client.step().await;
        let pause = client.caller.random.u64(0..MAX_PAUSE_MS);
        sleep(Duration::from_millis(pause)).await;
    }
    if run.has_failed() {
        // Other checks notice a lost write sooner. These reads show Porcupine whether keys were lost too.
        for _ in 0..LAST_READS {
            client.get().await;
            client.list().await;
        }
    }
    history.enter(number, u64::MAX);
}

struct TrafficClient {
    caller: Caller,
    number: u32,
    /// Number of writes so far. The next key or value is derived from it.
    writes: u32,
    /// Bucket and name of a key that this client has written alone in this epoch, to delete it
    /// later.
    single: Option<(u32, u32)>,
    epoch: u64,
}

impl TrafficClient {
    async fn step(&mut self) {
        let epoch = self.caller.run.epoch();
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.single = None;
        }
        self.caller.history.enter(self.number, epoch);
        match self.caller.random.u8(..100) {
            0..6 => self.get().await,
            6..13 => self.put().await,
            13..18 => self.grpc_put().await,
            18..25 => self.swap().await,
            25..32 => self.grpc_swap().await,
            32..37 => self.delete().await,
            37..42 => self.add_member().await,
            42..46 => self.remove_member().await,
            46..52 => self.add_batch().await,
            52..60 => self.list().await,
            60..74 => self.add().await,
            74..87 => self.transfer().await,
            _ => self.total().await,
        }
    }

    /// A number that no client has used before.
    fn unique(&mut self) -> u32 {
        self.writes += 1;
        (self.number << 24) | self.writes
    }

    /// Records an operation, unless it was refused.
    fn record(&self, reply: &Reply, action: Action) {
        let returned = match reply.outcome {
            Outcome::Acknowledged => Some(reply.returned),
            Outcome::Unknown => None,
            Outcome::Refused => return,
        };
        let operation = Operation {
            invoked: reply.invoked,
            returned,
            action,
        };
        self.caller.history.record(self.epoch, operation);
    }

    /// Records the revision that a write has made.
    fn record_write(&self, reply: &Reply, revision: i64, changes: Changes) {
        let moment = Moment {
            invoked: reply.invoked,
            returned: reply.returned,
            revision,
            is_write: true,
        };
        let history = &self.caller.history;
        history.record_revision(self.epoch, moment, changes);
    }
}
