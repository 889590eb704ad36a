//! Privileges of containers, and changes of the membership.

use reqwest::Method;

use crate::containers::Containers;
use crate::engine::assert_confined;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn a_node_runs_as_non_root_with_no_capabilities_and_a_read_only_root_file_system() {
    let cluster = Containers::start(1).await;
    assert_confined(&cluster.host(1));
    cluster.client(1).put("kept", "x").await;
    assert_eq!(cluster.stop(1), 0);
    cluster.start_again(1);
    cluster.ready().await;
    cluster.client(1).assert_value("kept", "x").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn a_container_can_join_by_host_name_and_another_one_leave() {
    let mut cluster = Containers::start(3).await;
    let leader = cluster.leader(&cluster.ids()).await;
    let follower = cluster.others(leader)[0];
    let redirect = cluster
        .client(follower)
        .post("/keys/before?val=x", "")
        .await;
    let expected = format!("http://{}/keys/before?val=x", cluster.http_addr(leader));
    assert_eq!(redirect.expect(307).location(), expected);
    cluster.client(follower).put("before", "x").await;

    cluster.add(4, &[follower]);
    cluster.ready().await;
    cluster.client(4).assert_value("before", "x").await;

    let path = format!("/nodes/1?addr={}", cluster.raft_addr(1));
    let removed = cluster.client(4).follow(Method::DELETE, &path, "").await;
    removed.expect(200);
    cluster.forget(1);
    cluster.ready().await;
    for id in cluster.ids() {
        cluster.client(id).put(&format!("after-{id}"), "x").await;
    }
}
