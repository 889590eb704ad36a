//! Schedules and `init` on real nodes, with the real clock.

use std::time::Duration;

use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, run, said};
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Answer, Client, Cluster};
use serde_json::{Value, json};

const MINUTE_MS: u64 = 60_000;

/// Writes a version of the service, and returns its path. Each run and each `init` adds a row.
fn version(cluster: &Cluster, name: &str, cron: Option<&str>) -> String {
    let crons = cron.map_or_else(String::new, |times| {
        format!("tick: cron('{times}', (tx) => {{ tx.insert(runs, {{ id: tx.nextId(), due: Number(tx.due) }}); }})")
    });
    let source = format!(
        "import {{ command, cron, query, service, t, table }} from 'rkv';
        const runs = table('runs', {{ row: {{ id: t.u64, due: t.int }}, key: ['id'] }});
        const inits = table('inits', {{ row: {{ id: t.u64 }}, key: ['id'] }});
        export default service({{
          name: 'ticks',
          tables: [runs, inits],
          crons: {{ {crons} }},
          init(tx) {{ tx.insert(inits, {{ id: tx.nextId(inits) }}); }},
          commands: {{ touch: command({{}}, () => {{}}) }},
          queries: {{
            dues: query({{}}, (db) => db.all(runs).toArray().map((it) => it.due)),
            inits: query({{}}, (db) => db.all(inits).count()),
            now: query({{}}, () => Date.now()),
            iso: query({{ minute: t.u32 }}, (_, {{ minute }}) => new Date(minute * 60000).toISOString()),
          }},
        }});"
    );
    cluster.write_file(&format!("{name}.ts"), source)
}

async fn ask(client: &Client, query: &str, arguments: Value) -> Answer {
    let path = format!("/machines/ticks/queries/{query}");
    client.post_ok(&path, arguments.to_string()).await
}

async fn dues(client: &Client) -> Vec<u64> {
    ask(client, "dues", json!({})).await.json()
}

async fn schedule(client: &Client) -> Value {
    let schema = client.get("/machines/ticks/schema").await.expect(200);
    schema.json::<Value>()["schedules"]["tick"].clone()
}

async fn replace_leader(cluster: &mut Cluster) {
    let old = cluster.leader().await;
    cluster.node_mut(old).kill9();
    cluster.leader().await;
    cluster.restart(old).await;
}

async fn switch_and_return(cluster: &Cluster, module: &str) {
    let nodes = addresses(cluster);
    let line = format!("machine activate ticks {module} --yes");
    said(&nodes, &line, 0).await;
    said(&nodes, "machine rollback ticks --yes", 0).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_schedule_runs_once_for_each_period_through_leader_kills_and_switches() {
    let mut cluster = Cluster::start(3).await;
    let (nodes, client) = (addresses(&cluster), cluster.client(1));
    let [first, second] =
        ["first", "second"].map(|name| version(&cluster, name, Some("* * * * *")));
    let line = format!("machine add ticks {first} --unchecked");
    said(&nodes, &line, 0).await;
    let second = said(&nodes, &["module", "upload", &second], 0).await;
    let second = second.trim();

    for round in 0..3 {
        // The faults begin just before a run, so that it is due during them.
        let now: u64 = ask(&client, "now", json!({})).await.json();
        let due = now.next_multiple_of(MINUTE_MS);
        tokio::time::sleep(Duration::from_millis((due - now).saturating_sub(1_500))).await;
        if round != 1 {
            replace_leader(&mut cluster).await;
        }
        until("the schedule has run", 2 * TIMEOUT, async || {
            if round != 0 {
                switch_and_return(&cluster, second).await;
            }
            let dues = dues(&client).await;
            check(dues.contains(&due), || format!("{due} is not in {dues:?}"))
        })
        .await;
        // A run that has taken place must not return.
        replace_leader(&mut cluster).await;
        switch_and_return(&cluster, second).await;
    }

    for id in cluster.ids() {
        let client = cluster.client(id);
        let dues = dues(&client).await;
        assert!(
            dues.len() >= 3 && dues.is_sorted_by(|a, b| a + MINUTE_MS == *b),
            "{dues:?}"
        );
        assert_eq!(ask(&client, "inits", json!({})).await.json::<u64>(), 1);
    }
    eventually("the schema shows the last and the next run", async || {
        let minute = dues(&client).await.last().unwrap() / MINUTE_MS;
        let due: String = ask(&client, "iso", json!({ "minute": minute }))
            .await
            .json();
        let next: String = ask(&client, "iso", json!({ "minute": minute + 1 }))
            .await
            .json();
        let shown = schedule(&client).await;
        let last = shown["last"].as_str().unwrap_or_default();
        let is_right = (due.as_str()..next.as_str()).contains(&last)
            && shown["next"] == next
            && shown["failing"] == false;
        check(is_right, || format!("{shown} after the run of {due}"))
    })
    .await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn deploying_a_service_adds_changes_or_removes_a_cron_schedule_without_confirmation() {
    let (cluster, client) = Cluster::single(&[]).await;
    for (name, cron, expected) in [
        ("none", None, "is active"),
        ("added", Some("* * * * *"), "new schedule tick"),
        ("changed", Some("0 9 * * *"), "the schedule tick changes"),
        ("removed", None, "the schedule tick is removed"),
    ] {
        let script = version(&cluster, name, cron);
        let shipped = run(&cluster, &["machine", "ship", "ticks", &script], b"").await;
        assert!(shipped.status.success(), "{name}: {shipped:?}");
        let told = String::from_utf8([shipped.stdout, shipped.stderr].concat()).unwrap();
        assert_contains!(told, expected);
        assert_eq!(schedule(&client).await["cron"], json!(cron));
        // The next dry run then has a command to repeat.
        client.post_ok("/machines/ticks/commands/touch", "{}").await;
    }
    assert_eq!(ask(&client, "inits", json!({})).await.json::<u64>(), 1);
}
