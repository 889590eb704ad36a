//! The part of `rkv top` that names callers, key prefixes and slow requests.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use rkv_archive::time_text;
use rkv_client::debugging::{Activity, Busy};

use crate::common::output::shown;

/// The rows of each list.
const ROWS: usize = 5;

/// The lists of all nodes together.
pub(super) fn lines(nodes: &[Activity]) -> Vec<String> {
    let mut lines = busiest(
        "caller",
        "mostly",
        nodes.iter().flat_map(|node| &node.callers),
    );
    lines.extend(busiest(
        "key prefix",
        "mostly by",
        nodes.iter().flat_map(|node| &node.prefixes),
    ));
    lines.extend(busiest(
        "route",
        "mostly by",
        nodes.iter().flat_map(|node| &node.routes),
    ));
    let mut slow: Vec<_> = nodes
        .iter()
        .flat_map(|node| node.slow.iter().map(|request| (node.node, request)))
        .collect();
    slow.sort_by_key(|(_, request)| Reverse(request.time_ms));
    lines.extend((!slow.is_empty()).then(|| format!("\n{:>9}  slow requests, newest first", "ms")));
    lines.extend(slow.into_iter().take(ROWS).map(|(node, request)| {
        let key = request
            .key
            .as_ref()
            .map(|key| format!(" {key}"))
            .unwrap_or_default();
        let what = shown(format!("{}{key} by {}", request.route, request.caller).as_bytes());
        format!(
            "{:>9}  {}  node {node}  {}  {what}",
            request.elapsed_ms,
            time_text(request.time_ms),
            request.status
        )
    }));
    lines
}

fn busiest<'a>(title: &str, relation: &str, rows: impl Iterator<Item = &'a Busy>) -> Vec<String> {
    // The sum for each name, and the row of the node that has the most.
    let mut sums = BTreeMap::<&str, (f64, &Busy)>::new();
    for row in rows {
        let (sum, largest) = sums.entry(&row.name).or_insert((0.0, row));
        *sum += row.calls_per_second;
        if row.calls_per_second > largest.calls_per_second {
            *largest = row;
        }
    }
    let mut sums: Vec<_> = sums.into_values().collect();
    sums.sort_by(|left, right| right.0.total_cmp(&left.0));
    let head = (!sums.is_empty()).then(|| format!("\n{:>9}  {title}", "calls/s"));
    let rows = sums.into_iter().take(ROWS).map(|(sum, row)| {
        let mostly = row
            .mostly
            .as_ref()
            .map(|name| format!("  {relation} {}", shown(name.as_bytes())));
        format!(
            "{sum:>9.1}  {:<32}{}",
            shown(row.name.as_bytes()),
            mostly.unwrap_or_default()
        )
        .trim_end()
        .to_owned()
    });
    head.into_iter().chain(rows).collect()
}
