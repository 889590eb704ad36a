//! Ticks: empty commands that the leader proposes when a module has set a timer and no client sends
//! a command.

use std::time::{Duration, Instant};

use super::commands::Commands;
use super::steady_clock::MAX_STEP;
use crate::base::{ClientCommand, ProposeError};
use rkv_machine::View;
use rkv_types::clock;
use rkv_wire::Proposal;

/// The pause between two clock readings, and between two ticks of a module whose timer is always
/// due.
const INTERVAL: Duration = Duration::from_millis(50);

/// The most ticks that are sent without that pause, while the module has more overdue work than
/// fits into one tick.
const MAX_BURST: u32 = 256;

/// If a tick that frees pairs takes longer than this, the next one waits for as long as the excess, but at most
/// [`MAX_REST`]. Followers and flushes get that time to keep up, for example when the pairs are not in the page cache.
const QUICK_TICK: Duration = Duration::from_millis(20);
const MAX_REST: Duration = Duration::from_millis(200);

/// While a timer is set, a tick is sent after `1 / SILENCE_SHARE` of the timer's remaining time
/// without a command, within the two bounds below. This limits how late timers fire after an
/// election, because a new leader adds at most [`MAX_STEP`] to the steady time of the last command.
const SILENCE_SHARE: u64 = 20;
const MIN_SILENCE_MS: u64 = MAX_STEP.as_millis() as u64;
const MAX_SILENCE_MS: u64 = 60_000;

/// The pause after a tick on which the module trapped, if its clock could not be paused. Each trap
/// makes every node rebuild its state.
const TRAP_PAUSE: Duration = Duration::from_secs(10);

/// A query of a service first causes a tick if the last command is older than this.
const MAX_QUERY_LAG: Duration = Duration::from_millis(500);

/// When the module's next timer is due, unless its clock is paused.
fn wake_ms(view: &View) -> Option<u64> {
    view.usage.wake_ms.filter(|_| view.paused_ms.is_none())
}

/// The time from the last command to the next tick, unless a timer is due before.
fn silence_ms(steady_ms: u64, wake_ms: u64) -> u64 {
    (wake_ms.saturating_sub(steady_ms) / SILENCE_SHARE).clamp(MIN_SILENCE_MS, MAX_SILENCE_MS)
}

/// How far the clocks that a query sees are ahead of the last command. Without this offset, the
/// remaining time of a long lease would change only at ticks. The offset stops growing long before
/// the next timer is due.
pub(super) fn ahead_ms(view: &View) -> u64 {
    let Some(wake_ms) = wake_ms(view) else {
        return 0;
    };
    // Use the wall clock, because this node may have applied the last command much later than the
    // other nodes.
    let elapsed_ms = clock::now_ms().saturating_sub(view.wall_ms);
    let elapsed_ms = elapsed_ms.min(silence_ms(view.steady_ms, wake_ms));
    elapsed_ms.saturating_sub(MIN_SILENCE_MS)
}

/// A tick that a query has caused.
#[derive(Debug)]
pub(super) struct Refresh {
    started: Instant,
    ended: Instant,
    result: Result<(), ProposeError>,
}

/// The ticks of a module that has overdue work.
#[derive(Debug, Default)]
struct Burst {
    /// The ticks since the module last had nothing left to do, since its map last shrank, or since a rule took a step.
    ticks: u32,
    /// The pairs of the map after the last tick.
    pairs: u64,
    rule_steps: u64,
}

impl Burst {
    /// The pause before the next tick, given the view after a tick and the time that it took.
    fn pause(&mut self, view: &View, elapsed: Duration) -> Duration {
        let pairs = view.usage.map.map_or(0, |map| map.pairs);
        let has_shrunk = pairs < std::mem::replace(&mut self.pairs, pairs);
        let has_stepped =
            view.usage.rule_steps != std::mem::replace(&mut self.rule_steps, view.usage.rule_steps);
        if wake_ms(view).is_none_or(|ms| ms > view.steady_ms) {
            self.ticks = 0;
            return INTERVAL;
        }
        if has_shrunk || has_stepped {
            self.ticks = 0;
            return elapsed.saturating_sub(QUICK_TICK).min(MAX_REST);
        }
        self.ticks = self.ticks.saturating_add(1);
        if self.ticks <= MAX_BURST {
            Duration::ZERO
        } else {
            INTERVAL
        }
    }
}

impl Commands {
    /// Brings the clocks of an idle service up to date, so that a linearizable read after this call sees the present
    /// time. Adding the elapsed time on this node would not do: a later command could then see an earlier time.
    pub async fn refresh_clocks(&self) -> Result<(), ProposeError> {
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| at.elapsed() < MAX_QUERY_LAG);
        let view = self.handle.view();
        // Neither clock suffices alone: a restart applies old commands again, and the leader's wall clock may be ahead.
        let wall_lag = Duration::from_millis(clock::now_ms().saturating_sub(view.wall_ms));
        if !view.has_tables() || is_recent(view.last_command_at) && wall_lag < MAX_QUERY_LAG {
            return Ok(());
        }
        let asked_at = Instant::now();
        let mut last = self.last_refresh.lock().await;
        match &*last {
            // The queries that have waited for an attempt share its result, so that they do not fail one after another.
            Some(it) if it.ended >= asked_at => return it.result.clone(),
            Some(it) if it.result.is_ok() && is_recent(Some(it.started)) => return Ok(()),
            _ => {}
        }
        let started = Instant::now();
        let tick = ClientCommand {
            is_small: true,
            auth_revision: self.node.cluster().auth.checked_revision(),
            ..ClientCommand::default()
        };
        // Boxed, so that this large future does not enlarge the future of every query.
        let result = Box::pin(self.propose(tick)).await.map(drop);
        let ended = Instant::now();
        last.insert(Refresh {
            started,
            ended,
            result,
        })
        .result
        .clone()
    }

    /// Sends ticks for as long as this node runs and has the state machine.
    pub(super) async fn send_ticks(self) {
        let (mut burst, mut pause) = (Burst::default(), INTERVAL);
        while self.handle.is_alive() {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            pause = INTERVAL;
            if self.node.expect_leader().is_err() || self.handle.is_loading() {
                continue;
            }
            // The leases of a restored cluster must not expire while no client can renew them.
            if self.node.is_forming() {
                continue;
            }
            let view = self.handle.view();
            let now_ms = self.steady_ms(view.steady_ms);
            let Some(wake_ms) = wake_ms(&view) else {
                continue;
            };
            let silence_ms = silence_ms(view.steady_ms, wake_ms);
            if now_ms < wake_ms.min(view.steady_ms.saturating_add(silence_ms)) {
                continue;
            }
            let started = Instant::now();
            match self.tick().await {
                Ok(()) => pause = burst.pause(&self.handle.view(), started.elapsed()),
                Err(ProposeError::Trapped(kind, _)) => {
                    tracing::error!(%kind, wake_ms, "the module failed when it had to do what is due");
                    // Every command would trap on the same timer, so pause the clock. This needs
                    // all nodes to run a build that knows the entry.
                    let steady_ms = wake_ms.saturating_sub(1);
                    let pause = self.handle.addressed(Proposal::PauseClock { steady_ms });
                    let paused = self.node.propose(pause).await;
                    if let Err(error) = paused {
                        tracing::error!(%error, "the module's clock could not be paused: its commands fail");
                        tokio::time::sleep(TRAP_PAUSE).await;
                    }
                }
                // Another leader sends ticks, or this one tries again.
                Err(error) => tracing::debug!(%error, "a tick was not applied"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_with_an_always_due_timer_gets_one_bounded_burst_of_ticks() {
        let (mut burst, mut view) = (Burst::default(), View::default());
        view.steady_ms = 1_000;
        for (wake_ms, at_once) in [(1_000, MAX_BURST), (0, 0), (1_001, 0), (0, MAX_BURST)] {
            view.usage.wake_ms = Some(wake_ms);
            let ticks = (0..1_000).filter(|_| burst.pause(&view, INTERVAL).is_zero());
            assert_eq!(ticks.count(), at_once as usize);
        }
    }

    #[test]
    fn timer_ticks_run_back_to_back_while_they_delete_keys_but_pause_after_a_slow_tick() {
        let (mut burst, mut view) = (Burst::default(), View::default());
        view.usage.wake_ms = Some(0);
        let mut pause = |pairs, elapsed| {
            view.usage.map.get_or_insert_default().pairs = pairs;
            burst.pause(&view, elapsed)
        };
        assert!(
            (9..999)
                .rev()
                .all(|pairs| pause(pairs, QUICK_TICK).is_zero())
        );
        assert_eq!(pause(8, 3 * QUICK_TICK), 2 * QUICK_TICK);
        assert_eq!(pause(7, 9 * MAX_REST), MAX_REST);
    }

    #[test]
    fn the_tick_interval_grows_with_the_time_until_the_next_timer() {
        for (left_ms, silence) in [
            (0, 500),
            (10_000, 500),
            (60_000, 3_000),
            (86_400_000, 60_000),
        ] {
            assert_eq!(silence_ms(7_000, 7_000 + left_ms), silence);
        }
    }
}
