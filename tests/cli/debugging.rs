//! Failures, replays, raw pairs, files of calls, and who keeps a cluster busy.

use rkv_tests::output_of;

use super::*;
use crate::documents::{assert_shown, script_of, section, transcript};
use crate::rules::script;

const GUIDE: &str = include_str!("../../docs/services/debugging.md");

#[tokio::test]
async fn the_commands_of_the_debugging_guide_print_the_documented_output() {
    let cluster = Cluster::start(1).await;
    cluster.write_file("tabs.ts", documents::code(GUIDE, "ts\n"));
    let first = section(GUIDE, "The error").replace("index 85", "index ...");
    let first = transcript(&first);
    assert_shown(&first, &script(&cluster, &script_of(&first)).await);

    let failures = said(&cluster, "machine failures tabs -o json", 0).await;
    let failures: Value = serde_json::from_str(&failures).expect("one group");
    let guide = GUIDE.replace(
        "index 85",
        &format!("index {}", failures["calls"][0]["index"]),
    );
    let rest = &transcript(&guide)[first.len()..];
    assert!(rest.len() >= 10, "{rest:?}");
    assert_shown(rest, &script(&cluster, &script_of(rest)).await);
}

#[tokio::test]
async fn replaying_a_failure_gives_the_same_output_on_every_node_and_after_writes_or_a_restart() {
    let mut cluster = Cluster::start(3).await;
    cluster.client(1).add_guest("rows", "rkv-rows-stored").await;
    let index = script(
        &cluster,
        r#"rkv machine call rows --raw '{"add":{"rows":2}}' >/dev/null
           fails rkv machine call rows --raw '"panic"' 2>error
           grep -oP 'rkv machine replay rows --index \K\d+' error | tee index
           fails rkv machine replay rows --index $(<index) --node 1 -o json >first
           for round in 1 2 3; do rkv machine call rows --raw '{"add":{"rows":20000}}' >/dev/null; done
           for node in 1 2 3; do
               fails rkv machine replay rows --index $(<index) --node $node -o json >again
               cmp first again
           done"#,
    )
    .await;
    let replay = format!("machine replay rows --index {}", index.trim());
    let shown = said(&cluster, &replay, 4).await;
    assert_contains!(shown, r#""rows":2,"#, "(undone)", "as asked", "machine.rs:");

    cluster.kill_and_restart(1).await;
    assert_eq!(said(&cluster, &replay, 4).await, shown);
    let listed = said(&cluster, "machine failures rows", 0).await;
    assert_eq!(
        listed.matches("1 failure: command of rows").count(),
        1,
        "{listed}"
    );
    let old = script(&cluster, "fails rkv machine replay rows --index 1").await;
    assert_contains!(old, "--from PLACE");
}

#[tokio::test]
async fn replaying_a_failed_write_rule_or_timer_shows_the_data_that_it_read() {
    let cluster = Cluster::start(1).await;
    let reads =
        r#"{ data.get("w/old"); data.get("w/b"); data.keys("x/"); throw new Error("thrown"); }"#;
    let reading = rules::WILD.replace(r#"throw new Error("thrown");"#, reads);
    cluster.write_file("wild.ts", &reading);
    cluster.write_file("alarm.ts", include_str!("../guests/alarm.ts"));
    let told = script(
        &cluster,
        r#"replay() {
               for attempt in {1..300}; do
                   index=$(rkv machine failures $1 2>&1 | grep -oP -- '--index \K\d+') && break
                   sleep 0.1
               done
               fails rkv machine replay $1 --index $index
           }
           rkv rule add wild wild.ts --prefix w/; rkv put w/old 7; fails rkv put w/a throw; rkv put w/b 1; rkv put w/old 8
           replay main; fails rkv machine export main
           for command in status logs failures 'replay --index 1'; do fails rkv machine $command wild; done
           rkv machine add alarm alarm.ts --unchecked; rkv machine call alarm set '{"name":"early"}'
           replay alarm"#,
    )
    .await;
    assert_contains!(
        told,
        "read    (private) count = 1",
        "read    w/old = 7",
        "read    x/ ..",
        "write   (private) count (undone)",
        "`rkv export`",
        r#"read    alarms ["early"] = {"name":"early""#,
        "Error: cannot ring early"
    );
    assert!(!told.contains("w/b = "), "{told}");
    assert_eq!(told.matches("`wild` is a rule").count(), 4, "{told}");
}

#[tokio::test]
async fn only_root_can_see_the_inputs_and_keys_of_failed_calls() {
    let cluster = Cluster::start(1).await;
    cluster.write_file("wild.ts", rules::WILD);
    let told = script(
        &cluster,
        r#"rkv rule add wild wild.ts --prefix a/ >/dev/null 2>&1
           rkv user add root:pw --role root; rkv role add some; rkv user add ann:pw --role some; rkv user add bob:pw --role root
           rkv role grant some readwrite 'b/*'; rkv role grant some modules
           rkv auth on --user root:pw
           fails rkv --user bob:pw put a/secret throw 2>/dev/null
           rkv --user root:pw machine failures main >failures
           index=$(grep -oP -- '--index \K\d+' failures)
           rkv --user ann:pw put b/mine 1
           for denied in 'machine failures main' "machine replay main --index $index" 'api GET /activity' 'du a/'; do
               fails rkv --user ann:pw $denied
           done
           rkv --user ann:pw du b/
           echo as root; cat failures
           sed 's/throw new Error("thrown")/return/' wild.ts >tame.ts
           rkv --user root:pw machine replay main --index $index tame.ts
           fails rkv --user root:pw get a/secret"#,
    )
    .await;
    let (of_ann, of_root) = told.split_once("as root").expect("two parts");
    assert!(!of_ann.contains("secret"), "{of_ann}");
    assert_contains!(
        of_root,
        "by bob: put a/secret throw",
        "wild.ts:11",
        "answer"
    );
}

#[tokio::test]
async fn the_raw_key_value_pairs_of_a_state_machine_can_be_exported_imported_and_repaired() {
    let mut cluster = Cluster::start(3).await;
    for name in ["rows", "copy"] {
        cluster.client(1).add_guest(name, "rkv-rows-stored").await;
    }
    let next = component(&cluster, "next-rkv-rows-stored");
    let told = script(
        &cluster,
        &format!(
            r#"add() {{ rkv machine call $1 --raw '{{"add":{{"rows":'$2'}}}}' >/dev/null; }}
               same() {{ cmp <(rkv machine export "${{@:2}}" 2>/dev/null | tail -n +2) <(tail -n +2 $1); }}
               add rows 250; rkv machine export rows >right
               add copy 300; rkv machine import copy right --replace --yes --batch 100; same right copy
               fails rkv machine import copy <(head -n 50 right) --replace --yes; same right copy

               rkv machine ship rows {next} --unchecked --yes >/dev/null 2>&1
               add rows 5; same right rows --previous
               rkv machine export rows >wrong
               rkv machine repair rows wrong right; same right rows
               rkv machine repair rows wrong right >/dev/null

               add rows 6; rkv machine export rows >later
               fails rkv machine repair rows wrong right >/dev/null; same later rows
               rkv backup all.rkv; same later rows --from all.rkv"#
        ),
    )
    .await;
    assert_contains!(
        told,
        "251 pairs imported",
        "its end is missing",
        "repaired: 6",
        "right already: 6",
        "nothing was written"
    );

    cluster.kill_and_start_all();
    cluster.ready().await;
    script(
        &cluster,
        "cmp <(rkv machine export copy | tail -n +2) <(tail -n +2 right)",
    )
    .await;
}

#[tokio::test]
async fn an_interrupted_import_blocks_a_state_machine_until_the_retry_command_is_run() {
    let mut cluster = Cluster::start(1).await;
    cluster.client(1).add_guest("rows", "rkv-rows-stored").await;
    let part = r#"{"pairs":[{"key":"half","value":"1"}],"hold":true}"#;
    cluster
        .client(1)
        .post_ok("/machines/rows/state", part)
        .await;
    cluster.kill_and_restart(1).await;
    let told = script(
        &cluster,
        r#"rkv machine export rows >same; rkv machine repair rows same same
           fails rkv machine call rows --raw '"note"'; fails rkv machine query rows --raw '"summary"'
           rkv machine retry rows; rkv machine call rows --raw '"note"'; rkv machine state rows half"#,
    )
    .await;
    assert_eq!(
        told.matches("an import or a repair is changing the pairs")
            .count(),
        2,
        "{told}"
    );
    assert_contains!(told, "half", "the machine still refuses all calls");
    cluster
        .client(1)
        .post("/machines/main/state", part)
        .await
        .expect(409);
}

#[tokio::test]
async fn top_names_the_client_that_floods_a_prefix_and_du_counts_its_keys() {
    let cluster = Cluster::start(1).await;
    for number in 0..19 {
        let client = rkv_tests::Client::new(addresses(&cluster)[0]);
        client.put(&format!("app/{number}"), "calm").await;
    }
    // One run of curl keeps its connection, as the library of a client would.
    let flood = r#"curl -sf -X POST "$RKV_ENDPOINTS/keys/app/cache/[000-199]?val=[0-1]" >/dev/null
                   rkv top --times 1"#;
    let top = script(&cluster, flood).await;
    let mut prefixes = top.lines().skip_while(|line| !line.ends_with("key prefix"));
    assert_contains!(
        prefixes.nth(1).expect("a row"),
        "app/cache/ ",
        "mostly by 127.0.0.1:"
    );

    let sizes = said(&cluster, "du app/", 0).await;
    let sizes: Vec<_> = sizes.split_whitespace().collect();
    assert_eq!(
        sizes[sizes.len() - 6..].join(" "),
        "2800 200 app/cache/ 2980 219 (total)"
    );
}

#[tokio::test]
async fn rkv_module_test_runs_scripted_calls_against_a_module_and_reports_the_failing_lines() {
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join("faulty.wasm"), guest("rkv-faulty")).expect("writes");
    fs::write(folder.path().join("wild.ts"), rules::WILD).expect("writes");
    let text = r"exec 2>&1
        printf 'call add\r\nanswer 1\r\nas ann\r\ncall who\r\nanswer ann\r\n' >good.calls
        printf 'call add\nanswer 2\n' >wrong.calls; echo 'call panic' >trap.calls
        printf 'put a 1\nput b count\nrefused 40 1 keys\nget a\nanswer 1\n' >wild.calls
        rkv module test wild.ts
        rkv module test faulty.wasm good.calls wrong.calls trap.calls";
    let told = texts(output_of(shell(&[], text, folder.path())).await, 1).0;
    assert_contains!(
        told,
        "wild.calls: 3 calls",
        "good.calls: 2 calls",
        "wrong.calls, line 1",
        "trap.calls, line 1",
        "panicked at"
    );
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn the_templates_pass_their_tests_and_shipping_a_rebuild_adds_no_version() {
    let cluster = Cluster::start(1).await;
    let tools = rkvd().parent().expect("a folder").join("../guests/tools");
    for language in ["go", "python", "js"] {
        let text = format!(
            "for bin in {}/*/{{bin,node_modules/.bin}} ${{XDG_DATA_HOME:-~/.local/share}}/rkv/go/bin; do PATH=$bin:$PATH; done
             rkv module new {language} --{language}; rkv module test {language}
             rkv machine ship {language} {language}
             rm {language}/{language}.wasm; rkv machine ship {language} {language}",
            tools.display()
        );
        let shell = shell(&addresses(&cluster), &text, cluster.folder());
        let built = tokio::task::spawn_blocking(|| { shell }.output()).await;
        let told = texts(built.expect("it ends").expect("it starts"), 0).0;
        assert_contains!(told, "machine.calls: 9 calls");
        let history = said(&cluster, &["machine", "history", language, "-o", "json"], 0).await;
        assert_eq!(history.lines().count(), 1, "{history}");
    }
}
