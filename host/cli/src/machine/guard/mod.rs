//! `rkv machine ship --guard`: watches a new version, and switches back if it fails more than the old one did.

mod counts;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use rkv_api::cluster::{ClusterStats, MemberStats};
use rkv_client::machines::MAIN;
use rkv_client::switch::Options;
use rkv_client::tables::{Retries, Retry};
use rkv_client::{Client, Error};
use serde::Deserialize;

use super::advice::Advice;
use super::switch::Target;
use crate::common::output::shown;
use counts::{Counts, Reading};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout of a poll, so that a node that hangs does not blind the guard for long.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the guard waits for a cluster that is unavailable, for its last poll and for the switch back.
const PATIENCE: Duration = Duration::from_secs(60);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// The code of an exception in a service.
const EXCEPTION: u32 = 2;

#[derive(Deserialize)]
struct Stats {
    fsm: Reading,
    #[serde(default)]
    machines: BTreeMap<String, Reading>,
}

fn name_of(retry: &Retry) -> String {
    format!("{}.{}", retry.table, retry.timer)
}

/// A guard that knows how the old version behaved.
pub(super) struct Guard {
    client: Client,
    name: String,
    module: String,
    period: Duration,
    /// The log index of the old version's activation.
    old_since: Option<u64>,
    /// The log index of the guarded activation, once a node has reported it.
    since: Option<u64>,
    counts: Counts,
    old_retries: Retries,
    /// The gaps in the last poll.
    gaps: BTreeSet<String>,
}

impl Guard {
    /// Must run before the activation.
    pub(super) async fn prepare(
        target: &Target,
        name: &str,
        module: &str,
        period: Duration,
    ) -> anyhow::Result<Self> {
        let advice = Advice::new(name);
        let mut guard = Self {
            client: advice.attach(&target.client),
            name: name.to_owned(),
            module: module.to_owned(),
            period,
            old_since: target.seen.active.as_ref().map(|active| active.since),
            since: None,
            counts: Counts::default(),
            old_retries: Retries::default(),
            gaps: BTreeSet::new(),
        };
        let (readings, _) = guard.readings().await.context(
            "nothing was changed, because --guard cannot read the statistics of the nodes",
        )?;
        // If this fails, every timer that throws counts against the new version.
        guard.old_retries = guard
            .service_retries()
            .await
            .ok()
            .flatten()
            .unwrap_or_default();
        guard.counts = Counts::new(readings.values().flat_map(|reading| &reading.active_calls));
        Ok(guard)
    }

    /// Fails unless the new version has stayed active for the whole period.
    pub(super) async fn watch(mut self) -> anyhow::Result<()> {
        let name = shown(self.name.as_bytes());
        eprintln!(
            "guarding for {:?}. Ctrl-C ends the guard and leaves the new version active: `rkv machine rollback {name}` \
             then switches back",
            self.period
        );
        let (started, mut told) = (Instant::now(), Instant::now());
        loop {
            let elapsed = started.elapsed();
            let has_looked = self.poll().await?;
            if has_looked && elapsed >= self.period {
                break;
            }
            if elapsed >= self.period.saturating_add(PATIENCE) {
                bail!(
                    "the guard has no result, because no node reports on the new version. Nothing was switched back: see \
                     `rkv status` and `rkv machine stats {name}`"
                );
            }
            if told.elapsed() >= PROGRESS_INTERVAL {
                let left = self.period.saturating_sub(elapsed).as_secs();
                eprintln!("guard: {} calls so far, {left} s left", self.counts.calls);
                told = Instant::now();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        for gap in &self.gaps {
            eprintln!("warning: {}", shown(gap.as_bytes()));
        }
        let (calls, wakes, failures) = (self.counts.calls, self.counts.wakes, self.counts.failures);
        match calls {
            0 => eprintln!(
                "warning: the guard has seen no call and {wakes} runs of timers, so the new version stays active untested"
            ),
            _ => eprintln!(
                "the guard has seen at least {calls} calls and {wakes} runs of timers, of which {failures} threw or \
                 trapped. The new version stays active"
            ),
        }
        Ok(())
    }

    fn brief(&self) -> Client {
        self.client.with_timeout(POLL_TIMEOUT)
    }

    /// The readings by node, and the nodes that have none.
    async fn readings(&self) -> Result<(BTreeMap<u64, Reading>, Vec<u64>), Error> {
        let cluster: ClusterStats<Stats> = self.brief().get_json("/stats?scope=cluster").await?;
        let (mut readings, mut silent) = (BTreeMap::new(), Vec::new());
        for MemberStats { id, stats, .. } in cluster.nodes {
            let reading = stats.and_then(|mut stats| {
                if self.name == MAIN {
                    Some(stats.fsm)
                } else {
                    stats.machines.remove(&self.name)
                }
            });
            match reading {
                Some(reading) => {
                    readings.insert(id, reading);
                }
                None => silent.push(id),
            }
        }
        Ok((readings, silent))
    }

    /// The timers that have failed, or `None` if the machine is no service. A service catches their exceptions itself, so the
    /// nodes do not count them.
    async fn service_retries(&self) -> anyhow::Result<Option<Retries>> {
        #[derive(serde::Deserialize)]
        struct Schema {
            retries: Retries,
        }
        let client = self.brief();
        if client.service().await?.is_none() {
            return Ok(None);
        }
        let Schema { retries } = client.schema().await?;
        Ok(Some(retries))
    }

    /// Returns whether a node has reported on the new version. Switches back and fails if that version is worse.
    async fn poll(&mut self) -> anyhow::Result<bool> {
        // The cluster may be electing a leader. The nodes keep counting meanwhile.
        let Ok((readings, silent)) = self.readings().await else {
            return Ok(false);
        };
        let unseen =
            |node: u64| format!("node {node} has not reported on the new version at the end");
        self.gaps = silent.into_iter().map(unseen).collect();
        let mut current = Vec::new();
        for (&node, reading) in &readings {
            if reading.since <= self.old_since {
                self.gaps.insert(unseen(node));
                continue;
            }
            self.since = self.since.or(reading.since);
            if reading.since != self.since || reading.module.as_ref() != Some(&self.module) {
                bail!("{}", self.replaced());
            }
            match &reading.active_calls {
                Some(calls) => current.push((node, calls)),
                None => {
                    self.gaps.insert(unseen(node));
                }
            }
        }
        for &(node, calls) in &current {
            if let Some(excess) = self.counts.add(node, calls) {
                let stack = self.first_stack(excess.node).await;
                return Err(self.switch_back(&excess.text, stack).await);
            }
        }
        let Some(&(node, _)) = current.first() else {
            return Ok(false);
        };
        match self.service_retries().await {
            Ok(None) => {}
            Ok(Some(retries)) => self.judge_timers(node, &retries).await?,
            Err(error) => {
                self.gaps.insert(format!(
                    "the guard cannot see whether timers throw: {error}"
                ));
            }
        }
        Ok(true)
    }

    /// Switches back and fails if a timer throws that did not throw before.
    async fn judge_timers(&mut self, node: u64, retries: &Retries) -> anyhow::Result<()> {
        let threw_before = |new: &Retry| {
            let mut old = self.old_retries.next.iter();
            old.any(|old| {
                name_of(old) == name_of(new) && matches!(old.code, None | Some(0 | EXCEPTION))
            })
        };
        let mut throwing = retries
            .next
            .iter()
            .filter(|retry| retry.code == Some(EXCEPTION));
        if let Some(retry) = throwing.find(|retry| !threw_before(retry)) {
            let finding = format!("the timer {} has thrown", name_of(retry));
            let stack = self
                .first_stack(node)
                .await
                .or_else(|| retry.message.clone());
            return Err(self.switch_back(&finding, stack).await);
        }
        if retries.count > self.old_retries.count {
            self.gaps.insert(format!(
                "{} timers wait for a retry, and {} did before: see `rkv machine logs {}`",
                retries.count, self.old_retries.count, self.name
            ));
        }
        Ok(())
    }

    /// The first error that the new version has logged on a node since its activation.
    async fn first_stack(&self, node: u64) -> Option<String> {
        let activated_ms = self.brief().overview().await.ok()?.active?.time_ms?;
        let mut errors = self.brief().messages_of(node, 0).await.ok()?;
        errors.retain(|message| message.level == "error" && message.module == self.module);
        // The trial has logged under the same id. If the node's clock is behind the leader's, no error is late enough.
        let first = errors
            .iter()
            .find(|message| message.time_ms >= activated_ms);
        first.or(errors.last()).map(|message| message.text.clone())
    }

    fn replaced(&self) -> String {
        format!(
            "the guard has ended and changed nothing, because somebody else has activated a module: see `rkv machine \
             history {}`",
            self.name
        )
    }

    /// Returns the error with which `ship` ends.
    async fn switch_back(&self, finding: &str, stack: Option<String>) -> anyhow::Error {
        let outcome = match self.roll_back().await {
            Ok(Some(module)) => {
                format!("the guard has switched back to {module}, on the same data")
            }
            Ok(None) => self.replaced(),
            Err(error @ Error::Unknown { .. }) => format!(
                "the guard has tried to switch back, and `rkv machine status {}` tells whether it has: {error}",
                self.name
            ),
            Err(error) => format!(
                "the new version stays active and nothing was discarded, because the guard cannot switch back: {error}"
            ),
        };
        let stack = stack.unwrap_or_else(|| "the module has logged none".to_owned());
        anyhow!(
            "{finding}: {outcome}. `rkv machine failures {}` shows the failed calls. First stack: {stack}",
            self.name
        )
    }

    /// Returns the module that is active afterwards, or `None` if the guarded activation was replaced already.
    async fn roll_back(&self) -> Result<Option<String>, Error> {
        let client = self.client.with_timeout(PATIENCE);
        let mut seen = client.overview().await?;
        let Some(active) = seen
            .active
            .as_mut()
            .filter(|active| Some(active.since) <= self.since)
        else {
            return Ok(None);
        };
        // The node that has answered may lag, and the rollback must expect the guarded module.
        active.module.clone_from(&self.module);
        // Without `confirm` and `force`, the leader refuses a rollback that would delete data.
        let done = client
            .roll_back_with(&seen, false, Options::default())
            .await?;
        Ok(Some(done.switched.module))
    }
}
