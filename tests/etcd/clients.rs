//! Published clients, and PostgreSQL's Patroni.

use std::process::Command;

use rkv_tests::{Cluster, assert_contains, require_program, run_program};

use crate::{INSTALL, file};

#[tokio::test]
#[ignore = "needs etcd's published clients"]
async fn published_clients_pass_their_tests() {
    require_program("protoc", INSTALL);
    let cluster = Cluster::start(1).await;
    let mut clients = Command::new(file("hack/clients.sh"));
    clients.arg(cluster.http_addr(1).to_string());
    run_program(clients).await;
}

/// Through a switchover, the death of rkv's leader, and that of PostgreSQL's leader. By TLS, and as a user who may only use
/// its own keys.
#[tokio::test]
#[ignore = "needs Patroni"]
async fn patroni_loses_no_postgresql_write_across_a_switchover_and_leader_failures() {
    require_program("patroni", "hack/setup.sh --patroni");
    let mut patroni = Command::new(file("hack/patroni.py"));
    patroni.arg("--secure").arg(rkv_tests::rkvd());
    let report = run_program(patroni).await;
    assert_contains!(report, " 0 lost");
}
