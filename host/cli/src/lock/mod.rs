//! `rkv lock` and `rkv elect`: run a program while holding a lock.
//!
//! This process renews the lock. A [`guard`] process between this process and the program enforces the lock's deadline.
//! If either of the two is killed or stopped, the other terminates the program.

pub(crate) mod guard;
mod link;
pub(crate) mod signals;
mod tree;

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rkv_client::Client;
use rkv_client::lease::Lock;
use rustix::process::Signal;
use tokio::time::{sleep, sleep_until, timeout};

use crate::Outcome;
use crate::args::Hold;
use crate::common::output::say;
use link::{Link, Moment, Order, Report, Start};
use signals::Signals;
use tree::Tree;

/// The default of `--grace`.
const GRACE: Duration = Duration::from_secs(2);

/// How long `rkv` waits for a lock before it says so.
const SILENT_WAIT: Duration = Duration::from_secs(1);

/// How long `rkv` still waits for the cluster or for a process after the lock is lost.
const PARTING: Duration = Duration::from_secs(1);

/// The exit code if the program had to be terminated. `timeout` uses the same code.
const ENDED: u8 = 124;

/// The exit code if another client has the lock: `EX_TEMPFAIL` of sysexits.h.
const TAKEN: u8 = 75;

/// Shells report death by a signal as this number plus the signal's number.
const SIGNALLED: i32 = 128;

pub(crate) async fn run(client: &Client, hold: Hold) -> anyhow::Result<Outcome> {
    if hold.grace.is_some_and(|grace| grace > hold.ttl / 2) {
        say("--grace can be half of --ttl at most: the rest is needed to renew the lock");
        return Ok(Outcome::Misused);
    }
    let tree = Tree::adopt()?;
    let Some(mut lock) = acquire(client, &hold).await? else {
        say(&format!(
            "the lock {} is taken, so nothing was run",
            hold.name
        ));
        return Ok(Outcome::Ended(TAKEN));
    };
    let began = Instant::now();
    let mut signals = Signals::listen()?;
    let code = supervise(&mut lock, &hold, &tree, &mut signals).await;
    if !clear(&tree, &lock).await {
        return Ok(Outcome::Ended(ENDED));
    }
    let has_ended_by_itself = code
        .as_ref()
        .is_ok_and(|code| *code != ENDED && i32::from(*code) < SIGNALLED);
    if let Some(at_least) = hold.at_least.filter(|_| has_ended_by_itself) {
        tokio::select! {
            () = sleep(at_least.saturating_sub(began.elapsed())) => {}
            () = lock.lost() => {}
            _ = signals.next() => {}
        }
    }
    let left = lock
        .tenure()
        .until
        .saturating_duration_since(Instant::now());
    match timeout(left.max(PARTING), lock.release()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => say(&format!("the lock is free after its time: {error}")),
        Err(_) => say("the lock is free after its time: the cluster does not answer"),
    }
    Ok(Outcome::Ended(code?))
}

/// `None` if another client holds the lock for longer than the user waits. `--timeout` applies to each request.
async fn acquire(client: &Client, hold: &Hold) -> anyhow::Result<Option<Lock>> {
    let value = hold.value.clone().unwrap_or_else(own_name);
    if hold.no_wait {
        return Ok(client.try_lock(&hold.name, &value, hold.ttl).await?.ok());
    }
    let mut locking = std::pin::pin!(client.lock(&hold.name, &value, hold.ttl));
    let wait = hold.wait.unwrap_or(Duration::MAX);
    if let Ok(locked) = timeout(SILENT_WAIT.min(wait), &mut locking).await {
        return Ok(Some(locked?));
    }
    say(&format!("waiting for the lock {}", hold.name));
    Ok(timeout(wait.saturating_sub(SILENT_WAIT), locking)
        .await
        .ok()
        .transpose()?)
}

/// Runs the program until it exits or must be terminated, and returns the exit code.
async fn supervise(
    lock: &mut Lock,
    hold: &Hold,
    tree: &Tree,
    signals: &mut Signals,
) -> anyhow::Result<u8> {
    let name = hold.program.first().context("there is no program")?;
    let mut until = lock.tenure().until;
    let grace = hold.grace.unwrap_or(GRACE);
    let start = Start {
        program: hold.program.clone(),
        token: lock.token(),
        until: Moment::of(until),
        grace,
        notice: hold.grace.unwrap_or(GRACE.min(hold.ttl / 4)),
    };
    let guard = Link::to_new_guard(&start).await;
    let mut guard = guard.with_context(|| format!("cannot start a guard for {name}"))?;
    // The signal that was received, and the deadline for the program's cleanup.
    let mut asked: Option<(Signal, Instant)> = None;
    let report = loop {
        let end = asked.map_or(until, |(_, end)| end.min(until));
        tokio::select! {
            // Check signals first: Ctrl-C also reaches the program, and its exit must not determine the exit code.
            biased;
            signal = signals.next(), if asked.is_none() => {
                asked = Some((signal, Instant::now() + grace));
                guard.offer(&Order::End);
            }
            tenure = lock.changed() => {
                until = tenure.until;
                guard.offer(&Order::Until(Moment::of(until)));
            }
            report = guard.receive() => break report,
            () = sleep_until(end.into()) => {
                tree.kill();
                // The guard may have finished in time while this process was stopped.
                let report = timeout(PARTING, guard.receive()).await.ok().flatten();
                break report.or(Some(Report::Lapsed));
            }
        }
    };
    // Kill before printing, because printing can block.
    tree.kill();
    match (asked, report) {
        (_, Some(Report::Failed(reason))) => bail!("cannot run {name}: {reason}"),
        (Some((Signal::INT | Signal::TERM, _)), _) | (None, Some(Report::Ended)) => Ok(ENDED),
        (Some((signal, _)), _) => Ok(code(SIGNALLED + signal.as_raw())),
        (None, Some(Report::Exited(number))) => Ok(code(number)),
        (None, Some(Report::Killed(signal))) => Ok(code(SIGNALLED + signal)),
        (None, Some(Report::Lapsed)) => {
            let trouble = lock.tenure().trouble;
            let trouble = trouble.as_deref().unwrap_or("it was not renewed in time");
            say(&format!("{name} was ended, as the lock is lost: {trouble}"));
            Ok(ENDED)
        }
        (None, None) => {
            say(&format!("{name} was ended, as its guard was killed"));
            Ok(ENDED)
        }
    }
}

/// Waits until all processes of the program are gone. Returns `false` if one outlives the lock, because it belongs to
/// another user or hangs in the kernel.
async fn clear(tree: &Tree, lock: &Lock) -> bool {
    let began = Instant::now();
    while let Some(process) = tree.kill() {
        if Instant::now() > lock.tenure().until.max(began) + PARTING {
            say(&format!(
                "the lock is lost, and process {process} cannot be ended"
            ));
            return false;
        }
        sleep(tree::INTERVAL).await;
    }
    true
}

fn code(number: i32) -> u8 {
    u8::try_from(number).unwrap_or(1)
}

/// The host name and process id, which are the default value of the lock.
fn own_name() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    format!("{}:{}", host.trim(), std::process::id())
}
