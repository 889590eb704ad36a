//! `rkv export` and `rkv import`.

mod fields;
mod file;
mod source;
mod write;

use std::fmt;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use rkv_client::{Client, KeyValue};
use serde::Serialize;

use crate::Outcome;
use crate::connection::Connection;
use crate::input;
use crate::machine::switch::older_node;
use crate::output::Output;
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

pub(crate) async fn export(
    client: &Client,
    prefix: &str,
    previous: bool,
) -> anyhow::Result<Outcome> {
    #[derive(Serialize)]
    struct Line {
        #[serde(flatten)]
        kv: KeyValue,
        /// Seconds.
        #[serde(skip_serializing_if = "Option::is_none")]
        ttl: Option<u64>,
    }
    let mut keys = match previous {
        true => Keys::of_previous(client, prefix)
            .await
            .map_err(older_node)?,
        false => Keys::of(client, prefix).await?,
    };
    let mut stdout = io::BufWriter::new(io::stdout());
    let mut unknown = 0;
    while let Some((kv, life)) = keys.next().await? {
        unknown += usize::from(life == Life::Unknown);
        let ttl = match life {
            Life::For(ttl) => Some(ttl.as_secs()),
            Life::Permanent | Life::Unknown => None,
        };
        writeln!(stdout, "{}", serde_json::to_string(&Line { kv, ttl })?)?;
    }
    stdout.flush()?;
    if unknown > 0 {
        eprintln!(
            "rkv: an import will skip keys whose lease has ended or may not be read: {unknown}"
        );
    }
    Ok(Outcome::Done)
}

pub(crate) async fn import(
    client: &Client,
    output: Output,
    file: &Path,
) -> anyhow::Result<Outcome> {
    let records = file::parse(&input::read(file, input::keys()).context(write::UNCHANGED)?)
        .context(write::UNCHANGED)?;
    write::all(client, output, records).await
}

/// Copies all keys of another cluster.
pub(crate) async fn copy(
    client: &Client,
    output: Output,
    connection: &Connection,
    from: &str,
) -> anyhow::Result<Outcome> {
    let records = source::read(connection, from).await;
    let records = records.with_context(|| format!("cannot list the keys of {from}"))?;
    write::all(client, output, records).await
}
