//! `rkv archive status`.

use std::time::UNIX_EPOCH;

use rkv_archive::{Catalog, Damage, End, Error, Place, Way};
use serde_json::{Value, json};

use super::point_json;
use crate::common::output::Output;
use crate::common::progress::during;

/// The most bases of a span that the text lists. The JSON has all.
const SHOWN_BASES: usize = 5;

pub(super) async fn print(place: &Place, output: Output) -> anyhow::Result<()> {
    let catalog = during("listing the archive", place.catalog()).await?;
    let ways = catalog.ways()?;
    let newest_ms = ways
        .iter()
        .map(|it| it.span.last.time_ms)
        .max()
        .unwrap_or_default();
    let lag =
        (UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()).saturating_sub(newest_ms / 1_000);
    let bytes: u64 = catalog.0.values().map(|it| it.bytes).sum();
    let faults: Vec<String> = missing_parts(place, &catalog)
        .take(10)
        .map(|it| it.to_string())
        .collect();
    let spans: Vec<Value> = ways.iter().map(json_of).collect();
    let status = json!({ "spans": spans, "bytes": bytes, "lag_seconds": lag, "faults": faults });
    output.print(&status, |_| {
        let mut lines: Vec<String> = ways.iter().flat_map(lines_of).collect();
        lines.extend(faults.iter().map(|it| format!("DAMAGED     {it}")));
        lines.push(format!(
            "size        {:.1} MiB",
            bytes as f64 / f64::from(1 << 20)
        ));
        lines.push(format!("lag         {lag} s"));
        lines.join("\n")
    })?;
    let mut bases = ways.iter().flat_map(|way| {
        way.span
            .bases
            .iter()
            .map(|base| (&catalog.0[&way.origin], *base))
    });
    anyhow::ensure!(
        bases.any(|(history, base)| !history
            .missing_parts()
            .any(|it| base.parts().any(|part| part == it))),
        "no base is whole, so nothing can be restored"
    );
    Ok(())
}

pub(super) fn missing_parts(place: &Place, catalog: &Catalog) -> impl Iterator<Item = Error> {
    catalog.0.iter().flat_map(move |(origin, history)| {
        (history.missing_parts()).map(move |name| place.damaged(*origin, name, Damage::Missing))
    })
}

fn lines_of(way: &Way<'_>) -> Vec<String> {
    let (span, bases) = (&way.span, &way.span.bases);
    let mut lines = vec![
        format!("restorable  {} to {}", span.first(), span.last),
        format!("  cluster   {}", way.origin),
    ];
    let (earlier, shown) = bases.split_at(bases.len().saturating_sub(SHOWN_BASES));
    lines.extend((!earlier.is_empty()).then(|| {
        format!(
            "  bases     {} earlier ones, which -o json lists",
            earlier.len()
        )
    }));
    lines.extend(shown.iter().map(|it| format!("  base      {}", it.at)));
    match span.end {
        End::Open => {}
        End::Gap => lines.push(format!("gap         {}", way.ending())),
        End::Missing => lines.push(format!("DAMAGED     {}", way.ending())),
    }
    lines
}

fn json_of(way: &Way<'_>) -> Value {
    let end = match way.span.end {
        End::Open => "open",
        End::Gap => "gap",
        End::Missing => "missing",
    };
    let bases: Vec<Value> = way.span.bases.iter().map(|it| point_json(it.at)).collect();
    json!({
        "cluster": way.origin.to_string(), "from": point_json(way.span.first()), "to": point_json(way.span.last), "end": end,
        "bases": bases,
    })
}
