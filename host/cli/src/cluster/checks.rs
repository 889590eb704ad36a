//! `rkv status --checks`: each node on its own.

use rkv_client::Client;
use rkv_client::status::NodeHealth;
use rkv_client::switch::Compiled;
use serde_json::json;

use crate::Outcome;
use crate::common::output::{Output, shown};

pub(crate) async fn run(client: &Client, output: Output) -> anyhow::Result<Outcome> {
    let (nodes, overview) = tokio::join!(client.node_health(), client.overview());
    // A node that is loading its state has no overview, and its checks say so.
    let compiled = overview.unwrap_or_default().nodes;
    for (id, health) in nodes? {
        let modules = compiled.iter().find(|module| module.id == id);
        output.print(
            &json!({ "id": id, "health": health, "modules": modules }),
            |_| {
                let lines = match &health {
                    Some(health) => describe(health, modules),
                    None => vec!["does not answer".to_owned()],
                };
                let lines = lines
                    .iter()
                    .map(|line| format!("{id}\t{}", shown(line.as_bytes())));
                lines.collect::<Vec<_>>().join("\n")
            },
        )?;
    }
    Ok(Outcome::Done)
}

fn describe(health: &NodeHealth, modules: Option<&Compiled>) -> Vec<String> {
    let failed = health.checks.iter();
    let mut lines: Vec<String> = failed
        .filter_map(|(name, why)| Some(format!("{name} failed: {}", why.as_ref()?)))
        .collect();
    if lines.is_empty() {
        lines.push("all checks pass".to_owned());
    }
    let of_server = health.server.iter().flat_map(|server| &server.warnings);
    lines.extend(
        health
            .warnings
            .iter()
            .chain(of_server)
            .map(|warning| format!("warning: {warning}")),
    );
    if let Some(modules) = modules {
        lines.extend(modules.compiling.iter().map(|it| format!("compiles {it}")));
        lines.extend(
            modules
                .failed
                .iter()
                .map(|(it, why)| format!("cannot compile {it}: {why}")),
        );
    }
    if let (Some(resources), Some(server)) = (&health.resources, &health.server) {
        let [memory, free, disk] = [
            resources.resident_bytes,
            resources.disk_free_bytes,
            resources.disk_bytes,
        ]
        .map(|bytes| bytes >> 20);
        let (count, errors) = (server.requests.count, server.requests.errors);
        lines.push(format!(
            "memory {memory} MiB, disk {free} of {disk} MiB free, {count} requests, {errors} errors"
        ));
    }
    lines
}
