//! Compares the settings of a node with its data directory. A node starts only if it does what each setting says.
//!
//! `--fsm`, `--join` and `--root-password-file` are for a new cluster or a new node, but stay in a configuration while the cluster
//! moves on. So the directory records them, and only a setting that has changed since the last start has to agree with the cluster.

use std::fs;
use std::time::Duration;

use rkv_auth::ROOT;
use rkv_raft::Consensus;
use rkv_storage::Origin;
use rkv_types::config::{Config, JoinProof, TlsClients, is_loopback};
use serde::{Deserialize, Serialize};

use super::error::StartError;
use super::join::Credentials;

/// The file with the [`Recorded`] settings.
pub(crate) const FILE: &str = "settings.json";

/// How long a start waits for the members that `--join` names.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The protections that a data directory has. The default is an empty directory.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Protection {
    /// Whether the cluster has a module, and so is past its founding.
    has_data: bool,
    has_authorities: bool,
    has_authentication: bool,
}

/// The settings of the last start.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Recorded {
    module: Option<String>,
    /// The members to join, without the secret of an invitation.
    join: Vec<String>,
    root_password_hash: Option<String>,
    quota_bytes: Option<u64>,
}

fn refuse<T>(reason: String) -> Result<T, StartError> {
    Err(StartError::Setting(reason))
}

/// Fails if other hosts could use the node without authentication, or if a setting for security would have no effect.
pub(super) fn expect_protection(
    config: &Config,
    is_invited: bool,
    found: Protection,
) -> Result<(), StartError> {
    let gets_certificates = config.secure || is_invited || found.has_authorities;
    // `--tls-ca` also verifies the member that a node joins over TLS.
    let verifies_member = config.join.iter().any(|addr| addr.starts_with("https://"));
    let verifies_clients = config.tls.clients == TlsClients::Certified
        || config.tls.client_ca.is_some() && !verifies_member;
    if verifies_clients && !config.has_certificate() && !gets_certificates {
        return refuse(
            "verifying clients by --tls-ca or --tls-clients needs a certificate of the node: add --secure, or --tls-cert"
                .to_owned(),
        );
    }
    if config.insecure {
        return Ok(());
    }
    let checks_peers =
        gets_certificates || matches!(config.join_proof, Some(JoinProof::Certificate { .. }));
    // The server refuses other hosts until it knows that the joined cluster has authentication.
    let joins = config.joins()
        || config
            .initial_cluster
            .as_ref()
            .is_some_and(|listed| listed.exists);
    let gets_root = if found.has_data {
        config.root_password_file.is_some() && !found.has_authorities
    } else {
        config.secure || joins
    };
    let checks_clients = found.has_authentication || gets_root;
    if config.secure && !checks_clients {
        let step = if found.has_authorities {
            "Start the node with --insecure too, save https://NODE/ca.crt for `rkv --cacert`, run `rkv user add root --role root` and \
             `rkv auth on`, and then remove --insecure"
        } else {
            "Add --root-password-file with a new password for root, which turns authentication on. To give clients time, see \
             docs/operating/tls.md#enable-tls-on-a-running-cluster"
        };
        return refuse(format!(
            "--secure would leave this cluster open to everybody, because its authentication is off. {step}"
        ));
    }
    let exposed = config.exposed_server_addr().filter(|_| !checks_clients);
    let exposed =
        exposed.or(Some(&config.raft_addr).filter(|addr| !checks_peers && !is_loopback(addr)));
    let Some(addr) = exposed else {
        return Ok(());
    };
    let secure = if found.has_data {
        "secure the cluster (docs/operating/tls.md#enable-tls-on-a-running-cluster)"
    } else {
        "add --secure, or join by an invitation, for TLS and users"
    };
    refuse(format!(
        "whoever reaches {addr} could read and change everything. Either {secure}, or add --insecure if only trusted hosts reach \
         this node"
    ))
}

/// Fails unless each setting takes effect, or agrees with the cluster that the directory has.
pub(super) async fn expect_agreement(
    config: &Config,
    consensus: &Consensus,
    credentials: &Credentials,
    root_password: Option<&str>,
) -> Result<(), StartError> {
    let found = Protection {
        has_data: consensus.main.handle.active().is_some(),
        has_authorities: super::secure::newest_authorities(consensus)?.is_some(),
        has_authentication: consensus.auth().enabled,
    };
    expect_protection(config, credentials.is_invited(), found)?;
    let path = config.data_dir.join(FILE);
    // A directory of 0.4.0 or from a restore has no record, so its settings count as unchanged.
    let last: Option<Recorded> = fs::read(&path)
        .ok()
        .and_then(|json| serde_json::from_slice(&json).ok());
    let (last, is_compared) = (last.as_ref(), found.has_data && last.is_some());
    let wasm = config.fsm.as_ref().and_then(|file| fs::read(file).ok());
    let module = wasm.map(|bytes| rkv_storage::module_id(&bytes));
    let mut join = config.join.clone();
    join.extend(config.invitation.iter().map(|invited| invited.addr.clone()));
    join.extend(
        config
            .join_token_file
            .iter()
            .map(|file| file.display().to_string()),
    );
    let mut now = Recorded {
        module: module.map(|module| module.to_string()),
        join,
        root_password_hash: None,
        quota_bytes: config.store_flags.quota_bytes,
    };

    if is_compared && last.is_some_and(|last| last.quota_bytes != now.quota_bytes) {
        super::store_flags::expect_reachable_quota(consensus, now.quota_bytes)
            .map_err(StartError::Setting)?;
    }
    let active = consensus.main.handle.active().map(|active| active.module);
    if is_compared
        && module.is_some()
        && module != active
        && last.is_some_and(|last| last.module != now.module)
    {
        return refuse(
            "--fsm is only for a new cluster, and this one runs another module. Remove the flag, and run `rkv machine ship main FILE`"
                .to_owned(),
        );
    }
    if found.has_data && config.joins() {
        let has_changed = last.is_some_and(|last| last.join != now.join);
        expect_own_cluster(config, consensus, credentials, has_changed).await?;
    }
    if let Some(password) = root_password {
        let recorded = last.and_then(|last| last.root_password_hash.clone());
        let must_agree = is_compared && (found.has_authorities || found.has_authentication);
        now.root_password_hash = hash_to_record(consensus, password, recorded, must_agree).await?;
    }
    if last != Some(&now)
        && let Err(error) = fs::write(&path, serde_json::to_vec(&now).unwrap_or_default())
    {
        tracing::warn!(%error, "cannot record the settings in the data directory");
    }
    Ok(())
}

/// With `must_agree`, fails if the password is neither the `recorded` one nor that of root.
async fn hash_to_record(
    consensus: &Consensus,
    password: &str,
    recorded: Option<String>,
    must_agree: bool,
) -> Result<Option<String>, StartError> {
    let is_that_of =
        |hash: Option<&str>| rkv_server::is_password(password.to_owned(), hash.map(str::to_owned));
    if is_that_of(recorded.as_deref()).await {
        return Ok(recorded);
    }
    if must_agree && !is_that_of(consensus.auth().password_of(ROOT)).await {
        return refuse(
            "--root-password-file only sets the first password, and root has another one. Undo the change of that setting, \
             and run `rkv user passwd root` first"
                .to_owned(),
        );
    }
    Ok(rkv_server::hash_password(password.to_owned()).await.ok())
}

/// Fails if `--join` names another cluster. A member that answers with another id may merely have lost its disk, so a node with
/// peers and an unchanged setting does not ask.
async fn expect_own_cluster(
    config: &Config,
    consensus: &Consensus,
    credentials: &Credentials,
    has_changed: bool,
) -> Result<(), StartError> {
    let local = &consensus.node.local;
    let is_lone_founder = local.origin == Origin::Bootstrap && !consensus.node.has_peers();
    let Some(own) = local.cluster().filter(|_| has_changed || is_lone_founder) else {
        return Ok(());
    };
    // The API reports the first half of the id.
    let own = (u128::from_be_bytes(own.0) >> 64) as u64;
    let ask = async |addr: &String| {
        if addr.trim_start_matches("https://") == local.http_addr {
            return Some(own);
        }
        let client = credentials.client(local, std::slice::from_ref(addr)).ok()?;
        client.with_timeout(PROBE_TIMEOUT).cluster_id().await.ok()?
    };
    let answers = futures::future::join_all(config.join.iter().map(ask)).await;
    let other = match answers.iter().flatten().next() {
        _ if answers.contains(&Some(own)) => return Ok(()),
        Some(other) => format!("the cluster {other:016x}"),
        None if is_lone_founder && has_changed => "a cluster that does not answer".to_owned(),
        None => return Ok(()),
    };
    refuse(format!(
        "this node is to join {other}, but its data directory belongs to the cluster {own:016x}. To join, start it with an empty \
         --data-dir. To keep its own cluster, remove --join and --join-token-file"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::config_of;

    #[test]
    fn listening_beyond_loopback_requires_authentication_or_the_insecure_flag() {
        let empty = Protection::default();
        let open = Protection {
            has_data: true,
            ..empty
        };
        let with_users = Protection {
            has_authentication: true,
            ..open
        };
        let secure = Protection {
            has_authorities: true,
            ..with_users
        };
        let wildcard = "--server-addr 0.0.0.0:2 --server-advertise-addr 127.0.0.1:2";
        let both = "--raft-addr 10.0.0.1:1 --server-addr 10.0.0.1:2";
        for (flags, found, starts) in [
            ("", open, true),
            ("--server-addr 10.0.0.1:2", empty, false),
            (wildcard, empty, false),
            ("--extra-server-addr 10.0.0.1:2", open, false),
            ("--server-addr 10.0.0.1:2", with_users, true),
            ("--raft-addr 10.0.0.1:1", with_users, false),
            ("--raft-addr 10.0.0.1:1", secure, true),
            (&format!("{both} --secure"), empty, true),
            (&format!("{both} --insecure"), open, true),
            ("--secure", open, false),
            ("--secure --root-password-file p", open, true),
            ("--tls-clients certified --insecure", open, false),
        ] {
            let checked = expect_protection(&config_of(flags).unwrap(), false, found);
            assert_eq!(checked.is_ok(), starts, "{flags}");
        }
    }
}
