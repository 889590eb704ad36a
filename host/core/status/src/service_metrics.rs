//! The metrics of services: their functions, live queries and outboxes.

use rkv_machine::{Backlog, CallTotals};
use rkv_metrics::Page;
use rkv_types::clock::now_ms;

use rkv_raft::RaftNode;

pub(crate) fn write(node: &RaftNode, page: &mut Page) {
    write_functions(node, page);
    let services = node
        .machines
        .all()
        .into_iter()
        .filter(|it| it.view().has_tables());
    let services: Vec<_> = services
        .map(|it| (it.name().to_string(), it.live_totals(), it.view()))
        .collect();
    let live: Vec<_> = services
        .iter()
        .map(|(name, totals, _)| ([("machine", &**name)], totals))
        .collect();
    page.gauges(
        "rkv_service_live_queries",
        "Live queries that differ in their caller or their arguments.",
        live.iter()
            .map(|(labels, it)| (&labels[..], it.queries as f64)),
    );
    page.counters(
        "rkv_service_live_seconds_total",
        "Time for running live queries again.",
        live.iter()
            .map(|(labels, it)| (&labels[..], it.time.as_secs_f64())),
    );
    let mut outboxes = Vec::new();
    for (machine, _, view) in &services {
        let backlogs = view.of_tables.backlogs.iter();
        outboxes.extend(
            backlogs.map(|(name, it)| ([("machine", &**machine), ("outbox", &**name)], it)),
        );
    }
    let mut write = |name, help, figure: fn(&Backlog) -> f64| {
        page.gauges(
            name,
            help,
            outboxes
                .iter()
                .map(|(labels, it)| (&labels[..], figure(it))),
        );
    };
    write(
        "rkv_outbox_messages",
        "Messages that were not acknowledged yet.",
        |it| it.messages as f64,
    );
    write(
        "rkv_outbox_dead_letters",
        "Messages that have used up their attempts.",
        |it| it.dead as f64,
    );
    write(
        "rkv_outbox_age_seconds",
        "Age of the oldest message.",
        |it| it.oldest_ms.map_or(0, |ms| now_ms().saturating_sub(ms)) as f64 / 1e3,
    );
}

fn write_functions(node: &RaftNode, page: &mut Page) {
    let machines = node.machines.all().into_iter();
    let machines = machines.filter(|it| it.view().has_tables());
    let totals = machines.filter_map(|machine| {
        Some((
            machine.name().to_string(),
            machine.view().calls.as_ref()?.totals(),
        ))
    });
    let totals: Vec<_> = totals.collect();
    let mut functions = Vec::new();
    for (machine, totals) in &totals {
        functions.extend(
            totals
                .iter()
                .map(|(name, it)| ([("machine", &**machine), ("function", &**name)], it)),
        );
    }
    let mut write = |name, help, figure: fn(&CallTotals) -> f64| {
        page.counters(
            name,
            help,
            functions
                .iter()
                .map(|(labels, it)| (&labels[..], figure(it))),
        );
    };
    write(
        "rkv_service_calls_total",
        "Calls of a service's function.",
        |it| it.calls as f64,
    );
    write(
        "rkv_service_refusals_total",
        "Calls that returned an error.",
        |it| it.refusals as f64,
    );
    write(
        "rkv_service_exceptions_total",
        "Calls that threw an exception. They also count as refusals.",
        |it| it.exceptions as f64,
    );
    write("rkv_service_traps_total", "Calls that trapped.", |it| {
        it.traps as f64
    });
    write("rkv_service_seconds_total", "Time of all calls.", |it| {
        it.time_us as f64 / 1e6
    });
    write("rkv_service_fuel_total", "Fuel of all calls.", |it| {
        it.fuel as f64
    });
}
