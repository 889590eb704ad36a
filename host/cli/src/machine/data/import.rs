//! `rkv machine import`: checks a whole file, keeps its rows in a temporary file, and then writes them.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Seek, Write};

use anyhow::{Context, bail};
use rkv_client::Client;
use rkv_client::operator::{self, Batch, Selection};
use rkv_client::tables::Schema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::claims::{Claims, Duplicate};
use super::merge::Merge;
use super::row::{CHANGED, Row};
use super::source::Source;
use crate::args::data::Import;
use crate::common::output::{Output, confirm, shown, warn};
use crate::machine::tables::failure_code;
use crate::machine::verify::wait_for_jobs;

/// A batch ends before the row that would make it larger than this.
const BATCH_BYTES: usize = 256 << 10;

/// The rows are checked as a whole after this many bytes, and whenever the bytes have doubled. Endless input thus ends with
/// a duplicate or at the quota.
const FIRST_REVIEW_BYTES: usize = 64 << 10;

/// How often a batch is written, if the service keeps changing the rows that the batch completes.
const ATTEMPTS: usize = 20;

/// The service that gets the rows.
#[derive(Clone, Copy)]
struct Target<'a> {
    client: &'a Client,
    schema: &'a Schema,
    /// Whether the tables are emptied first.
    replace: bool,
    /// Whether a row that exists keeps the fields that the file lacks.
    keeps_fields: bool,
    /// The fields that such a row keeps in any case, as `table.field`.
    ignored: &'a [String],
}

/// Consecutive rows of one table.
#[derive(Default, Serialize, Deserialize)]
struct Rows {
    table: String,
    version: Option<u32>,
    lines: Vec<u64>,
    /// The rows, each followed by a comma.
    json: String,
}

impl Rows {
    fn takes(&self, row: &Row, most: u16) -> bool {
        (&self.table, self.version) == (&row.table, row.version)
            && self.lines.len() < usize::from(most)
            && self.json.len() + row.json.len() <= BATCH_BYTES
    }

    async fn batch(&self, target: Target<'_>, import: Option<u64>) -> anyhow::Result<Batch> {
        let mut json = format!("[{}]", self.json.trim_end_matches(','));
        if target.keeps_fields || !target.ignored.is_empty() {
            let merge = Merge {
                client: target.client,
                schema: target.schema,
                table: &self.table,
                only: (!target.keeps_fields).then_some(target.ignored),
                is_tagged: import.is_some(),
            };
            json = merge.all(&json).await?;
        }
        Ok(Batch {
            table: self.table.clone(),
            version: self.version,
            import,
            json: json.into(),
        })
    }

    async fn write(&self, target: Target<'_>, import: u64) -> anyhow::Result<()> {
        let mut attempts = 1;
        loop {
            let batch = self.batch(target, Some(import)).await?;
            match target.client.put_rows(&batch).await {
                Err(error) if attempts < ATTEMPTS && failure_code(&error) == Some(CHANGED) => {
                    attempts += 1
                }
                written => return written.map(drop).map_err(|error| self.locate(error)),
            }
        }
    }

    async fn check(&self, target: Target<'_>) -> anyhow::Result<operator::Checked> {
        let batch = self.batch(target, None).await?;
        let checked = target.client.check_rows(&batch, target.replace).await;
        let checked = checked.map_err(|error| self.locate(error))?;
        if let (Some(reason), Some(line)) = (&checked.error, self.lines.get(checked.claims.len())) {
            bail!("line {line}: {reason}");
        }
        Ok(checked)
    }

    /// Adds the lines of these rows to an error.
    fn locate(&self, error: rkv_client::Error) -> anyhow::Error {
        let place = match self.lines[..] {
            [first, .., last] if error.code() == Some("trapped") => {
                format!("lines {first} to {last}: try a lower --batch, or see `rkv machine logs`")
            }
            [first, .., last] => format!("lines {first} to {last}"),
            _ => format!("line {}", self.lines[0]),
        };
        anyhow::Error::from(error).context(place)
    }
}

/// The rows that have passed the check.
struct Checked {
    /// Has one [`Rows`] on each line.
    file: BufWriter<File>,
    rows: u64,
    claims: Claims,
    growth: i64,
    room: i64,
}

impl Checked {
    async fn add(&mut self, target: Target<'_>, rows: Rows) -> anyhow::Result<()> {
        if rows.lines.is_empty() {
            return Ok(());
        }
        let checked = rows.check(target).await?;
        for (line, claims) in rows.lines.iter().zip(&checked.claims) {
            claims
                .iter()
                .try_for_each(|claim| self.claims.add(*line, &rows.table, claim))?;
        }
        self.rows += rows.lines.len() as u64;
        (self.growth, self.room) = (self.growth + checked.growth, checked.room);
        Ok(writeln!(self.file, "{}", json!(rows))?)
    }

    fn expect_no_duplicate(&mut self) -> anyhow::Result<()> {
        if let Some(Duplicate {
            line,
            earlier_line,
            label,
        }) = self.claims.first_duplicate()?
        {
            bail!("line {line}: the {label} is the same as in line {earlier_line}");
        }
        Ok(())
    }

    /// `replaced` are the tables that are emptied first.
    async fn expect_room(&self, client: &Client, replaced: &[String]) -> anyhow::Result<()> {
        let mut room = self.room;
        if self.growth > room && !replaced.is_empty() {
            room += bytes_of(client, replaced).await?.cast_signed();
        }
        if self.growth > room.max(0) {
            let needed = self.growth.unsigned_abs().div_ceil(1 << 20);
            let room = room.max(0) >> 20;
            bail!(
                "the rows need {needed} MiB, but only {room} MiB of the quota are free: raise the quota with `rkv machine activate NAME \
                 ID --quota-mb N`"
            );
        }
        Ok(())
    }
}

/// The bytes of the quota that these tables and their finished indexes use.
async fn bytes_of(client: &Client, tables: &[String]) -> anyhow::Result<u64> {
    let (schema, mut bytes): (Schema, _) = (client.schema().await?, 0);
    let all = schema.tables.iter();
    for (name, table) in all.filter(|(name, _)| tables.contains(name)) {
        bytes += client.count_bytes(&Selection::of(name)).await?;
        for index in table.indexes.keys() {
            // An index that is being built cannot be counted. Leaving it out only underestimates the room.
            let entries = Selection::of(name).index(index);
            bytes += client.count_bytes(&entries).await.unwrap_or_default();
        }
    }
    Ok(bytes)
}

/// Returns the file with the checked rows, their number, and a checksum that does not depend on the size of the batches.
async fn check(
    target: Target<'_>,
    source: &mut Source<'_>,
    args: &Import,
) -> anyhow::Result<(File, u64, String)> {
    let client = target.client;
    let mut checked = Checked {
        file: BufWriter::new(
            tempfile::tempfile().context("cannot create a temporary file: set TMPDIR")?,
        ),
        rows: 0,
        claims: Claims::default(),
        growth: 0,
        room: 0,
    };
    let (mut rows, mut checksum) = (Rows::default(), String::new());
    let replaced = if args.replace {
        source.tables()?
    } else {
        Vec::new()
    };
    let (mut bytes, mut review_at) = (0, FIRST_REVIEW_BYTES);
    while let Some(row) = source.next()? {
        bytes += row.json.len();
        if bytes > review_at {
            review_at = 2 * bytes;
            checked.expect_no_duplicate()?;
            // A file is read to its end, so that the error tells the whole need.
            if !args.file.is_file() {
                let room = checked.expect_room(client, &replaced).await;
                room.with_context(|| format!("before line {}", row.line))?;
            }
        }
        checksum = rkv_tuple::tag([&*checksum, &row.table, &row.json].concat().as_bytes());
        if !rows.takes(&row, args.batch) {
            checked.add(target, std::mem::take(&mut rows)).await?;
            (rows.table, rows.version) = (row.table, row.version);
        }
        rows.lines.push(row.line);
        rows.json.extend([&row.json, ","]);
    }
    checked.add(target, rows).await?;
    checked.expect_no_duplicate()?;
    checked.expect_room(client, &replaced).await?;
    Ok((checked.file.into_inner()?, checked.rows, checksum))
}

/// Reads the checked rows from the start of their file.
fn batches(mut file: &File) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Rows>>> {
    file.rewind()?;
    let lines = BufReader::new(file).lines();
    Ok(lines.map(|line| Ok(serde_json::from_str(&line?)?)))
}

/// Checks the messages of a merge again, now that their consumers are held back. The rows of the file would overwrite the effect
/// of a reply that has run since the first check.
async fn check_messages(target: Target<'_>, file: &File) -> anyhow::Result<()> {
    for rows in batches(file)? {
        let rows = rows?;
        if target.schema.outboxes.contains_key(&rows.table) {
            rows.check(target).await?;
        }
    }
    Ok(())
}

async fn write(
    target: Target<'_>,
    file: File,
    source: &Source<'_>,
    import: u64,
) -> anyhow::Result<()> {
    let client = target.client;
    if target.replace {
        // The old rows count towards the quota until they are deleted.
        wait_for_jobs(client, |job| job.kind == "delete").await?;
    }
    // Counters first, so that the service does not give out the number of a row that is about to be written.
    for (table, last) in &source.counters {
        client
            .import_counter(import, table.as_deref(), *last)
            .await?;
    }
    for rows in batches(&file)? {
        rows?.write(target, import).await?;
    }
    Ok(client.end_import(import).await?)
}

pub(crate) async fn run(client: &Client, output: Output, args: &Import) -> anyhow::Result<()> {
    const UNCHANGED: &str = "nothing was imported";
    const INCOMPLETE: &str = "the import is incomplete: repeat it, or keep what was written with `rkv machine retry`. Until then \
        no timer runs, the outboxes of the file deliver nothing, and after --replace the service refuses all calls";
    let schema: Schema = client.schema().await?;
    let mut source = Source::open(args, &schema).context(UNCHANGED)?;
    let tables = source.tables().context(UNCHANGED)?;
    let target = Target {
        client,
        schema: &schema,
        replace: args.replace,
        keeps_fields: source.keeps_fields(),
        ignored: source.ignored_fields(),
    };
    let (file, rows, checksum) = check(target, &mut source, args).await.context(UNCHANGED)?;
    let reply_warnings = source.reply_warnings(&tables);
    let may_change_replies = !reply_warnings.is_empty();
    for warning in source.warnings().chain(reply_warnings) {
        warn(&warning);
    }
    if rows == 0 && args.replace && !source.is_export() && args.file.as_os_str() == "-" {
        bail!(
            "{UNCHANGED}: the input has no rows, so the program that produced the input has probably failed. To empty the table, import \
             from a file instead of standard input"
        );
    }
    if source.has_loss() && !args.lossy {
        bail!(
            "{UNCHANGED}: cells would lose digits or change their meaning. Correct them as the warnings say, or pass --lossy"
        );
    }
    if args.dry_run {
        if args.replace {
            client.check_replacement(&tables).await.context(UNCHANGED)?;
        }
        if schema.import.is_some() {
            eprintln!(
                "warning: an earlier import has not ended, so this import is refused unless it repeats or replaces that one"
            );
        }
        return Ok(output.print(&json!({ "checked": rows }), |_| {
            format!("{rows} rows can be imported")
        })?);
    }
    let names = shown(tables.join(", ").as_bytes());
    let question = format!("Replace all rows of {names} by the {rows} rows of the file?");
    if args.replace && !args.yes && !confirm(&question)? {
        bail!("{UNCHANGED}: replacing all rows of {names} needs confirmation (--yes)");
    }
    if may_change_replies
        && !args.yes
        && !confirm("Import, although this may repeat or undo replies?")?
    {
        bail!(
            "{UNCHANGED}: an import that may repeat or undo the effects of replies to outbox messages needs confirmation (--yes)"
        );
    }
    let import = match client.begin_import(&tables, args.replace, &checksum).await {
        Err(error) if error.code() == Some("refused") => return Err(error).context(UNCHANGED),
        begun => begun.context(INCOMPLETE)?,
    };
    let has_messages = !args.replace && schema.outboxes.keys().any(|name| tables.contains(name));
    if has_messages && let Err(error) = check_messages(target, &file).await {
        // An earlier attempt may have written some rows, and must then stay unfinished.
        let is_ended = schema.import.is_none() && client.end_import(import).await.is_ok();
        return Err(error.context(if is_ended { UNCHANGED } else { INCOMPLETE }));
    }
    let written = write(target, file, &source, import).await;
    written.context(INCOMPLETE)?;
    Ok(output.print(&json!({ "imported": rows }), |_| {
        format!("{rows} rows imported")
    })?)
}
