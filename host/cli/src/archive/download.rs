//! Reads the objects of a replay: the base into a file, and the log into a pipe, so that the log needs no disk.

use std::fs::File;
use std::io::Write;
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::{Context, anyhow};
use futures::{StreamExt, TryStreamExt, stream};
use rkv_archive::{Base, Name, Origin, PART_BYTES, Place, Segment};
use tokio::io::{AsyncWriteExt, BufWriter};
use tokio::process::ChildStdin;

/// The most segments that are read at once, and the most bytes of all objects that are.
const READS: usize = 32;
const READ_BYTES: u64 = 4 * PART_BYTES;

/// `rkvd` reads the log twice. So much of its end stays in memory meanwhile, and the rest is downloaded again.
const KEPT_BYTES: u64 = 256 << 20;

/// A segment, and the times that its entries can have.
pub(super) type Dated = (Segment, RangeInclusive<u64>);

/// The objects of one cluster in a place.
#[derive(Clone, Copy)]
pub(super) struct Objects<'a> {
    pub(super) place: &'a Place,
    pub(super) origin: Origin,
}

impl Objects<'_> {
    /// Writes the file `base`.
    pub(super) async fn save_base(self, base: Base, folder: &Path) -> anyhow::Result<()> {
        let mut file = File::create(folder.join("base")).with_context(|| no_room(folder))?;
        let names = stream::iter([Name::Base(base)].into_iter().chain(base.parts()));
        let mut contents = names
            .map(|name| self.place.get(self.origin, name))
            .buffered((READ_BYTES / PART_BYTES) as usize);
        while let Some(content) = contents.try_next().await? {
            file.write_all(&content).with_context(|| no_room(folder))?;
        }
        Ok(())
    }

    /// Writes the log twice, as `log_input.rs` of `rkvd` describes.
    pub(super) async fn send_log(
        self,
        segments: &[Dated],
        input: ChildStdin,
    ) -> anyhow::Result<()> {
        let mut input = BufWriter::with_capacity(1 << 16, input);
        let mut bytes = 0;
        let last_dropped = segments.iter().rposition(|(segment, _)| {
            bytes += segment.bytes;
            bytes > KEPT_BYTES
        });
        let (dropped, kept) = segments.split_at(last_dropped.map_or(0, |at| at + 1));
        for group in groups(dropped) {
            input.write_all(&self.framed(group).await?).await?;
        }
        let mut memory = Vec::new();
        for group in groups(kept) {
            let framed = self.framed(group).await?;
            input.write_all(&framed).await?;
            memory.push(framed);
        }
        input.write_u8(0).await?;
        for group in groups(dropped) {
            // Loses the type of the error: the replay has begun, so no other way can be tried.
            let framed = self
                .framed(group)
                .await
                .map_err(|error| anyhow!("{error}"))?;
            input.write_all(&framed).await?;
        }
        for framed in memory {
            input.write_all(&framed).await?;
        }
        input.write_u8(0).await?;
        Ok(input.flush().await?)
    }

    async fn framed(self, group: &[Dated]) -> Result<Vec<u8>, rkv_archive::Error> {
        let reads = group
            .iter()
            .map(|(segment, _)| self.place.get(self.origin, Name::Segment(*segment)));
        let mut framed = Vec::new();
        for ((_, times), page) in group
            .iter()
            .zip(futures::future::try_join_all(reads).await?)
        {
            framed.push(1);
            framed.extend(
                [*times.start(), *times.end(), page.len() as u64]
                    .map(u64::to_le_bytes)
                    .as_flattened(),
            );
            framed.extend_from_slice(&page);
        }
        Ok(framed)
    }
}

/// The segments that are read together.
fn groups(segments: &[Dated]) -> impl Iterator<Item = &[Dated]> {
    let (mut count, mut bytes) = (0, 0);
    segments.chunk_by(move |(segment, _), _| {
        (count, bytes) = (count + 1, bytes + segment.bytes);
        let has_room = count < READS && bytes < READ_BYTES;
        if !has_room {
            (count, bytes) = (0, 0);
        }
        has_room
    })
}

pub(super) fn no_room(folder: &Path) -> String {
    format!(
        "cannot write to {} (TMPDIR chooses another folder)",
        folder.display()
    )
}
