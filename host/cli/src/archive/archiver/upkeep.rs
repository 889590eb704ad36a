//! Looks regularly whether the archive can still be restored, and deletes what is outdated. Both run beside the archiving.

use std::time::{Duration, Instant};

use rkv_archive::{Base, History, Origin, Place, now_ms, time_text};
use rkv_client::Client;
use tokio::task::JoinSet;

use super::{CLUSTER_TIMEOUT, Followed};
use crate::common::output::warn;

/// The time between two looks, for each [`OBJECTS_PER_INTERVAL`] objects: a listing costs a request for each thousand.
const LOOK_INTERVAL: Duration = Duration::from_secs(15);
const OBJECTS_PER_INTERVAL: usize = 10_000;

const MAX_SWEEP_INTERVAL: Duration = Duration::from_hours(1);

/// How long a loss counts as a fault after it was mended. A lost base leaves no trace that a later look could find.
const LOSS_INTERVAL: Duration = Duration::from_hours(24);

/// The position of the archiver when a look began.
#[derive(Clone, Copy)]
struct Belief {
    origin: Origin,
    base: Option<Base>,
    index: u64,
}

struct Findings {
    faults: Vec<String>,
    /// The belief, if it was wrong.
    refuted: Option<Belief>,
}

pub(super) struct Upkeep {
    keep_for: Option<Duration>,
    /// The start of this process, on the steady clock and in ms since 1970.
    started: (Instant, u64),
    /// At most one.
    look: JoinSet<anyhow::Result<Findings>>,
    looked_at: Option<Instant>,
    swept_at: Option<Instant>,
    refuted_at: Option<Instant>,
    /// The faults that have been printed.
    known: Vec<String>,
}

impl Upkeep {
    pub(super) fn new(keep_for: Option<Duration>) -> Self {
        Self {
            keep_for,
            started: (Instant::now(), now_ms()),
            look: JoinSet::new(),
            looked_at: None,
            swept_at: None,
            refuted_at: None,
            known: Vec::new(),
        }
    }

    /// Returns `false` if the newest moments cannot be restored, so that the archiver has to find its position again.
    pub(super) async fn tend(
        &mut self,
        client: &Client,
        place: &Place,
        cluster: &Followed,
    ) -> bool {
        let is_first = self.looked_at.is_none();
        self.begin_look(place, cluster);
        let ended = if is_first {
            self.look.join_next().await
        } else {
            self.look.try_join_next()
        };
        let findings = match ended.map(|ended| ended?) {
            Some(Ok(findings)) => findings,
            Some(Err(error)) => {
                warn(&format!("the archive was not checked: {error:#}"));
                return true;
            }
            None => return true,
        };
        for fault in &findings.faults {
            if !self.known.contains(fault) {
                warn(fault);
            }
        }
        let refuted = findings
            .refuted
            .filter(|belief| belief.origin == cluster.origin);
        if let Some(Belief { index, .. }) = refuted {
            eprintln!(
                "warning: an object was deleted or damaged, so entry {index} cannot be restored: mending the archive"
            );
        }
        self.known = findings.faults;
        self.refuted_at = refuted.map(|_| Instant::now()).or(self.refuted_at);
        let has_loss = self
            .refuted_at
            .is_some_and(|at| at.elapsed() < LOSS_INTERVAL);
        let faults = self.known.len().max(has_loss.into());
        // The next look reports again, and a node of 0.4.0 has no such metric.
        let _ = client
            .with_timeout(CLUSTER_TIMEOUT)
            .single_round()
            .report_archive_faults(faults as u64)
            .await;
        refuted.is_none()
    }

    fn begin_look(&mut self, place: &Place, cluster: &Followed) {
        let is_due =
            |last: Option<Instant>, interval| last.is_none_or(|last| last.elapsed() >= interval);
        let keep_for = self
            .keep_for
            .filter(|keep_for| is_due(self.swept_at, (*keep_for / 4).min(MAX_SWEEP_INTERVAL)));
        let interval = LOOK_INTERVAL * (1 + place.objects() / OBJECTS_PER_INTERVAL) as u32;
        if !self.look.is_empty() || keep_for.is_none() && !is_due(self.looked_at, interval) {
            return;
        }
        self.looked_at = Some(Instant::now());
        self.swept_at = keep_for.map(|_| Instant::now()).or(self.swept_at);
        // Three clocks have to agree that a moment is old.
        let steady_ms = self.started.1 + self.started.0.elapsed().as_millis() as u64;
        let agreed_ms = now_ms().min(steady_ms).min(cluster.complete_ms);
        let kept_ms =
            keep_for.map(|keep_for| agreed_ms.saturating_sub(keep_for.as_millis() as u64));
        let belief = Belief {
            origin: cluster.origin,
            base: cluster.base,
            index: cluster.reached.map_or(0, |reached| reached.index),
        };
        self.look.spawn(look(place.clone(), belief, kept_ms));
    }
}

/// With `kept_ms`, also deletes the objects that no moment from that time on needs.
async fn look(place: Place, belief: Belief, kept_ms: Option<u64>) -> anyhow::Result<Findings> {
    let catalog = place.checked_catalog().await?;
    let history = catalog.0.get(&belief.origin);
    let spans = history.map(History::spans).unwrap_or_default();
    let is_whole = belief.base.is_none_or(|base| {
        let mut reaching = spans.iter().filter(|span| span.last.index >= belief.index);
        reaching.any(|span| span.bases.iter().any(|whole| *whole >= base))
    });
    if let Some(kept_ms) = kept_ms.filter(|kept_ms| is_whole && *kept_ms > 0) {
        let outdated = catalog.outdated(belief.origin, kept_ms);
        let (count, kept) = (outdated.len(), time_text(kept_ms));
        match place.delete(outdated).await {
            Ok(()) => eprintln!("deleted {count} objects, which no moment from {kept} on needs"),
            Err(error) => warn(&format!("old objects were not deleted: {error}")),
        }
    }
    Ok(Findings {
        faults: place.faults(&catalog),
        refuted: (!is_whole).then_some(belief),
    })
}
