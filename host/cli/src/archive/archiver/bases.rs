//! Takes new bases.

use std::hash::{BuildHasher, RandomState};
use std::io::{Read, Seek, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use rkv_archive::{Base, Name, Origin, PART_BYTES, Place};
use rkv_client::Client;
use rkv_client::cluster::Backup;

use super::{Followed, origin_of, point_of};
use crate::common::output::warn;

/// A new base is due when the log since the last one is larger than that base, and than this.
const MIN_LOG_BYTES: u64 = 16 << 20;
/// A new base is also due after this time, if the log has grown at all.
const MAX_BASE_AGE: Duration = Duration::from_secs(86_400);

/// The pause after the start of a base, which doubles with each failure. A backup is work for a node.
pub(super) const FIRST_BASE_PAUSE: Duration = Duration::from_secs(2);
const MAX_BASE_PAUSE: Duration = Duration::from_secs(600);

impl Followed {
    /// Completes the base that is under way, or begins one if it is due.
    pub(super) async fn tend_base(
        &mut self,
        client: &Client,
        place: &Place,
        keep_for: Option<Duration>,
    ) -> anyhow::Result<()> {
        match self.upload.try_join_next().map(|joined| joined?) {
            Some(Ok(base)) => self.uploaded = Some(base),
            Some(Err(error)) => warn(&format!("a base has failed, and is taken again: {error:#}")),
            None => {}
        }
        if let Some(base) = self.uploaded
            && let Some(reached) = self.reached
            && reached.index >= base.at.index
        {
            place
                .put(self.origin, Name::Base(base), Bytes::new())
                .await?;
            eprintln!("stored a base of {} bytes at {}", base.bytes, base.at);
            (self.base, self.uploaded, self.grown, self.base_pause) =
                (Some(base), None, 0, FIRST_BASE_PAUSE);
            self.wants_base = false;
        }
        let max_age_ms = keep_for
            .unwrap_or(MAX_BASE_AGE)
            .min(MAX_BASE_AGE)
            .as_millis() as u64;
        let is_due = self.base.zip(self.reached).is_none_or(|(base, reached)| {
            let is_old = reached.index > base.at.index
                && reached.time_ms.abs_diff(base.at.time_ms) > max_age_ms;
            is_old || self.wants_base || self.grown > base.bytes.max(MIN_LOG_BYTES)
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
                let (backup, base) = begin_base(&client, origin).await?;
                upload(&place, origin, backup, base).await
            });
            return Ok(());
        }
        let (backup, base) = begin_base(&client, origin).await?;
        let gap = Name::Gap(self.lost_after, base.at.index);
        place.put(origin, gap, Bytes::new()).await?;
        self.reached = Some(base.at);
        self.upload
            .spawn(async move { upload(&place, origin, backup, base).await });
        Ok(())
    }
}

async fn begin_base(client: &Client, origin: Origin) -> anyhow::Result<(Backup, Base)> {
    let backup = client.backup().await?;
    let (position, bytes) = backup.extent()?;
    ensure!(
        origin_of(&position) == origin,
        "the backup is of another cluster"
    );
    let at = point_of(&position);
    let id = RandomState::new().hash_one(bytes) >> 32;
    Ok((backup, Base { at, bytes, id }))
}

async fn upload(
    place: &Place,
    origin: Origin,
    mut backup: Backup,
    base: Base,
) -> anyhow::Result<Base> {
    // A node ends a download that pauses, and a slow place may take minutes for a part.
    const NO_ROOM: &str =
        "cannot keep the backup in a temporary file: TMPDIR chooses another folder";
    let mut file = tempfile::tempfile().context(NO_ROOM)?;
    while let Some(piece) = backup.next().await? {
        file.write_all(&piece).context(NO_ROOM)?;
    }
    ensure!(
        file.stream_position()? == base.bytes,
        "the backup has ended early"
    );
    file.rewind()?;
    for name in base.parts() {
        let mut part = Vec::new();
        (&file).take(PART_BYTES).read_to_end(&mut part)?;
        place.put(origin, name, part.into()).await?;
    }
    Ok(base)
}
