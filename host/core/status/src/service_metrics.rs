//! The metrics of services: their functions, live queries and outboxes.

use rkv_machine::{Backlog, CallTotals};
use rkv_metrics::Page;
use rkv_raft::RaftNode;
use rkv_types::clock::now_ms;

/// The labels of a part of a service, and its figures.
type Row<T> = ([(&'static str, String); 2], T);

pub(crate) fn write(node: &RaftNode, page: &mut Page) {
    let (mut functions, mut live, mut outboxes) = (Vec::new(), Vec::new(), Vec::new());
    for handle in node.machines.all() {
        let view = handle.view();
        if !view.has_tables() {
            continue;
        }
        let machine = || ("machine", handle.name().to_string());
        for (name, totals) in view.calls.iter().flat_map(|calls| calls.totals()) {
            functions.push(([machine(), ("function", name.to_string())], totals));
        }
        live.push(([machine()], handle.live_totals()));
        for (name, backlog) in &view.of_tables.backlogs {
            outboxes.push(([machine(), ("outbox", name.to_string())], *backlog));
        }
    }
    write_functions(&functions, page);
    page.gauges(
        "rkv_service_live_queries",
        "Live queries that differ in their caller or their arguments.",
        series(&live, |totals| totals.queries as f64),
    );
    page.counters(
        "rkv_service_live_seconds_total",
        "Time for running live queries again.",
        series(&live, |totals| totals.time.as_secs_f64()),
    );
    write_outboxes(&outboxes, page);
}

/// One figure of each row, with the row's labels.
fn series<L: Clone, T>(rows: &[(L, T)], figure: fn(&T) -> f64) -> impl Iterator<Item = (L, f64)> {
    rows.iter()
        .map(move |(labels, row)| (labels.clone(), figure(row)))
}

fn seconds_since(ms: u64) -> f64 {
    now_ms().saturating_sub(ms) as f64 / 1e3
}

fn write_outboxes(outboxes: &[Row<Backlog>], page: &mut Page) {
    page.gauges(
        "rkv_outbox_messages",
        "Messages that were not acknowledged yet.",
        series(outboxes, |backlog| backlog.messages as f64),
    );
    page.gauges(
        "rkv_outbox_dead_letters",
        "Messages that have used up their attempts.",
        series(outboxes, |backlog| backlog.dead as f64),
    );

    page.gauges(
        "rkv_outbox_age_seconds",
        "Age of the oldest message.",
        series(outboxes, |backlog| {
            backlog.oldest_ms.map_or(0.0, seconds_since)
        }),
    );
}

fn write_functions(functions: &[Row<CallTotals>], page: &mut Page) {
    page.counters(
        "rkv_service_calls_total",
        "Calls of a service's function.",
        series(functions, |totals| totals.calls as f64),
    );
    page.counters(
        "rkv_service_refusals_total",
        "Calls that returned an error.",
        series(functions, |totals| totals.refusals as f64),
    );
    page.counters(
        "rkv_service_exceptions_total",
        "Calls that threw an exception. They also count as refusals.",
        series(functions, |totals| totals.exceptions as f64),
    );
    page.counters(
        "rkv_service_traps_total",
        "Calls that trapped.",
        series(functions, |totals| totals.traps as f64),
    );
    page.counters(
        "rkv_service_seconds_total",
        "Time of all calls.",
        series(functions, |totals| totals.time_us as f64 / 1e6),
    );
    page.counters(
        "rkv_service_fuel_total",
        "Fuel of all calls.",
        series(functions, |totals| totals.fuel as f64),
    );
}
