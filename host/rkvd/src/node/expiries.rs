//! Watches when the certificates and CAs of a node expire.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rkv_net::authority::now;
use rkv_net::tls::{Certificate, Expiry, JoinTls, Usage};
use rkv_raft::{Consensus, Local};
use rkv_types::config::Config;

/// How often the expiries are collected.
const INTERVAL: Duration = Duration::from_secs(2);

/// Starts the tasks that reload the files for joins, and that keep [`Local::expiries`] up to date.
pub(super) fn spawn(config: &Config, consensus: &Consensus, certificate: Option<Arc<Certificate>>) {
    let node = &consensus.node;
    let local = Arc::clone(&node.local);
    node.tasks.spawn("join-files", async move {
        local.tls.follow_join_files().await;
    });
    let (local, ca) = (Arc::clone(&node.local), config.tls.client_ca.clone());
    node.tasks.spawn("expiries", watch(local, certificate, ca));
}

/// Publishes the expiries, and logs each new warning. A warning counts days, so it is logged once a day.
async fn watch(local: Arc<Local>, certificate: Option<Arc<Certificate>>, ca: Option<PathBuf>) {
    let mut logged = Vec::new();
    loop {
        let mut expiries = Vec::new();
        match (&certificate, ca.clone()) {
            (Some(certificate), _) => expiries.extend(certificate.expiries()),
            // A node without a certificate keeps no CAs in memory. It reads the file when it asks to join.
            (None, Some(path)) => {
                let read = move || Expiry::of_file(Usage::ClientCa, &path);
                expiries.extend(tokio::task::spawn_blocking(read).await.ok().flatten());
            }
            (None, None) => {}
        }
        expiries.extend(local.tls.join().map(JoinTls::expiries).unwrap_or_default());
        let warnings: Vec<String> = expiries
            .iter()
            .filter_map(|expiry| expiry.warning(now()))
            .collect();
        *local.expiries.lock() = expiries;
        for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
            tracing::warn!("{warning}");
        }
        logged = warnings;
        tokio::time::sleep(INTERVAL).await;
    }
}
