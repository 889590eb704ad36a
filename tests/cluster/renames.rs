//! Hosts that return under another name.

use rkv_tests::command_line::said;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Loopback, NamedNodes};

/// Starts the node at `position`, in an inventory that has these names for the three positions.
fn start_as(nodes: &mut NamedNodes, position: u64, names: [&str; 3]) {
    let addr = |at: u64| nodes.cluster.raft_addr(at);
    let entries = names.iter().zip(1..);
    let entries: Vec<_> = entries
        .map(|(name, at)| format!("{name}={}", addr(at)))
        .collect();
    let flags = &mut nodes.node(position).spec_mut().flags;
    let name = flags.iter().position(|flag| flag == "--name");
    flags.truncate(name.expect("a name") + 1);
    flags.push(names[position as usize - 1].to_owned());
    flags.push(format!("--initial-cluster={}", entries.join(",")));
    nodes.node(position).start();
}

/// Waits until the members are three voters that answer and have these names. Returns their ids, in the same order.
async fn voters(nodes: &NamedNodes, names: [&str; 3]) -> Vec<u64> {
    eventually("the names are those of the voters", async || {
        let members = nodes.client(1).servers().await;
        let mut ids = Vec::new();
        for name in names {
            let found = members
                .iter()
                .find(|member| member.name.as_deref() == Some(name));
            let voter = found.filter(|member| member.role == "voter" && member.reachable);
            ids.extend(voter.map(|member| member.id));
        }
        check(ids.len() == 3 && members.len() == 3, || {
            format!("{members:?}")
        })?;
        Ok(ids)
    })
    .await
}

/// The node used to join as a fourth voter.
#[tokio::test]
#[ignore = "needs much time"]
async fn a_wiped_node_with_a_new_name_does_not_increase_the_number_of_voters() {
    let mut nodes = NamedNodes::start(3).await;
    nodes.wipe(3);
    start_as(&mut nodes, 3, ["n1", "n2", "new"]);
    assert_eq!(voters(&nodes, ["n1", "n2", "new"]).await[2], 4);

    // With a new address as well, nothing shows that the old member is gone.
    nodes.wipe(3);
    let mut elsewhere = Loopback::random();
    let spec = nodes.node(3).spec_mut();
    spec.raft_addr = elsewhere.free().expect("a port");
    spec.http_addr = elsewhere.free().expect("a port");
    start_as(&mut nodes, 3, ["n1", "n2", "newer"]);
    nodes.logs(3, "rkv node rm 4").await;
    let first = [nodes.node(1).spec().http_addr];
    said(&first, "node rm 4 --yes", 0).await;
    voters(&nodes, ["n1", "n2", "newer"]).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn nodes_with_data_keep_their_ids_when_they_swap_names() {
    let mut nodes = NamedNodes::start(3).await;
    let before = voters(&nodes, ["n1", "n2", "n3"]).await;
    for position in 2..=3 {
        nodes.node(position).kill9();
        start_as(&mut nodes, position, ["n1", "n3", "n2"]);
    }
    eventually("the names are swapped", async || {
        let after = voters(&nodes, ["n1", "n3", "n2"]).await;
        check(after == before, || format!("{after:?}"))
    })
    .await;
}
