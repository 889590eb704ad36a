//! Rules on keys, the settings of machines, and the rights for both.

use reqwest::Method;
use rkv_tests::{Client, output_of};
use serde_json::json;

use super::*;

pub(crate) const WILD: &str = include_str!("../guests/wild.ts");

/// Runs a script in the folder of the cluster, and returns all its output. The script can call `fails COMMAND`.
pub(crate) async fn script(cluster: &Cluster, text: &str) -> String {
    let text = format!(
        "exec 2>&1; fails() {{ if \"$@\"; then echo \"has not failed: $*\"; exit 9; fi; }}\n{text}"
    );
    texts(
        output_of(shell(&addresses(cluster), &text, cluster.folder())).await,
        0,
    )
    .0
}

async fn refusal(node: &Client, key: &str) -> String {
    let answer = node.follow(Method::PUT, &format!("/keys/{key}"), "1").await;
    answer.expect(422).text().to_owned()
}

#[tokio::test]
async fn a_rule_is_enforced_for_every_kind_of_write() {
    let cluster = Cluster::start(1).await;
    let node = cluster.client(1);
    let lease = node.post("/leases?ttl=600&id=7", "").await.json::<Value>()["id"].take();
    let lease = lease.as_str().expect("an id");
    node.send(
        Method::PUT,
        &format!("/keys/once/leased?lease={lease}"),
        "1",
    )
    .await
    .expect(200);
    node.send(
        Method::PUT,
        "/rules/once?module=write-once&prefix=once/",
        "",
    )
    .await
    .expect(201);
    node.put("once/a", "1").await;
    let put = json!({ "put": { "key": "once/a", "value": "2" } });
    for (method, path, body) in [
        (Method::PUT, "/keys/once/a", "2".to_owned()),
        (Method::PUT, "/keys/once/new?ttl=5", "2".to_owned()),
        (Method::PATCH, "/keys/once/a?add=1", String::new()),
        (Method::DELETE, "/keys/once/a", String::new()),
        (Method::DELETE, &format!("/leases/{lease}"), String::new()),
        (
            Method::POST,
            "/keys",
            json!({ "free": "1", "once/a": "2" }).to_string(),
        ),
        (Method::POST, "/txn", json!({ "then": [put] }).to_string()),
    ] {
        assert_contains!(
            node.send(method, path, body).await.expect(422).text(),
            "rule once: once/"
        );
    }
    let batch = json!({ "commands": [put, { "put": { "key": "once/b", "value": "1" } }] });
    let results: Value = node
        .post("/machines/main/batch", batch.to_string())
        .await
        .json();
    assert_eq!(
        [0, 1].map(|at| results["results"][at]["error"].is_object()),
        [true, false],
        "{results}"
    );
    let told = script(
        &cluster,
        r#"fails rkv del --prefix once/ --yes
           echo '{"key":"once/a","value":"2"}' | fails rkv import
           rkv rule violations once || echo "exit $?"; rkv rule ls"#,
    )
    .await;
    assert_contains!(
        told,
        "once/leased\trule once:",
        "exit 4",
        "once\tonce/\twrite-once\t\tactive\t10 refusals"
    );
    assert_eq!(node.keys().await, ["once/a", "once/b", "once/leased"]);
    node.assert_value("once/a", "1").await;
}

#[tokio::test]
async fn an_invalid_rule_is_refused_with_its_cause_and_changes_nothing() {
    let cluster = Cluster::start(1).await;
    cluster.write_file("wild.ts", WILD);
    let ledger = component(&cluster, "rkv-example-ledger");
    script(
        &cluster,
        "rkv put a/1 loop; rkv rule add a quota --prefix a/ --set keys=5
         for number in {10..21}; do rkv put c/$number count; done; rkv put c/99 throw",
    )
    .await;
    let before = said(&cluster, "rule ls", 0).await;
    for (arguments, cause) in [
        ("set a keys=many", "keys=many"),
        ("set a kyes=5", "no setting `kyes`"),
        ("set a --unset keys", "needs the setting"),
        ("set a --module wild.ts", "at the key a/1"),
        // More refusals than the trial lists come before the exception.
        ("add c wild.ts --prefix c/", "at the key c/99"),
        (
            "add a quota --prefix b/ --set keys=1",
            "exists for the prefix `a/`",
        ),
        ("add b qouta --prefix b/", "json-schema, quota, write-once"),
        ("add b json-schema --prefix b/ --set schema={", "not JSON"),
        (
            r#"add b json-schema --prefix b/ --set 'schema={"type":7}'"#,
            "the schema is invalid",
        ),
        (&format!("add b {ledger} --prefix b/"), "not a rule"),
        ("add b write-once --prefix 'b/*'", "leave out the `*`"),
        ("add b write-once --prefix 'b/*/c'", "no wildcards"),
        ("rollback a", "no previous version"),
    ] {
        assert_contains!(
            script(&cluster, &format!("fails rkv rule {arguments}")).await,
            cause
        );
        assert_eq!(said(&cluster, "rule ls", 0).await, before, "{arguments}");
    }
    assert_contains!(
        script(&cluster, "fails rkv machine add b wild.ts").await,
        "rule"
    );
}

#[tokio::test]
async fn a_json_schema_rule_in_warn_mode_accepts_writes_and_lists_violations() {
    let cluster = Cluster::start(1).await;
    cluster.write_file(
        "schema.json",
        "\u{feff}{\"properties\": {\"port\": {\"maximum\": 65535}}}\r\n",
    );
    let told = script(
        &cluster,
        r#"rkv put c/old '{"port":70000}'
           rkv rule add c json-schema --prefix c/ --set schema=@schema.json --warn --message 'first try'
           rkv put c/text hello; rkv put c/good '{"port":80}'
           fails rkv rule violations c; rkv rule show c
           rkv rule set c --enforce; fails rkv put c/more hello
           rkv rule rollback c; rkv put c/more hello"#,
    )
    .await;
    assert_contains!(
        told,
        "would refuse 1 of 1",
        "c/old does not match the schema: /port is greater",
        "3 keys checked, 2 violations",
        "refusals\t1",
        "message\tfirst try",
        "rule c: c/more is not JSON"
    );
}

#[tokio::test]
async fn a_write_rule_is_not_replaced_by_a_module_that_throws_on_an_already_stored_key() {
    let cluster = Cluster::start(1).await;
    cluster.write_file("wild.ts", WILD);
    let told = script(
        &cluster,
        "rkv put a/old throw; rkv rule add a write-once --prefix a/
         fails rkv rule set a --module wild.ts; rkv rule ls",
    )
    .await;
    assert_contains!(told, "nothing was changed", "wild.ts:11", "a/\twrite-once");
}

#[tokio::test]
async fn each_team_changes_only_its_own_rules_and_reads_only_its_own_keys() {
    let cluster = Cluster::start(3).await;
    cluster.write_file("wild.ts", WILD);
    let told = script(
        &cluster,
        r#"rkv put b/secret 42; rkv user add root:pw --role root
           rkv rule add platform quota --prefix a/ --set keys=100
           for team in a b; do
               rkv role add $team; rkv role grant $team rules --prefix $team/; rkv user add $team:pw --role $team
           done
           rkv auth on --user root:pw
           rkv --user a:pw rule add of-a wild.ts --prefix a/
           rkv --user b:pw rule add of-b quota --prefix b/ --set keys=1
           rkv --user b:pw rule set of-b keys=2
           for denied in 'rule rm of-b' 'rule rm platform' 'rule show of-b' 'rule violations of-b' 'get a/1' 'put a/1 1' \
                   'rule add more write-once --prefix a' 'module ls' 'machine rollback main' 'machine add x wild.ts'; do
               fails rkv --user a:pw $denied
           done
           fails rkv --user root:pw put a/1 'read b/secret'
           fails rkv --user root:pw put a/1 'read a/1'
           rkv --user root:pw put b/2 1; rkv --user b:pw rule rollback of-b; fails rkv --user root:pw put b/3 1
           rkv --user a:pw rule ls | cut -f1 | xargs echo rules:"#,
    )
    .await;
    assert_contains!(
        told,
        "the rule of-a failed",
        "read a/1 for root",
        "quota of 1 keys",
        "rules: of-a platform\n"
    );
    assert!(!told.contains("42 for"), "{told}");
}

#[tokio::test]
async fn a_quota_rule_keeps_an_exact_key_count_across_crashes_joins_upgrades_and_restores() {
    let mut cluster =
        Cluster::start_with(3, &["--snapshot-entries", "20", "--keep-entries", "0"]).await;
    let next = component(&cluster, "next-store");
    script(
        &cluster,
        "(for key in $(seq 30); do rkv put a/$key 1; done) &
         rkv rule add a quota --prefix a/ --set keys=30; wait $!",
    )
    .await;
    cluster.kill_and_start_all();
    cluster.ready().await;
    cluster.grow_to(4).await;
    cluster.client(1).post_ok("/leader?id=4", "").await;
    script(
        &cluster,
        &format!("rkv machine ship main {next}; rkv upgrade store --force"),
    )
    .await;
    assert_contains!(refusal(&cluster.client(4), "a/new").await, "30 are in use");
    cluster.assert_equal_digests().await;

    let backup = cluster.save_backup(4, "backup").await;
    let mut restored = Cluster::empty(&[]);
    let id = restored.prepare();
    restored.restore(id, backup).await;
    restored.restart(id).await;
    assert_contains!(
        refusal(&restored.client(id), "a/new").await,
        "30 are in use"
    );
    restored.client(id).remove("a/1").await;
    restored.client(id).put("a/new", "1").await;
}

#[tokio::test]
async fn the_right_to_deploy_one_machine_covers_its_settings_and_nothing_else() {
    let mut cluster = Cluster::start(1).await;
    let source = r#"import { query, service, setting, t } from "rkv";
        const greet = query({}, t.string, () => setting("greeting") ?? "none");
        export default service({ name: "greeter", version: "1", tables: [], commands: {}, queries: { greet } });"#;
    cluster.write_file("greeter.ts", source);
    let told = script(
        &cluster,
        r#"rkv machine add mine greeter.ts --set greeting=hello; rkv machine add other greeter.ts
           rkv user add root:pw --role root; rkv role add ci; rkv role grant ci modules --machine mine; rkv user add ci:pw --role ci
           rkv auth on --user root:pw
           greet() { rkv --user root:pw machine query $1 greet; }
           rkv --user ci:pw machine set mine greeting=hi --message 'commit 1a2b'
           echo "set: $(greet mine) $(greet other)"
           rkv --user root:pw machine status mine; rkv --user root:pw machine history mine
           echo '// changed' >> greeter.ts; rkv --user ci:pw machine ship mine greeter.ts --set greeting=hey
           echo "shipped: $(greet mine)"
           rkv --user ci:pw machine rollback mine
           for denied in 'machine set other greeting=x' 'machine ship other greeter.ts' 'machine ship main greeter.ts' 'get a' \
                   'rule ls' 'machine rm other --yes' 'machine ship mine greeter.ts --memory-mb 900' \
                   'machine ship mine greeter.ts --reset --yes'; do
               fails rkv --user ci:pw $denied
           done
           rkv auth off --user root:pw"#,
    )
    .await;
    assert_contains!(
        told,
        r#"set: "hi" "none""#,
        "greeting=hi",
        "commit 1a2b",
        r#"shipped: "hey""#
    );
    cluster.kill_and_restart(1).await;
    assert_eq!(
        said(&cluster, "machine query mine greet", 0).await,
        "\"hi\"\n"
    );
}
