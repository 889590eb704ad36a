//! `rkv archive run`.
//!
//! The archiver keeps nothing of its own: at its start, the names of the objects tell where to continue. A base is uploaded while the
//! log goes on, and gets its mark only when the log has reached it. So a kill at any point leaves no hole that is not a recorded gap.

mod bases;
mod upkeep;

use std::time::{Duration, Instant};

use anyhow::ensure;
use rkv_archive::{Base, End, Name, Origin, Place, Point, Segment, last_entry_hash};
use rkv_client::log::Position;
use rkv_client::{Client, Error};
use rustix::fs::Mode;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::common::daemon::stop_signal;
use crate::common::output::warn;
use bases::FIRST_BASE_PAUSE;
use upkeep::Upkeep;

/// The time between two segments. Each is an object, which costs a request.
const INTERVAL: Duration = Duration::from_secs(2);

/// The time between two segments without entries.
const IDLE_INTERVAL: Duration = Duration::from_mins(1);

/// After a segment of this size, the next round begins at once, before the nodes purge the rest of a burst.
const BURST_BYTES: u64 = 2 << 20;

/// How long the last round may take after a signal.
const LAST_ROUND: Duration = Duration::from_secs(5);

/// A segment counts with at least this size, because a restore needs a request for each.
const MIN_SEGMENT_BYTES: u64 = 4 << 10;

/// An archiver repeats a request to the cluster itself. Short attempts let it leave a node that hangs.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) async fn run(
    client: &Client,
    place: &str,
    keep_for: Option<Duration>,
) -> anyhow::Result<()> {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let mut archiver = Archiver {
        client: client.clone(),
        place: Place::open(place, true)?,
        keep_for,
        upkeep: Upkeep::new(keep_for),
        cluster: None,
    };
    tokio::select! {
        failed = archiver.repeat() => return failed,
        stopped = stop_signal() => stopped?,
    };
    if let Some(cluster) = &mut archiver.cluster {
        let last = cluster.follow(&archiver.client, &archiver.place);
        if !matches!(timeout(LAST_ROUND, last).await, Ok(Ok(Round::Done))) {
            eprintln!("warning: the last writes are not archived yet");
        }
        match cluster.base.and(cluster.reached) {
            Some(reached) => eprintln!("archived up to {reached}"),
            None => eprintln!(
                "warning: the base is not complete, so the last moments cannot be restored"
            ),
        }
    }
    Ok(())
}

struct Archiver {
    client: Client,
    place: Place,
    keep_for: Option<Duration>,
    upkeep: Upkeep,
    /// `None` before the first answer, after the cluster has been restored, and after damage was found.
    cluster: Option<Followed>,
}

/// The progress for one cluster.
struct Followed {
    origin: Origin,
    /// The end of the archived log. `None` until a base tells where to begin, and after a gap.
    reached: Option<Point>,
    /// Identifies the entry at `reached`, if a segment has it.
    last_entry: Option<u64>,
    /// Where the last gap begins.
    lost_after: u64,
    /// The newest complete base from which the log is unbroken.
    base: Option<Base>,
    /// The size of the log since the newest base was begun.
    grown: u64,
    /// Whether the newest base is damaged, although an earlier one is whole.
    wants_base: bool,
    /// The time up to which the archived log has all entries, in ms since 1970.
    complete_ms: u64,
    /// The last segment if it has no entries, and when it was written. The next segment makes it needless.
    idle: Option<(Segment, Instant)>,
    /// At most one. Dropping it ends the work.
    upload: JoinSet<anyhow::Result<Base>>,
    /// A base that has all its parts, but no mark yet.
    uploaded: Option<Base>,
    base_pause: Duration,
    base_at: Instant,
}

/// The log of the cluster lacks this entry of the archive, or has another one. Going on would join two histories.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster no longer has the archived entry {0}, so the cluster's data was set back to an earlier copy. This archive holds the old \
     history and cannot be continued: run `rkv archive run` with a new place"
)]
struct SetBack(u64);

#[derive(PartialEq, Eq)]
enum Round {
    Done,
    /// More entries are probably waiting.
    Behind,
    OtherCluster,
}

impl Archiver {
    /// Returns only with an error that waiting cannot mend.
    async fn repeat(&mut self) -> anyhow::Result<()> {
        let (mut trouble, mut has_worked) = (None::<Instant>, false);
        loop {
            let started = Instant::now();
            let round = self.round().await;
            match &round {
                Ok(_) => trouble.take().map_or((), |_| eprintln!("archiving again")),
                Err(error) if is_lasting(error, has_worked) => return round.map(drop),
                // The same failure is reported once a minute.
                Err(_) if trouble.is_some_and(|told| told.elapsed() < Duration::from_mins(1)) => {}
                Err(error) => {
                    warn(&format!("the archive falls behind: {error:#}"));
                    trouble = Some(Instant::now());
                }
            }
            has_worked |= round.is_ok();
            if !matches!(round, Ok(Round::Behind)) {
                sleep(INTERVAL.saturating_sub(started.elapsed())).await;
            }
        }
    }

    async fn round(&mut self) -> anyhow::Result<Round> {
        let (client, place) = (&self.client, &self.place);
        let cluster = match &mut self.cluster {
            Some(cluster) => cluster,
            none => none.insert(Followed::open(client, place).await?),
        };
        // First, because a full place takes no segment before its sweep.
        if !self.upkeep.tend(client, place, cluster).await {
            self.cluster = None;
            return Ok(Round::Behind);
        }
        let round = cluster.follow(client, place).await?;
        if round == Round::OtherCluster {
            self.cluster = None;
            return Ok(Round::Behind);
        }
        cluster.tend_base(client, place, self.keep_for).await?;
        Ok(round)
    }
}

/// Whether a person has to act. A place that fails in the first round is probably named or set up wrongly.
fn is_lasting(error: &anyhow::Error, has_worked: bool) -> bool {
    match error.downcast_ref::<Error>() {
        Some(Error::Refused { problem, .. }) => [401, 403, 404, 409].contains(&problem.status),
        Some(_) => false,
        None => error.is::<rkv_archive::NoMoment>() || error.is::<SetBack>() || !has_worked,
    }
}

fn origin_of(position: &Position) -> Origin {
    let (family, cluster) = (position.family, position.cluster);
    Origin { family, cluster }
}

fn point_of(position: &Position) -> Point {
    let (index, time_ms) = (position.index, position.time_ms);
    Point { index, time_ms }
}

impl Followed {
    async fn open(client: &Client, place: &Place) -> anyhow::Result<Self> {
        let end = client.log_after(None, 0).await?.end;
        let (origin, catalog) = (origin_of(&end), place.checked_catalog().await?);
        catalog.expect_family(origin)?;
        let history = catalog.0.get(&origin);
        let span = history.and_then(|history| history.spans().pop());
        let base = span.as_ref().and_then(|span| span.bases.last().copied());
        let chain = history
            .zip(base)
            .into_iter()
            .flat_map(|(history, base)| history.chain(base.at));
        let grown = chain
            .filter(|segment| segment.bytes > 0)
            .map(|segment| segment.bytes.max(MIN_SEGMENT_BYTES))
            .sum();
        let last = history
            .zip(span.as_ref())
            .and_then(|(history, span)| history.ending_at(span.last.index));
        let last_entry = match last {
            Some(segment) => match place.get(origin, Name::Segment(segment)).await {
                Ok(page) => last_entry_hash(&page),
                Err(error) => {
                    eprintln!(
                        "warning: it is not known whether the cluster still continues the archive: {error}"
                    );
                    None
                }
            },
            None => None,
        };
        let is_later_base = |(name, _): &(Name, _)| matches!(name, Name::Base(damaged) | Name::Part(damaged, _) if Some(*damaged) > base);
        let wants_base = history.is_some_and(|history| history.damage().iter().any(is_later_base));
        match &span {
            Some(span) if span.end == End::Missing => {
                eprintln!("an object is missing: archiving again after {}", span.last)
            }
            Some(span) => eprintln!("archiving the cluster {origin} after {}", span.last),
            None => eprintln!("archiving the cluster {origin}"),
        }
        Ok(Self {
            origin,
            complete_ms: span.as_ref().map_or(0, |span| span.last.time_ms),
            reached: span.map(|span| span.last),
            wants_base,
            last_entry,
            lost_after: 0,
            base,
            grown,
            idle: None,
            upload: JoinSet::new(),
            uploaded: None,
            base_pause: FIRST_BASE_PAUSE,
            base_at: Instant::now(),
        })
    }

    /// Stores the next entries.
    async fn follow(&mut self, client: &Client, place: &Place) -> anyhow::Result<Round> {
        let client = client.with_timeout(CLUSTER_TIMEOUT);
        let archived_ms = self.base.map_or(0, |_| self.complete_ms);
        let after = self.reached.map(|point| point.index);
        let page = match client.log_after(after, archived_ms).await {
            Err(error) if matches!(error.code(), Some("log_purged" | "log_shorter")) => {
                return self.lose_track(&client, error).await;
            }
            page => page?,
        };
        if origin_of(&page.end) != self.origin {
            return Ok(Round::OtherCluster);
        }
        let Some(reached) = self.reached else {
            return Ok(Round::Done);
        };
        if let (Some(archived), Some(kept)) = (self.last_entry, page.before)
            && archived != kept
        {
            return Err(SetBack(reached.index).into());
        }
        let last_entry = last_entry_hash(&page.bytes).or(self.last_entry);
        let mut end = point_of(&page.end);
        if end.time_ms == 0 {
            end.time_ms = reached.time_ms;
        }
        let (after, bytes) = (reached.index, page.bytes.len() as u64);
        if bytes == 0
            && let Some((_, written)) = self.idle
            && written.elapsed() < IDLE_INTERVAL
        {
            self.complete_ms = end.time_ms;
            return Ok(Round::Done);
        }
        let segment = Segment { after, end, bytes };
        place
            .put(self.origin, Name::Segment(segment), page.bytes)
            .await?;
        (self.reached, self.last_entry, self.complete_ms) = (Some(end), last_entry, end.time_ms);
        if bytes > 0 {
            self.grown += bytes.max(MIN_SEGMENT_BYTES);
        }
        let idle = (bytes == 0).then(|| (segment, Instant::now()));
        let needless = std::mem::replace(&mut self.idle, idle);
        if let Some((needless, _)) = needless.filter(|(idle, _)| *idle != segment) {
            // It does no harm in a place that forbids deletions.
            let _ = place
                .delete(vec![(self.origin, Name::Segment(needless))])
                .await;
        }
        Ok(if page.has_more || bytes >= BURST_BYTES {
            Round::Behind
        } else {
            Round::Done
        })
    }

    /// The cluster lacks the next entries: it has purged them, or it is another cluster by now.
    async fn lose_track(&mut self, client: &Client, error: Error) -> anyhow::Result<Round> {
        if origin_of(&client.log_after(None, 0).await?.end) != self.origin {
            return Ok(Round::OtherCluster);
        }
        let last = self.reached.map_or(0, |point| point.index);
        ensure!(error.code() == Some("log_purged"), SetBack(last));
        (self.lost_after, self.reached, self.last_entry) = (last, None, None);
        eprintln!(
            "warning: the cluster has purged the entries after {last}, so the archive gets a gap"
        );
        (self.base, self.uploaded, self.upload) = (None, None, JoinSet::new());
        Ok(Round::Behind)
    }
}
