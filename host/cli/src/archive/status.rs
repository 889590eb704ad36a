//! `rkv archive status`.

use anyhow::anyhow;
use rkv_archive::{End, NoMoment, Place, Point, Way, now_ms, time_text};
use serde_json::{Value, json};

use crate::common::output::Output;
use crate::common::progress::during;

/// The most bases of a span that the text lists. The JSON has all.
const SHOWN_BASES: usize = 5;

const SHOWN_FAULTS: usize = 10;

pub(super) async fn print(place: &Place, output: Output) -> anyhow::Result<()> {
    let catalog = during("listing the archive", place.checked_catalog()).await?;
    let faults = place.faults(&catalog);
    let ways = catalog.ways().map_err(|error| with_cause(error, &faults))?;
    let newest_ms = ways.iter().map(|way| way.span.last.time_ms).max();
    let lag = (now_ms() / 1_000).saturating_sub(newest_ms.unwrap_or_default() / 1_000);
    let bytes: u64 = catalog.0.values().map(|history| history.bytes).sum();
    let faults = &faults[..faults.len().min(SHOWN_FAULTS)];
    let spans: Vec<Value> = ways.iter().map(json_of).collect();
    let status = json!({ "spans": spans, "bytes": bytes, "lag_seconds": lag, "faults": faults });
    output.print(&status, |_| {
        let mut lines: Vec<String> = ways.iter().flat_map(lines_of).collect();
        lines.extend(faults.iter().map(|fault| format!("FAULT       {fault}")));
        lines.push(format!(
            "size        {:.1} MiB",
            bytes as f64 / f64::from(1 << 20)
        ));
        lines.push(format!("lag         {lag} s"));
        lines.join("\n")
    })?;
    expect_none(faults)
}

pub(super) fn expect_none(faults: &[String]) -> anyhow::Result<()> {
    match faults.first() {
        Some(fault) => Err(anyhow!(
            "some points in time cannot be restored from the archive: {fault}"
        )),
        None => Ok(()),
    }
}

/// The error for a moment that cannot be restored, with the first of the faults that may be its cause.
pub(super) fn with_cause(error: NoMoment, faults: &[String]) -> anyhow::Error {
    match faults.first() {
        Some(fault) if !error.to_string().contains(fault) => {
            anyhow!("{error}. The archive has a fault: {fault}")
        }
        _ => error.into(),
    }
}

fn lines_of(way: &Way<'_>) -> Vec<String> {
    let (span, bases) = (&way.span, &way.span.bases);
    let mut lines = vec![
        format!("restorable  {} to {}", span.first, span.last),
        format!("  cluster   {}", way.origin),
    ];
    let (earlier, shown) = bases.split_at(bases.len().saturating_sub(SHOWN_BASES));
    if let count @ 1.. = earlier.len() {
        lines.push(format!(
            "  bases     {count} earlier ones, which -o json lists"
        ));
    }
    lines.extend(shown.iter().map(|base| format!("  base      {}", base.at)));
    match span.end {
        End::Open => {}
        End::Gap => lines.push(format!("gap         {}", way.ending())),
        End::Missing => lines.push(format!("DAMAGED     {}", way.ending())),
    }
    lines
}

pub(super) fn point_json(point: Point) -> Value {
    json!({ "index": point.index, "time": time_text(point.time_ms) })
}

fn json_of(way: &Way<'_>) -> Value {
    let end = match way.span.end {
        End::Open => "open",
        End::Gap => "gap",
        End::Missing => "missing",
    };
    let bases = Value::from_iter(way.span.bases.iter().map(|base| point_json(base.at)));
    json!({
        "cluster": way.origin.to_string(), "from": point_json(way.span.first), "to": point_json(way.span.last), "end": end,
        "bases": bases,
    })
}
