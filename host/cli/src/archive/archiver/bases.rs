//! Takes new bases, and deletes what they have made needless.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::ensure;
use bytes::{Bytes, BytesMut};
use rkv_archive::{Base, Damage, Name, Origin, PART_BYTES, Place};
use rkv_client::Client;
use rkv_client::cluster::Backup;

use super::{Followed, origin_of, point_of};
use crate::common::output::shown;

/// A new base is due when the log since the last one is larger than that base, and than this.
const MIN_LOG_BYTES: u64 = 16 << 20;
/// A new base is also due after this time, if the log has grown at all.
const MAX_BASE_AGE: Duration = Duration::from_secs(86_400);

/// The pause after the start of a base, which doubles with each failure. A backup is work for a node.
pub(super) const FIRST_BASE_PAUSE: Duration = Duration::from_secs(2);
const MAX_BASE_PAUSE: Duration = Duration::from_secs(600);

const LOOK_INTERVAL: Duration = Duration::from_secs(10);
const MAX_SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);

impl Followed {
    /// Looks from time to time whether the base is still there. A rule of the bucket or a person may have deleted it.
    pub(super) async fn has_lost_base(&mut self, place: &Place) -> anyhow::Result<bool> {
        let Some(base) = self
            .base
            .filter(|_| self.looked_at.elapsed() >= LOOK_INTERVAL)
        else {
            return Ok(false);
        };
        self.looked_at = Instant::now();
        match place.get(self.origin, Name::Base(base)).await {
            Err(rkv_archive::Error::Object {
                damage: Damage::Missing,
                ..
            }) => {
                eprintln!("warning: the base at {} was deleted", base.at);
                Ok(true)
            }
            found => Ok(found.map(|_| false)?),
        }
    }

    /// Completes the base that is under way, or begins one if it is due.
    pub(super) async fn tend_base(
        &mut self,
        client: &Client,
        place: &Place,
        keep_for: Option<Duration>,
    ) -> anyhow::Result<()> {
        match self.upload.try_join_next().map(|it| it?) {
            Some(Ok(base)) => self.uploaded = Some(base),
            Some(Err(error)) => eprintln!(
                "warning: a base has failed, and is taken again: {}",
                shown(format!("{error:#}").as_bytes())
            ),
            None => {}
        }
        if let Some(base) = self.uploaded.filter(|it| {
            self.reached
                .is_some_and(|reached| reached.index >= it.at.index)
        }) {
            place
                .put(self.origin, Name::Base(base), Bytes::new())
                .await?;
            eprintln!("stored a base of {} bytes at {}", base.bytes, base.at);
            (self.base, self.uploaded, self.grown, self.base_pause) =
                (Some(base), None, 0, FIRST_BASE_PAUSE);
        }
        let max_age_ms = keep_for
            .unwrap_or(MAX_BASE_AGE)
            .min(MAX_BASE_AGE)
            .as_millis() as u64;
        let is_due = self.base.zip(self.reached).is_none_or(|(base, reached)| {
            let is_old =
                reached.index > base.at.index && reached.time_ms > base.at.time_ms + max_age_ms;
            is_old || self.grown > base.bytes.max(MIN_LOG_BYTES)
        });
        if !is_due
            || !self.upload.is_empty()
            || self.uploaded.is_some()
            || Instant::now() < self.base_at
        {
            return Ok(());
        }
        self.base_at = Instant::now() + self.base_pause;
        self.base_pause = (2 * self.base_pause).min(MAX_BASE_PAUSE);
        let (client, place, origin) = (client.clone(), place.clone(), self.origin);
        if self.reached.is_some() {
            self.upload.spawn(async move {
                upload(&place, origin, begin_base(&client, origin).await?).await
            });
            return Ok(());
        }
        let begun = begin_base(&client, origin).await?;
        place
            .put(
                origin,
                Name::Gap(self.lost_after, begun.1.at.index),
                Bytes::new(),
            )
            .await?;
        self.reached = Some(begun.1.at);
        self.upload
            .spawn(async move { upload(&place, origin, begun).await });
        Ok(())
    }

    /// Deletes outdated objects from time to time.
    pub(super) fn tend_sweep(&mut self, place: &Place, keep_for: Duration) {
        if let Some(Err(error)) = self.sweep.try_join_next().map(|it| it?) {
            eprintln!(
                "warning: old objects were not deleted: {}",
                shown(format!("{error:#}").as_bytes())
            );
        }
        let Some(reached) = self
            .reached
            .filter(|_| self.sweep.is_empty() && Instant::now() >= self.sweep_at)
        else {
            return;
        };
        self.sweep_at = Instant::now() + (keep_for / 4).min(MAX_SWEEP_INTERVAL);
        // Both clocks have to agree that a moment is old.
        let now = UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .min(Duration::from_millis(reached.time_ms));
        let (place, origin, kept_ms) = (
            place.clone(),
            self.origin,
            now.saturating_sub(keep_for).as_millis() as u64,
        );
        self.sweep.spawn(async move {
            let outdated = place.catalog().await?.outdated(origin, kept_ms);
            Ok(place.delete(outdated).await?)
        });
    }
}

async fn begin_base(client: &Client, origin: Origin) -> anyhow::Result<(Backup, Base)> {
    let backup = client.backup().await?;
    let (position, bytes) = backup.extent()?;
    ensure!(
        origin_of(&position) == origin,
        "the backup is of another cluster"
    );
    let (at, id) = (
        point_of(&position),
        RandomState::new().hash_one(bytes) >> 32,
    );
    Ok((backup, Base { at, bytes, id }))
}

async fn upload(
    place: &Place,
    origin: Origin,
    (mut backup, base): (Backup, Base),
) -> anyhow::Result<Base> {
    let (mut received, mut left) = (BytesMut::new(), base.bytes);
    for name in base.parts() {
        let size = left.min(PART_BYTES) as usize;
        while received.len() < size {
            let piece = backup.next().await?;
            received.extend_from_slice(
                &piece.ok_or_else(|| anyhow::anyhow!("the backup has ended early"))?,
            );
        }
        place
            .put(origin, name, received.split_to(size).freeze())
            .await?;
        left -= size as u64;
    }
    Ok(base)
}
