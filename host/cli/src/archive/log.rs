//! `rkv archive log`. It replays the entries, because only their results tell how many keys were deleted and what was refused.

use rkv_archive::{End, Moment, Place, time_text};
use serde::{Deserialize, Serialize};

use super::replay::{self, Job, Product};
use crate::common::daemon::in_workspace;
use crate::common::output::{Output, shown};
use crate::common::progress::during;

#[derive(Deserialize, Serialize)]
struct Change {
    #[serde(rename(deserialize = "time_ms"), serialize_with = "as_text")]
    time: u64,
    index: u64,
    user: Option<String>,
    machine: String,
    what: String,
    keys: Option<u64>,
    failure: Option<String>,
}

fn as_text<S: serde::Serializer>(ms: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&time_text(*ms))
}

fn line(change: &Change) -> String {
    let result = match (&change.failure, change.keys) {
        (Some(failure), _) => format!(" ({failure})"),
        (None, Some(keys)) if keys != 1 => format!(" ({keys} keys)"),
        (None, _) => String::new(),
    };
    let index = format!("index:{}", change.index);
    let what = format!("{}{result}", change.what);
    let fields = [
        &time_text(change.time),
        &index,
        change.user.as_deref().unwrap_or_default(),
        &change.machine,
        &what,
    ];
    let fields = fields.map(|field| if field.is_empty() { "-" } else { field });
    fields.map(|field| shown(field.as_bytes())).join("\t")
}

pub(super) async fn print(
    place: &Place,
    output: Output,
    since: Moment,
    until: Moment,
) -> anyhow::Result<()> {
    if let (Moment::Time(first), Moment::Time(last)) | (Moment::Index(first), Moment::Index(last)) =
        (since, until)
        && first > last
    {
        anyhow::bail!(crate::Misuse(
            "--since, by default 1h, is later than --until: name an earlier --since"
        ));
    }
    let catalog = during("listing the archive", place.catalog()).await?;
    let mut ways = catalog.ways()?;
    let newest = ways
        .iter()
        .map(|way| way.span.last)
        .max_by_key(|point| point.time_ms)
        .unwrap_or_default();
    ways.retain(|way| !since.is_after(way.span.last) && until.includes(way.span.first));
    if ways.is_empty() {
        eprintln!(
            "warning: the archive has nothing of that time, and ends at {newest}: see `rkv archive status`"
        );
    }
    for way in &ways {
        if !since.includes(way.span.first) {
            eprintln!(
                "the log of the cluster {} from {} on:",
                way.origin, way.span.first
            );
        }
        let job = Job {
            product: Product::Changes(since),
            moment: until,
            instead: None,
        };
        let print = |json: &str| Ok(output.print(&serde_json::from_str(json)?, line)?);
        in_workspace(async |folder| replay::along(place, way, folder, &job, print).await).await?;
        if way.span.end != End::Open && (until == Moment::Latest || until.is_after(way.span.last)) {
            eprintln!("warning: {}", way.ending());
        }
    }
    Ok(())
}
