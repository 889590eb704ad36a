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
        let lines = match &health {
            Some(health) => describe(health, modules),
            None => vec!["does not answer".to_owned()],
        };
        let line = |text: &String| format!("{id}\t{}", shown(text.as_bytes()));
        let json = json!({ "id": id, "health": health, "modules": modules });
        output.print(&json, |_| Vec::from_iter(lines.iter().map(line)).join("\n"))?;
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
    for warning in health.warnings.iter().chain(of_server) {
        lines.push(format!("warning: {warning}"));
    }
    if let Some(modules) = modules {
        lines.extend(modules.compiling.iter().map(|id| format!("compiles {id}")));
        for (id, why) in &modules.failed {
            lines.push(format!("cannot compile {id}: {why}"));
        }
    }
    if let (Some(resources), Some(server)) = (&health.resources, &health.server) {
        let memory = resources.resident_bytes >> 20;
        let (free, disk) = (resources.disk_free_bytes >> 20, resources.disk_bytes >> 20);
        let (count, errors) = (server.requests.count, server.requests.errors);
        lines.push(format!(
            "memory {memory} MiB, disk {free} of {disk} MiB free, {count} requests, {errors} errors"
        ));
    }
    lines
}
