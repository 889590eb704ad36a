//! `rkv export` and `rkv import`.

mod fields;
mod file;
mod source;
mod write;

use std::fmt;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::Context;
use rkv_client::keys::Listing;
use rkv_client::{Client, KeyValue};
use serde::Serialize;

use crate::archive::Reading;
use crate::args::{Export, Import};
use crate::common::connection::Connection;
use crate::common::input;
use crate::common::output::Output;
use crate::{Outcome, archive};
use fields::Place;
use source::Keys;

/// The most bytes of a key that a message shows.
const SHOWN_BYTES: usize = 60;

/// A key that is to be written.
#[derive(Debug, PartialEq, Eq)]
struct Record {
    key: Vec<u8>,
    value: Vec<u8>,
    life: Life,
    /// Whether the record has Consul flags, a number that Consul stores beside the value.
    has_flags: bool,
    /// The position in the file. `None` if the key was read from a cluster.
    place: Option<Place>,
}

/// The lifetime of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Life {
    Permanent,
    For(Duration),
    /// The key has a lease whose remaining time is unknown.
    Unknown,
}

impl Life {
    /// A node rounds the seconds down.
    fn of_seconds(ttl: u64) -> Self {
        Self::For(Duration::from_secs(ttl.max(1)))
    }

    /// `ttl` is the seconds that the key's lease has left.
    fn of(kv: &KeyValue, ttl: Option<u64>) -> Self {
        match ttl {
            _ if kv.lease == 0 => Self::Permanent,
            Some(ttl) => Self::of_seconds(ttl),
            None => Self::Unknown,
        }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, rest) = self.key.split_at(self.key.len().min(SHOWN_BYTES));
        let dots = if rest.is_empty() { "" } else { "..." };
        write!(f, "`{}{dots}`", String::from_utf8_lossy(key))?;
        match self.place {
            Some(place) => write!(f, " in {place}"),
            None => Ok(()),
        }
    }
}

/// A line of an export. The first and the last are marked, so that an import notices an export that is cut off.
#[derive(Serialize)]
struct Line {
    #[serde(flatten)]
    kv: KeyValue,
    /// Seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    first: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    last: bool,
}

/// Prints the lines of an export.
struct Printer {
    out: io::BufWriter<io::Stdout>,
    /// Held back until it is known whether another line follows.
    newest: Option<Line>,
    /// The number of keys whose lease has no known time.
    unknown: usize,
}

impl Printer {
    fn new() -> Self {
        Self {
            out: io::BufWriter::new(io::stdout()),
            newest: None,
            unknown: 0,
        }
    }

    async fn take_all(&mut self, mut keys: Keys<'_>) -> anyhow::Result<()> {
        while let Some((life, kv)) = keys.next().await? {
            self.take(kv, life)?;
        }
        Ok(())
    }

    fn finish(mut self) -> anyhow::Result<()> {
        match self.newest.take() {
            Some(line) => self.print(&Line { last: true, ..line })?,
            None => writeln!(self.out, r#"{{"complete":true}}"#)?,
        }
        self.out.flush()?;
        if self.unknown > 0 {
            eprintln!(
                "rkv: an import will skip keys whose lease has ended or may not be read: {}",
                self.unknown
            );
        }
        Ok(())
    }

    fn take(&mut self, kv: KeyValue, life: Life) -> anyhow::Result<()> {
        self.unknown += usize::from(life == Life::Unknown);
        let ttl = match life {
            Life::For(ttl) => Some(ttl.as_secs()),
            Life::Permanent | Life::Unknown => None,
        };
        let line = Line {
            kv,
            ttl,
            first: self.newest.is_none(),
            last: false,
        };
        self.newest
            .replace(line)
            .map_or(Ok(()), |earlier| self.print(&earlier))
    }

    fn print(&mut self, line: &Line) -> anyhow::Result<()> {
        Ok(writeln!(self.out, "{}", serde_json::to_string(line)?)?)
    }
}

pub(crate) async fn export(client: &Client, args: &Export) -> anyhow::Result<Outcome> {
    let mut printer = Printer::new();
    match &args.past.from {
        Some(from) => {
            let take = |line: &str| {
                let (kv, ttl): (KeyValue, _) = serde_json::from_str(line)?;
                let life = Life::of(&kv, ttl);
                printer.take(kv, life)
            };
            archive::read(&args.past, from, Reading::Keys(&args.prefix), take).await?;
        }
        None => printer.take_all(from_cluster(client, args).await?).await?,
    }
    printer.finish().map(|()| Outcome::Done)
}

/// Prints the keys of a kept state as an export.
pub(crate) async fn print_kept(client: &Client, listing: Listing) -> anyhow::Result<()> {
    let mut printer = Printer::new();
    printer.take_all(Keys::of_kept(client, listing)).await?;
    printer.finish()
}

async fn from_cluster<'a>(client: &'a Client, args: &Export) -> anyhow::Result<Keys<'a>> {
    match (args.revision, args.previous) {
        (Some(revision), _) => match client.listing_at(&args.prefix, revision).await {
            Err(error) if error.code() == Some("compacted") => Err(error).context(
                "the store's history no longer has that revision, so read a backup or an archive with --from (docs/operating/undo.md)",
            ),
            listing => Ok(Keys::new(client, listing?)),
        },
        (None, true) => Ok(Keys::of_kept(client, client.previous_listing(&args.prefix).await?)),
        (None, false) => Ok(Keys::new(client, client.listing(&args.prefix).await?)),
    }
}

pub(crate) async fn import(
    client: &Client,
    output: Output,
    connection: &Connection,
    args: &Import,
) -> anyhow::Result<Outcome> {
    let records = match &args.from {
        Some(from) => {
            let records = source::read(connection, from).await;
            records.with_context(|| format!("cannot list the keys of {from}"))?
        }
        None => file::parse(&input::read(&args.file, input::keys()).context(write::UNCHANGED)?)
            .context(write::UNCHANGED)?,
    };
    write::all(client, output, records, args.missing_only).await
}
