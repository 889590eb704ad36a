//! `rkv machine verify`, which `ship` also runs after a change of types.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use anyhow::bail;
use rkv_client::Client;
use rkv_client::operator::Fault;
use rkv_client::tables::{Job, Schema};

use super::tables;
use crate::Outcome;
use crate::common::output::{Output, shown};

const JOB_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prints each fault as it is found.
pub(super) async fn run(client: &Client, output: Output, repair: bool) -> anyhow::Result<Outcome> {
    let print = |fault: &Fault| output.print(fault, |_| shown(fault.message.as_bytes()));
    let mut found = find_faults(client, print).await?;
    if repair && !found.indexes.is_empty() {
        for (table, index) in &found.indexes {
            eprintln!(
                "building the index {} again",
                shown(format!("{table}.{index}").as_bytes())
            );
            client.rebuild_index(table, index).await?;
        }
        let is_rebuild = |job: &Job| job.kind == "build";
        wait_for_jobs(client, is_rebuild).await?;
        found = find_faults(client, print).await?;
    }
    let advice = match (found.faults, found.indexes.is_empty()) {
        (0, _) if found.rows == 0 => ": the tables are empty, so nothing was verified",
        (0, _) => "",
        (_, true) => ": fix the rows with `rkv machine put` or `rkv machine delete`",
        (_, false) => ": --repair builds the indexes again",
    };
    eprintln!(
        "{} rows checked, {} faults{advice}",
        found.rows, found.faults
    );
    Ok(if found.faults == 0 {
        Outcome::Done
    } else {
        Outcome::NotMet
    })
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) rows: u64,
    pub(super) faults: u64,
    /// The indexes with faults, each after its table.
    indexes: BTreeSet<(String, String)>,
}

/// Prints a line now and then during a long step.
struct Progress(Instant);

impl Progress {
    const INTERVAL: Duration = Duration::from_secs(2);

    fn tell(&mut self, line: impl FnOnce() -> String) {
        if self.0.elapsed() >= Self::INTERVAL {
            eprintln!("{}", line());
            self.0 = Instant::now();
        }
    }
}

/// Reads all rows and indexes, and warns of the rows that it cannot check.
pub(super) async fn find_faults(
    client: &Client,
    mut on_fault: impl FnMut(&Fault) -> io::Result<()>,
) -> anyhow::Result<Findings> {
    let mut progress = Progress(Instant::now());
    let (schema, mut found): (Schema, _) = (client.schema().await?, Findings::default());
    for (name, table) in &schema.tables {
        for index in [None]
            .into_iter()
            .chain(table.indexes.keys().map(|key| Some(key.as_str())))
        {
            let mut after = None;
            loop {
                let step = client.verify_rows(name, index, after.as_deref()).await?;
                found.rows += if index.is_none() { step.checked } else { 0 };
                found.faults += step.faults.len() as u64;
                for fault in step.faults {
                    on_fault(&fault)?;
                    found
                        .indexes
                        .extend(fault.index.map(|index| (name.clone(), index)));
                }
                progress.tell(|| format!("{} rows so far", found.rows));
                after = step.after;
                if after.is_none() {
                    break;
                }
            }
        }
    }
    for table in &schema.unused_tables {
        let table = shown(table.as_bytes());
        eprintln!("warning: not checked: the table {table}, which the active module does not use");
    }
    for job in &schema.jobs {
        eprintln!("warning: not finished: {}", tables::job(job));
    }
    Ok(found)
}

/// As [`stuck_job`], but fails if a job cannot make progress.
pub(super) async fn wait_for_jobs(
    client: &Client,
    is_awaited: impl Fn(&Job) -> bool,
) -> anyhow::Result<()> {
    match stuck_job(client, is_awaited).await? {
        Some(job) => bail!("{}", tables::job(&job)),
        None => Ok(()),
    }
}

/// Waits while the service works on the jobs that `is_awaited` selects. Returns a job that cannot make progress.
pub(super) async fn stuck_job(
    client: &Client,
    is_awaited: impl Fn(&Job) -> bool,
) -> anyhow::Result<Option<Job>> {
    let mut progress = Progress(Instant::now());
    loop {
        let Schema { jobs, .. } = client.schema().await?;
        let Some(job) = jobs
            .iter()
            .find(|job| is_awaited(job) && job.state != "unused")
        else {
            return Ok(None);
        };
        if jobs.iter().all(|job| job.state != "running") {
            return Ok(Some(job.clone()));
        }
        progress.tell(|| tables::job(job));
        tokio::time::sleep(JOB_POLL_INTERVAL).await;
    }
}
