//! `rkv machine import` and `repair` for a stored machine without tables.

mod import;
mod repair;

use std::io::Read;

use anyhow::{Context, bail, ensure};
use rkv_api::machines::pairs::PairsHeader;
use rkv_client::stored::{PairEdit, PairEdits};
use rkv_client::switch::Activation;
use rkv_client::{Client, Error};

use super::header::UNFINISHED_IMPORT;
use super::lines::Lines;
use crate::common::output::warn;
pub(super) use import::run as import;
pub(super) use repair::run as repair;

/// A request ends before the pair that would make its JSON larger than this.
const BATCH_BYTES: usize = 512 << 10;

/// The code with which a machine that is not held refuses `continues`.
const NOT_HELD: u32 = 8;

/// The active module, if it keeps raw pairs.
pub(super) async fn active_module(client: &Client) -> Result<Option<Activation>, Error> {
    let is_structured =
        |protocol: &String| protocol.starts_with("rkv:tables@") || protocol.starts_with("rkv:kv@");
    let active = client.overview().await?.active;
    Ok(active.filter(|active| active.stored && !active.protocols.iter().any(is_structured)))
}

/// Calls `take` with each pair of a complete export that fits the active module.
fn read(
    input: impl Read + 'static,
    active: &Activation,
    mut take: impl FnMut(Vec<u8>, Vec<u8>) -> anyhow::Result<()>,
) -> anyhow::Result<PairsHeader> {
    let mut lines = Lines::new(input)?;
    let header = serde_json::from_str::<PairsHeader>(lines.peek_text()?.unwrap_or_default());
    let header = header.ok().context("the machine has no tables, and the first line is not the header that `rkv machine export` writes for raw pairs")?;
    ensure!(
        header.rkv_pairs == 1,
        "the export has format {}, which needs a newer rkv",
        header.rkv_pairs
    );
    let module = &active.description;
    ensure!(
        (&header.module, header.schema) == (&module.name, module.schema),
        "the export is of `{:.100}` with schema {}, and the machine runs `{}` with schema {}. If that module reads these pairs as they are, correct the \
         first line. Otherwise use the pairs with their own module, and ship the other one afterwards",
        header.module,
        header.schema,
        module.name,
        module.schema
    );
    lines.next()?;
    while lines.peek_text()?.is_some() {
        let (text, number) = (lines.next()?.unwrap_or_default(), lines.number);
        let pair = match serde_json::from_str::<PairEdit>(&text) {
            Err(_) if text.split_whitespace().collect::<String>() == r#"{"end":true}"# => {
                ensure!(
                    lines.peek_text()?.is_none(),
                    "line {number} marks the end, and more lines follow: move them before that line"
                );
                return Ok(header);
            }
            parsed => parsed.with_context(|| format!("line {number}"))?,
        };
        match pair.into_pair() {
            Ok((key, Some(value))) => take(key, value).with_context(|| format!("line {number}"))?,
            Ok((_, None)) => {
                bail!("line {number}: `delete` is not allowed in an export: remove the line")
            }
            Err(reason) => bail!("line {number}: {reason}"),
        }
    }
    bail!("the export is incomplete (its end is missing): export the data again")
}

pub(super) fn warn_if_unfinished(header: &PairsHeader) {
    if header.unfinished_import {
        warn(UNFINISHED_IMPORT);
    }
}

/// Sends changes in as few requests as possible. With more than one, the machine refuses other calls until the last.
struct Writer<'a> {
    client: &'a Client,
    max_pairs: usize,
    pairs: Vec<PairEdit>,
    bytes: usize,
    /// Whether an earlier request has held the machine.
    is_held: bool,
    /// Whether an unfinished import or repair has held the machine before. That one may be another one, so the machine stays held.
    was_held: bool,
}

impl<'a> Writer<'a> {
    async fn new(client: &'a Client, max_pairs: usize) -> Result<Self, Error> {
        let probe = PairEdits {
            continues: true,
            ..PairEdits::default()
        };
        let was_held = match client.edit_pairs(&probe).await {
            Ok(_) => true,
            Err(Error::Refused { problem, .. })
                if problem
                    .failure
                    .as_ref()
                    .is_some_and(|failure| failure.code == NOT_HELD) =>
            {
                false
            }
            Err(error) => return Err(error),
        };
        Ok(Self {
            client,
            max_pairs,
            pairs: Vec::new(),
            bytes: 0,
            is_held: false,
            was_held,
        })
    }

    async fn add(&mut self, pair: PairEdit) -> anyhow::Result<()> {
        let bytes = serde_json::to_vec(&pair)?.len();
        if !self.pairs.is_empty()
            && (self.pairs.len() >= self.max_pairs || self.bytes + bytes > BATCH_BYTES)
        {
            self.send(PairEdits {
                hold: Some(true),
                ..PairEdits::default()
            })
            .await?;
        }
        self.bytes += bytes;
        self.pairs.push(pair);
        Ok(())
    }

    /// Deletes all pairs, also those of an unfinished import.
    async fn clear(&mut self) -> Result<(), Error> {
        self.was_held = false;
        while self
            .send(PairEdits {
                clear: true,
                hold: Some(true),
                ..PairEdits::default()
            })
            .await?
            > 0
        {}
        Ok(())
    }

    async fn finish(&mut self, wake_ms: Option<u64>) -> Result<(), Error> {
        self.send(PairEdits {
            hold: Some(self.was_held),
            wake_ms,
            ..PairEdits::default()
        })
        .await?;
        if self.was_held {
            warn(
                "the machine still refuses all calls, because an earlier import or repair has not ended. If this command has completed that \
                  one, run `rkv machine retry`",
            );
        }
        Ok(())
    }

    async fn send(&mut self, edits: PairEdits) -> Result<u64, Error> {
        let edits = PairEdits {
            pairs: std::mem::take(&mut self.pairs),
            continues: self.is_held,
            ..edits
        };
        let left = self.client.edit_pairs(&edits).await?;
        (self.bytes, self.is_held) = (0, edits.hold == Some(true));
        Ok(left)
    }

    /// Adds the state of the machine to an error.
    fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        if !self.is_held {
            return error;
        }
        error.context("only a part was written, and the machine refuses all calls. Repeat the command, or keep that part with `rkv machine retry`")
    }
}
