//! Rolling restarts under load.

use rkv_tests::{Clients, Cluster};

#[tokio::test]
#[ignore = "needs much time"]
async fn every_error_during_a_rolling_restart_is_retryable() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let clients = Clients::start(&cluster, 16);
    clients.replace_nodes(&mut cluster, |_| ()).await;
    let report = clients.stop().await;
    println!(
        "{} reads; the longest gap of a writer: {:?}",
        report.reads, report.longest_gap
    );
    report.history.verify_everywhere(&mut cluster).await;
}
