//! Clients that hold leases, and observe when they expire.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use rkv_tests::{Outcome, key_path};
use serde::Deserialize;
use tokio::time::sleep;

use crate::caller::{Caller, Reply};
use crate::checker::{LeaseRules, Sign, Timestamp};
use crate::history::History;
use crate::keys;
use crate::run::Run;

/// TTLs in seconds.
const TTL: std::ops::RangeInclusive<u64> = 2..=3;

/// How long a lease keeps being renewed, in nanoseconds.
const HELD: std::ops::Range<Timestamp> = 0..4_000_000_000;

/// The longest pause between two requests.
const MAX_PAUSE_MS: u64 = 150;

#[derive(Debug, Deserialize)]
struct Granted {
    id: String,
}

/// Holds one lease after the other until the run is over.
pub(crate) async fn hold_leases(run: Arc<Run>, history: Arc<History>, holder: u32, seed: u64) {
    let mut caller = Caller::new(&run, &history, seed);
    let mut number = 0;
    while !run.is_over() {
        number += 1;
        let key = keys::lease(run.epoch(), holder, number);
        if let Err(found) = hold(&mut caller, &key).await {
            run.violation(format!("the lease of {key}: {found}"));
        }
        pause(&mut caller).await;
    }
}

async fn pause(caller: &mut Caller) {
    let pause = caller.random.u64(..MAX_PAUSE_MS);
    sleep(Duration::from_millis(pause)).await;
}

/// Holds a lease with one key until the key is gone.
async fn hold(caller: &mut Caller, key: &str) -> Result<(), String> {
    let ttl = caller.random.u64(TTL);
    let Some((id, granted)) = grant(caller, ttl).await else {
        return Ok(());
    };
    let mut rules = LeaseRules::new(ttl * 1_000_000_000);
    rules.check(renewed(caller, &granted))?;

    let key = key_path(key);
    let path = format!("{key}?lease={id}");
    let put = caller.send("put", Method::PUT, &path, &[], "held").await;
    if put.success().is_none() {
        return gone(&put).map_or(Ok(()), |sign| rules.check(sign));
    }
    let held_until = caller.run.now() + caller.random.u64(HELD);
    while !caller.run.is_over() {
        let is_held = caller.run.now() < held_until;
        let sign = match caller.random.u8(..4) {
            0..3 if is_held => renew(caller, &id).await,
            1.. if !is_held => wait_for_end(caller, &key).await,
            _ => look(caller, &key).await,
        };
        if let Some(sign) = sign {
            rules.check(sign)?;
            if matches!(sign, Sign::Gone { .. }) {
                break;
            }
        }
        pause(caller).await;
    }
    Ok(())
}

/// Creates a lease, by HTTP or by gRPC. Returns its id.
async fn grant(caller: &mut Caller, ttl: u64) -> Option<(String, Reply)> {
    if caller.random.bool() {
        let (reply, granted) = caller.grpc_grant(ttl as i64).await;
        return Some((granted.ok()?.id.to_string(), reply));
    }
    let path = format!("/leases?ttl={ttl}s");
    let granted = caller.send("lease", Method::POST, &path, &[], "").await;
    let Granted { id } = granted.success()?.json();
    Some((id, granted))
}

fn renewed(caller: &Caller, reply: &Reply) -> Sign {
    Sign::Renewed {
        sent: reply.invoked,
        uptime: caller.run.uptime(),
    }
}

/// `Sign::Gone` if the reply says that there is no such lease or key.
fn gone(reply: &Reply) -> Option<Sign> {
    let at = reply.returned;
    (reply.status() == Some(404)).then_some(Sign::Gone { at })
}

async fn renew(caller: &mut Caller, id: &str) -> Option<Sign> {
    if caller.random.bool() {
        let id = id.parse().expect("a number");
        let (reply, renewal) = caller.grpc_renew(id).await;
        return match renewal {
            Ok(renewal) if renewal.ttl == 0 => Some(Sign::Gone { at: reply.returned }),
            Ok(_) => Some(renewed(caller, &reply)),
            Err(_) => (reply.outcome == Outcome::Unknown).then_some(Sign::Unanswered),
        };
    }
    let path = format!("/leases/{id}");
    let renewal = caller.send("renew", Method::PUT, &path, &[], "").await;
    match renewal.outcome {
        Outcome::Acknowledged => Some(renewed(caller, &renewal)),
        Outcome::Unknown => Some(Sign::Unanswered),
        Outcome::Refused => gone(&renewal),
    }
}

async fn look(caller: &mut Caller, key: &str) -> Option<Sign> {
    let uptime = caller.run.uptime();
    let read = caller.send("get", Method::GET, key, &[], "").await;
    let is_present = read.status() == Some(200);
    gone(&read).or(is_present.then_some(Sign::Present { uptime }))
}

/// Waits for a second, or until the key is gone.
async fn wait_for_end(caller: &mut Caller, key: &str) -> Option<Sign> {
    let headers = [("if-none-match", "*"), ("prefer", "wait=1")];
    let wait = caller.send("wait", Method::GET, key, &headers, "").await;
    gone(&wait)
}
