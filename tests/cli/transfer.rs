//! `rkv export` and `rkv import`. The formats and their mistakes are tested beside the parser.

use serde_json::json;

use super::*;

fn line(key: &str, value: &str) -> String {
    format!("{}\n", json!({ "key": key, "value": value }))
}

/// More than fit into one transaction.
fn many() -> String {
    (0..250).map(|n| line(&format!("app/{n}"), "1")).collect()
}

async fn import(nodes: &[SocketAddr], flags: &[&str], file: &str, code: i32) -> (String, String) {
    let output = run(nodes, &[&["import"], flags].concat(), file.as_bytes()).await;
    texts(output, code)
}

/// The seconds that the lease of a key has left.
async fn time_left(nodes: &[SocketAddr], key: &str) -> u64 {
    let json = |text: String| serde_json::from_str::<Value>(&text).expect("JSON");
    let kv = json(said(nodes, &["get", key, "-o", "json"], 0).await);
    let id = kv["lease"].as_str().expect("it has a lease");
    let lease = json(said(nodes, &["lease", "show", id, "-o", "json"], 0).await);
    lease["ttl"].as_u64().expect("seconds")
}

/// Regression: a lock that was taken during the export never expired after the import.
#[tokio::test]
async fn import_keeps_a_leased_keys_remaining_ttl_and_skips_the_key_if_the_input_lacks_the_ttl() {
    let (old, new) = tokio::join!(Cluster::start(1), Cluster::start(1));
    let (old, new) = (addresses(&old), addresses(&new));
    said(&old, "put kept 1", 0).await;
    let rkv = rkvd().with_file_name("rkv");
    let rkv = rkv.to_str().expect("a path");
    let file = said(
        &old,
        &["lock", "job", "--ttl", "1h", "--", rkv, "export"],
        0,
    )
    .await;
    assert_eq!(
        import(&new, &[], &file, 0).await,
        ("2 keys\n".into(), String::new())
    );
    assert!((3_000..=3_600).contains(&time_left(&new, "job").await));

    // These lines do not include the remaining time.
    let file = said(&new, "ls -o json", 0).await;
    let (printed, told) = import(&old, &["-o", "json"], &file, 1).await;
    assert_eq!(printed, "{\"keys\":1,\"skipped\":1}\n");
    assert_contains!(told, "skipped", "`job` in line 1");
    said(&old, "get job", 3).await;
}

#[tokio::test]
async fn import_writes_nothing_if_any_line_is_invalid_or_forbidden() {
    let cluster = Cluster::start_with(1, &["--max-value-bytes", "1000"]).await;
    let nodes = addresses(&cluster);
    for arguments in [
        &["role", "add", "app"][..],
        &["role", "grant", "app", "write", "app/*"],
        &["user", "add", "shop:secret", "--role", "app"],
        &["user", "add", "root:secret", "--role", "root"],
        &["auth", "on", "--user", "root:secret"],
    ] {
        said(&nodes, arguments, 0).await;
    }
    let shop = ["--user", "shop:secret"];
    for last in [
        r#"{"key":"app/t","val":"1"}"#.to_owned(),
        line("app/t", &"x".repeat(1_001)),
        line(&format!("app/{}", "x".repeat(5_000)), ""),
        line("other", "1"),
    ] {
        let (_, told) = import(&nodes, &shop, &(many() + &last), 1).await;
        assert_contains!(told, "nothing was imported", "line 251");
    }
    assert_eq!(said(&nodes, "ls --user root:secret", 0).await, "");
    assert_eq!(import(&nodes, &shop, &many(), 0).await.0, "250 keys\n");
}

#[tokio::test]
async fn import_warns_about_duplicate_keys_and_dropped_consul_flags() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let consul = r#"[{"key":"a","flags":0,"value":"MQ=="},
        {"key":"b","flags":42,"value":"Mg=="},
        {"key":"a","flags":0,"value":"Mw=="}]"#;
    let (printed, told) = import(&nodes, &[], consul, 0).await;
    assert_eq!(printed, "2 keys\n");
    assert_contains!(told, "replaces: 1, first `a` in line 1");
    assert_contains!(told, "flags: 1, first `b` in line 2");
    assert_eq!(said(&nodes, "ls --values", 0).await, "a\t3\nb\t2\n");
}

#[tokio::test]
async fn import_from_a_tls_cluster_preserves_binary_data_and_leases() {
    let (mut old, new) = (Cluster::empty(&[]), Cluster::start(1).await);
    old.found_secure().await;
    let from = format!("https://{}", addresses(&old)[0]);
    let steps = json!({ "then": [
        { "put": { "key_base64": "/w==", "value_base64": "/gA=" } },
        { "put": { "key": "session", "value": "", "ttl": "1h" } },
    ] });
    old.client(1)
        .post("/txn", steps.to_string())
        .await
        .expect(200);
    let nodes = addresses(&new);
    let mut copy = command(&nodes, &["import", "--from", &from]);
    copy.args(ROOT_FILES)
        .current_dir(old.data_dir(1).join("client"));
    assert_eq!(run_program(copy).await, "2 keys\n");
    let listed = said(&nodes, "ls --values", 0).await;
    assert_eq!(listed, "session\t\n\\xff\t\\xfe\\u{0}\n");
    assert!((3_000..=3_600).contains(&time_left(&nodes, "session").await));
}
