//! Creates a cluster: its membership, then its first module.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{InitializeError, RaftError};
use rkv_switch::SwitchError;
use rkv_switch::Switches;
use rkv_switch::{Request, Switch};

use super::error::StartError;
use super::secure::{Founder, SecureError};
use rkv_raft::{Consensus, RaftNode, ReadError};
use rkv_types::config::Config;
use rkv_types::{NodeInfo, failpoint};
use rkv_wire::versions;

/// Pause between two checks whether this node is the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Additional pause after an error, which may persist.
const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// Founds the cluster, as far as an earlier run has not. The first module is activated in the background.
pub(super) async fn found(
    config: &Config,
    switches: &Switches,
    root_password: Option<String>,
) -> Result<(), StartError> {
    let consensus = &switches.consensus;
    let module = first_module(config, switches).await?;
    initialize(consensus).await?;
    let founder = Founder::of(config, consensus, root_password);
    let activate = activate_first(switches.clone(), module, founder);
    let activate = RaftNode::as_founder(activate);
    consensus.node.tasks.spawn("first-module", activate);
    Ok(())
}

/// Makes this node the only member of a new cluster, unless its log has members.
async fn initialize(consensus: &Consensus) -> Result<(), StartError> {
    let local = &consensus.node.local;
    let founder = NodeInfo {
        is_forming: local
            .listed
            .as_ref()
            .is_some_and(|listed| listed.nodes.len() > 1),
        ..local.info()
    };
    let members = BTreeMap::from([(local.id, founder)]);
    match consensus.node.raft.initialize(members).await {
        Ok(()) => {
            let cluster = local.cluster().map(|cluster| cluster.to_string());
            tracing::info!(cluster, "created a cluster");
            Ok(())
        }
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(StartError::Raft(error.to_string())),
    }
}

/// The first module of a new cluster: the file given with `--fsm`, or the bundled key-value store.
async fn first_module(config: &Config, switches: &Switches) -> Result<Bytes, StartError> {
    let Some(path) = &config.fsm else {
        return Ok(Bytes::from_static(rkv_bundled::KV));
    };
    let failed = |reason: String| StartError::Module {
        path: path.display().to_string(),
        reason,
    };
    let bytes = tokio::fs::read(path)
        .await
        .map_err(|error| failed(error.to_string()))?;
    let bytes = Bytes::from(bytes);
    let checked = switches.modules.check(bytes.clone()).await;
    checked.map_err(|error| failed(error.to_string()))?;
    Ok(bytes)
}

/// Why the first module is not active yet.
#[derive(Debug, thiserror::Error)]
enum FoundError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Module(#[from] SwitchError),
    #[error(transparent)]
    Secure(#[from] SecureError),
}

/// Uploads and activates the first module, unless the cluster has one. No other node can join before
/// that, so this node stays the leader.
async fn activate_first(switches: Switches, module: Bytes, mut founder: Option<Founder>) {
    let consensus = &switches.consensus;
    if failpoint::is_armed("no-first-module") {
        return;
    }
    loop {
        tokio::time::sleep(RETRY_PAUSE).await;
        if !consensus.node.view().is_leader() {
            continue;
        }
        match try_activate(&switches, &module, founder.as_mut()).await {
            Ok(false) => return,
            Ok(true) => {
                if let Some(founder) = &founder {
                    founder.explain(consensus).await;
                }
                return;
            }
            // The module is still being compiled.
            Err(FoundError::Module(SwitchError::NotReady(_))) => {}
            Err(error) => {
                tracing::warn!(%error, "the cluster has no module yet");
                tokio::time::sleep(ERROR_PAUSE).await;
            }
        }
    }
}

/// Returns whether there was no module before.
async fn try_activate(
    switches: &Switches,
    bytes: &Bytes,
    founder: Option<&mut Founder>,
) -> Result<bool, FoundError> {
    let consensus = &switches.consensus;
    // The local state must be current to tell whether a module is active.
    consensus.main.reads.catch_up().await?;
    if consensus.main.handle.active().is_some() {
        return Ok(false);
    }
    let raised = consensus.node.raise_log_version(versions::FOUNDING_LOG);
    raised.await.map_err(SwitchError::from)?;
    if let Some(founder) = founder {
        // First, so that nobody can use the store before it has users.
        founder.found(consensus).await?;
    }
    let (info, _) = switches.modules.upload(bytes.clone()).await?;
    switches
        .switch(&consensus.main, &Request::untried(Switch::Add(info.module)))
        .await?;
    Ok(true)
}
