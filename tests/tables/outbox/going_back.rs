//! A receiver that removes duplicates by their key charges each order once, however the service goes back.

use rkv_tests::command_line::run;

use super::*;

const ORDERS: usize = 5;

/// Writes a version of the service, and returns its path.
fn source(cluster: &Cluster, version: u32) -> String {
    let text = include_str!("orders.ts").replace("number = 1;", &format!("number = {version};"));
    cluster.write_file(&format!("shop-{version}.ts"), text)
}

async fn call(cluster: &Cluster, name: &str, arguments: Value) -> Answer {
    let (client, path) = (cluster.client(1), format!("/machines/shop/commands/{name}"));
    client.post_until_final(&path, arguments.to_string()).await
}

/// Adds the service with orders whose timers wait for the till.
async fn add_shop(cluster: &Cluster) {
    let add = ["machine", "add", "shop", &source(cluster, 1)];
    said(cluster, &add, 0).await;
    for id in 0..ORDERS {
        call(cluster, "order", json!({ "id": id }))
            .await
            .expect(200);
    }
    call(cluster, "ping", json!({})).await.expect(200);
}

fn start_relay(cluster: &Cluster, receiver: &Receiver) -> Process {
    let arguments = format!("machine relay shop charges --url {}", receiver.url);
    cluster.spawn(rkv(cluster, &arguments), "relay")
}

async fn kill_leader(cluster: &mut Cluster) {
    let leader = cluster.leader().await;
    cluster.kill_and_restart(leader).await;
    cluster.leader().await;
}

/// Lets the timers run, and waits until the receiver has the messages of `runs` runs for each order, all under one key.
async fn charge(cluster: &Cluster, receiver: &Receiver, runs: usize) {
    call(cluster, "open", json!({})).await.expect(200);
    said(cluster, "machine retry shop", 0).await;
    until("all messages have arrived", 3 * TIMEOUT, async || {
        // Each run has its own note.
        let bodies =
            BTreeSet::from_iter(receiver.requests().iter().map(|sent| sent.body.to_string()));
        check(bodies.len() == runs * ORDERS, || format!("{bodies:?}"))
    })
    .await;
    let mut charged = BTreeMap::new();
    for request in receiver.requests() {
        let order = request.body["order"].as_u64().expect("a number");
        let key = request.headers["idempotency-key"].clone();
        assert_eq!(*charged.entry(key).or_insert(order), order);
    }
    assert_eq!(charged.len(), ORDERS, "{charged:?}");
}

#[tokio::test]
#[ignore = "needs much time"]
async fn each_order_is_charged_once_across_deployments_and_automatic_and_manual_rollbacks() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let receiver = Receiver::start(|_| Some((OK, String::new()))).await;
    add_shop(&cluster).await;
    let _relay = start_relay(&cluster, &receiver);
    let nodes = addresses(&cluster);
    let second = source(&cluster, 2);
    let broken = source(&cluster, 3);
    let ship = ["machine", "ship", "shop", &second];
    said(&nodes, &ship, 0).await;
    kill_leader(&mut cluster).await;
    said(&nodes, "machine rollback shop", 0).await;

    let guarded = ["machine", "ship", "shop", &broken, "--guard", "5s", "--yes"];
    let load = async {
        loop {
            call(&cluster, "ping", json!({})).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let output = tokio::select! {
        output = run(&nodes, &guarded, b"") => output,
        output = load => output,
    };
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && told.contains("a broken version"),
        "{told}"
    );
    call(&cluster, "ping", json!({})).await.expect(200);

    said(&nodes, &ship, 0).await;
    kill_leader(&mut cluster).await;
    charge(&cluster, &receiver, 1).await;
    said(&nodes, "machine rollback shop --previous", 0).await;
    kill_leader(&mut cluster).await;
    charge(&cluster, &receiver, 2).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn each_order_is_charged_once_after_a_backup_is_restored() {
    let cluster = Cluster::start(1).await;
    let receiver = Receiver::start(|_| Some((OK, String::new()))).await;
    add_shop(&cluster).await;
    let backup = cluster.save_backup(1, "backup.rkv").await;
    let _relay = start_relay(&cluster, &receiver);
    charge(&cluster, &receiver, 1).await;

    let mut restored = Cluster::empty(&[]);
    let id = restored.prepare();
    restored.restore(id, &backup).await;
    restored.restart(id).await;
    let _second_relay = start_relay(&restored, &receiver);
    charge(&restored, &receiver, 2).await;
}
