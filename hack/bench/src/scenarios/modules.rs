//! Uploads and activates state machines.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::client::Connection;
use crate::node::Node;
use crate::wait;

/// Timeout for compiling a module on all nodes.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct ModuleView {
    module: String,
}

/// The relevant fields of `GET /fsm`.
#[derive(Deserialize)]
struct Overview {
    nodes: Vec<NodeView>,
}

#[derive(Deserialize)]
struct NodeView {
    ready: Vec<String>,
}

/// Builds a state machine of this workspace.
pub(crate) fn build(package: &str, target_dir: &Path) -> Result<Vec<u8>> {
    let bench = Path::new(env!("CARGO_MANIFEST_DIR"));
    let workspace = bench.ancestors().nth(2).context("no workspace")?;
    rkv_guest_build::build(
        workspace,
        package,
        &target_dir.join(rkv_guest_build::SHARED_FOLDER),
    )
    .map_err(anyhow::Error::msg)
}

/// Returns the same component with a different sha256, by adding a custom section.
pub(crate) fn variant(component: &[u8], number: u64) -> Vec<u8> {
    const NAME: &[u8] = b"rkv-bench";
    let content = number.to_le_bytes();
    // Lengths below 128 are encoded as one byte.
    let size = (1 + NAME.len() + content.len()) as u8;
    [component, &[0, size, NAME.len() as u8], NAME, &content].concat()
}

/// Uploads a module, waits until every node has compiled it, and returns its sha256.
pub(crate) async fn upload(leader: &Node, bytes: &[u8]) -> Result<String> {
    let mut connection = leader.connect()?;
    let response = connection.post("/fsm/modules", bytes).await?;
    let uploaded: ModuleView = response.json()?;
    wait::until(
        "every node has the module ready",
        COMPILE_TIMEOUT,
        async || {
            let nodes = overview(&mut connection).await?.nodes;
            let ready = |node: &NodeView| node.ready.contains(&uploaded.module);
            Ok(nodes.iter().all(ready).then_some(()))
        },
    )
    .await?;
    Ok(uploaded.module)
}

/// Activates a module and returns how long that took.
pub(crate) async fn switch(leader: &Node, target: &str) -> Result<Duration> {
    let mut connection = leader.connect()?;
    let start = Instant::now();
    let response = connection.post(target, b"").await?;
    let took = start.elapsed();
    let _: ModuleView = response.json()?;
    Ok(took)
}

async fn overview(connection: &mut Connection) -> Result<Overview> {
    connection.get("/fsm").await?.json()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_variants_differ_by_an_appended_custom_section() {
        let one = variant(b"component", 1);
        assert!(one.starts_with(b"component\0\x12\x09rkv-bench\x01\0"));
        assert_eq!(one.len(), "component".len() + 2 + 0x12);
        assert_ne!(one, variant(b"component", 2));
    }
}
