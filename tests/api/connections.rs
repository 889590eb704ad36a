//! Broken clients do not affect others. `hostile/` tests slow and malicious ones.

use rkv_tests::{Connection, SteadyCluster};

rkv_tests::on_one_cluster!(
    a_too_large_content_length_is_refused_before_the_body_is_sent,
    data_that_is_not_http_does_not_affect_other_clients,
    a_connection_serves_several_requests,
);

async fn a_too_large_content_length_is_refused_before_the_body_is_sent(steady: &SteadyCluster) {
    for id in steady.role_ids() {
        let address = steady.cluster().http_addr(id);
        let mut connection = Connection::open(address).await;
        let head = format!(
            "POST /keys/announced HTTP/1.1\r\nhost: {address}\r\ncontent-length: 1000000000\r\n\r\n"
        );
        let answer = connection.exchange(&head).await;
        // A follower may redirect without looking at the length.
        if answer.status != 307 {
            answer.problem(413);
        }
    }
    assert_eq!(steady.leader().value("announced").await, None);
}

async fn data_that_is_not_http_does_not_affect_other_clients(steady: &SteadyCluster) {
    let [leader, _] = steady.role_ids();
    let spec = steady.cluster().node(leader).spec();
    for address in [spec.http_addr, spec.raft_addr] {
        for noise in [
            &b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..],
            b"\r\n\r\n\0\0",
            &[0xff; 4096],
        ] {
            let mut connection = Connection::open(address).await;
            // Fails if the node has already closed the connection.
            let _ = connection.send(noise).await;
        }
    }
    steady.leader().put("after-noise", "x").await;
    steady.follower().assert_value("after-noise", "x").await;
}

async fn a_connection_serves_several_requests(steady: &SteadyCluster) {
    let [leader, _] = steady.role_ids();
    let address = steady.cluster().http_addr(leader);
    let mut connection = Connection::open(address).await;
    let request = format!("GET /health HTTP/1.1\r\nhost: {address}\r\n\r\n");
    for _ in 0..3 {
        connection.exchange(&request).await.expect(200);
    }
}
