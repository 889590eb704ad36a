//! `docs/operating/undo.md`, as it is written there.

use super::*;
use crate::documents::{assert_shown, script_of, section, transcript};

const GUIDE: &str = include_str!("../../../docs/operating/undo.md");

/// Runs the commands of a section. `numbers` replaces those of the page with those of this cluster.
async fn follow(archive: &Archive, cluster: &Cluster, text: &str, numbers: &[(&str, String)]) {
    let text = numbers.iter().fold(text.to_owned(), |text, (shown, real)| {
        text.replace(shown, real)
    });
    let commands = transcript(&text);
    assert!(commands.len() >= 3, "{text}");
    let script = format!("exec 2>&1\n{}", script_of(&commands));
    let printed = texts(archive.output(&addresses(cluster), &script).await, 0).0;
    assert_shown(&commands, &printed);
}

#[tokio::test]
async fn the_guide_undoes_an_accidental_delete_and_restores_a_lost_cluster() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    let mut archiver = archive.begin(&cluster).await;
    for number in 0..150 {
        client.put(&format!("app/{number:03}"), "old").await;
    }
    let script = "rkv put app/149 old; rkv backup night.rkv >&2";
    let revisions = texts(archive.output(&nodes, script).await, 0).0;
    let all = pairs(&said(&nodes, "export", 0).await);
    said(&nodes, "del --prefix app/ --yes", 0).await;
    client.put("app/007", "newer").await;
    archive.catch_up(&mut cluster).await;
    let log = archive
        .said("rkv archive log $PLACE -o json | grep 'delete app/000'")
        .await;
    let index = serde_json::from_str::<Value>(&log).expect("JSON")["index"]
        .as_u64()
        .expect("an index");
    let revision = revisions.lines().last().expect("a revision");
    let first_delete = revision.parse::<u64>().expect("a number") + 1;
    let numbers = [
        ("127.0.0.1:10002", nodes[0].to_string()),
        (":306,", format!(":{first_delete},")),
        ("index:4711", format!("index:{index}")),
        ("index:4710", format!("index:{}", index - 1)),
        ("revision 305", format!("revision {revision}")),
    ];
    let text = section(GUIDE, "A wrong delete");
    follow(&archive, &cluster, text, &numbers).await;
    let now = said(&nodes, "export", 0).await;
    assert_eq!(pairs(&now), all.replace("007=old", "007=newer"));
    for source in [&format!("--revision {revision}"), "--from night.rkv"] {
        let then = archive
            .output(&nodes, &format!("rkv export app/ {source}"))
            .await;
        assert_eq!(pairs(&texts(then, 0).0), all);
    }

    let last = archive.catch_up(&mut cluster).await;
    cluster.node_mut(1).kill9();
    follow(&archive, &cluster, section(GUIDE, "A lost cluster"), &[]).await;
    cluster.node_mut(1).spec_mut().data_dir = archive.path("new");
    cluster.restart(1).await;
    assert_eq!(said(&nodes, "export", 0).await, now);
    client.put("app/d", "4").await;
    // The archiver has never stopped.
    archive.catch_up(&mut cluster).await;
    assert!(archiver.stop().await.status.success());
    let latest = archive.said("rkv export --from $PLACE --at latest").await;
    assert!(pairs(&latest).ends_with("app/149=old app/d=4"), "{latest}");
    let before = format!("rkv export --from $PLACE --at index:{last}");
    assert_eq!(archive.said(&before).await, now);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn the_guide_repairs_rows_written_by_a_faulty_module_version() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    let _archiver = archive.begin(&cluster).await;
    client.add_guest("ledger", "ledger-ts").await;
    open_accounts(&client, &["ann", "bob", "cy"], 100).await;
    let bad = ship_the_fee(&archive, &nodes).await;
    for (from, amount) in [("ann", 10), ("bob", 5)] {
        let transfer = json!({ "from": from, "to": "cy", "amount": amount });
        call(&client, "ledger transfer", transfer).await.expect(200);
    }
    call(&client, "ledger open", json!({ "account": "di" }))
        .await
        .expect(200);

    let text = section(GUIDE, "A bad version");
    let (shipping, repairing) = text.split_at(text.find("Export the rows").expect("a step"));
    let shipping = shipping.replace("index:8200", "index:...");
    let mut numbers = vec![("9f2c41d07b3a", bad)];
    follow(&archive, &cluster, &shipping, &numbers).await;
    let index = format!("index:{}", archive.catch_up(&mut cluster).await);
    numbers.push(("index:8200", index));
    follow(&archive, &cluster, repairing, &numbers).await;
    let balances = said(&nodes, "machine query ledger accounts", 0).await;
    let balances: Value = serde_json::from_str(&balances).expect("JSON");
    assert_eq!(
        balances,
        json!({ "ann": 90, "bob": 114, "cy": 115, "di": 0 })
    );
}
