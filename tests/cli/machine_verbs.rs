//! The verbs of `rkv machine` and `rkv module`.

use super::*;

#[tokio::test]
async fn a_module_is_created_checked_uploaded_and_removed() {
    let cluster = Cluster::start(1).await;
    let folder = cluster.folder().join("todo").display().to_string();
    let told = warned(&cluster, &["module", "new", &folder], 0).await;
    assert!(
        told.ends_with(&format!("Next: rkv machine ship todo {folder}\n")),
        "{told}"
    );
    let told = warned(&cluster, &["module", "build", &format!("{folder}/src")], 1).await;
    assert_contains!(told, "src/Cargo.toml");
    let file = component(&cluster, "rkv-faulty");
    let line = format!("module check {file} -- --count 10");
    said(&cluster, &line, 0).await;
    develops(command(&[], &["module", "dev", &file])).await;

    let id = said(&cluster, &["module", "upload", &file], 0).await;
    let (id, short) = (id.trim(), &id[..6]);
    assert!(said(&cluster, "module ls", 0).await.contains(id));
    let line = format!("machine add jobs {short} --unchecked");
    said(&cluster, &line, 0).await;
    let told = warned(&cluster, &["module", "rm", short], 1).await;
    assert_contains!(told, "is active");
    said(&cluster, "machine rm jobs", 0).await;
    assert_contains!(
        warned(&cluster, &["module", "rm", short], 1).await,
        "`rkv kept rm "
    );
    said(&cluster, "kept rm jobs", 0).await;
    assert_eq!(said(&cluster, &["module", "rm", short], 0).await, "");
    assert!(!said(&cluster, "module ls", 0).await.contains(id));
    said(&cluster, &["module", "rm", id], 1).await;
}

#[tokio::test]
async fn a_machine_is_shipped_called_replaced_and_rolled_back() {
    let cluster = Cluster::start(1).await;
    let jobs = async |verb: &str, rest: &[&str], code| {
        let arguments = [&["machine", verb, "jobs"], rest].concat();
        texts(run(&cluster, &arguments, b"").await, code)
    };
    let old = component(&cluster, "rkv-faulty");
    let new = component(&cluster, "rkv-faulty-next");
    let (_, told) = jobs("status", &[], 1).await;
    assert_contains!(told, "`rkv machine add jobs MODULE`");
    let (shipped, _) = jobs("ship", &[&old, "--", "--count", "10"], 0).await;
    let old_id = shipped.strip_suffix(" is active\n").expect("an id");

    assert_eq!(jobs("call", &["--raw", "add"], 0).await.0, "1");
    let piped = ["machine", "call", "jobs", "--file", "-"];
    assert_eq!(texts(run(&cluster, &piped, b"add").await, 0).0, "2");
    assert_eq!(jobs("query", &["--raw", "get"], 0).await.0, "2");
    for verb in ["call", "query"] {
        assert!(jobs(verb, &["get"], 1).await.1.contains("--raw"));
        jobs(verb, &[], 2).await;
        jobs(verb, &["get", "--raw", "get"], 2).await;
    }
    jobs("call", &["--raw", "panic"], 1).await;
    assert!(jobs("logs", &[], 0).await.0.contains("panicked at"));
    let events = command(&cluster, "machine events jobs emit");
    let emit = async || drop(jobs("call", &["--raw", "emit 1"], 0).await);
    streams(events, "\temitted\t", emit).await;

    let new_id = said(&cluster, &["module", "upload", &new], 0).await;
    let new_id = new_id.trim();
    jobs("dry-run", &[new_id, "--commands", "0"], 0).await;
    said(&cluster, &["machine", "dry-run", "main", new_id], 4).await;
    let (_, told) = jobs("activate", &[new_id, "--reset"], 0).await;
    assert_contains!(told, "`rkv kept restore ");
    let (status, _) = jobs("status", &[], 0).await;
    let modules: Vec<Vec<&str>> = status
        .lines()
        .map(|line| line.split('\t').take(2).collect())
        .collect();
    assert_eq!(
        modules,
        [
            ["active", new_id],
            ["earlier", old_id],
            ["previous", old_id],
            ["kept", old_id]
        ]
    );
    assert_eq!(jobs("rollback", &["--previous"], 0).await.0, shipped);
    assert_eq!(jobs("query", &["--raw", "get"], 0).await.0, "2");

    jobs("drop-previous", &[], 0).await;
    let (status, _) = jobs("status", &["-o", "json"], 0).await;
    let status: Value = serde_json::from_str(&status).expect("JSON");
    assert!(status["previous"].is_null(), "{status}");
    assert_eq!(status["active"]["module"], old_id);
}

#[tokio::test]
async fn query_does_not_run_a_command_of_a_service() {
    let cluster = Cluster::start(1).await;
    let seats = component(&cluster, "rkv-example-seats");
    let line = format!("machine ship shop {seats} --unchecked");
    said(&cluster, &line, 0).await;
    let hold = |verb| format!(r#"machine {verb} shop hold {{"show":1,"seats":["A1"]}}"#);
    let mine = ["machine", "query", "shop", "mine"];
    said(&cluster, &hold("query"), 1).await;
    assert!(!said(&cluster, &mine, 0).await.contains("A1"));
    said(&cluster, &hold("call"), 0).await;
    assert!(said(&cluster, &mine, 0).await.contains("A1"));
}

#[tokio::test]
async fn shipping_the_active_module_again_changes_nothing() {
    let cluster = Cluster::start(1).await;
    let seats = component(&cluster, "rkv-example-seats");
    let ship = [
        "machine",
        "ship",
        "shop",
        &seats,
        "--unchecked",
        "--strict",
        "--memory-mb",
        "256",
    ];
    let active = async || {
        let status = said(&cluster, "machine status shop -o json", 0).await;
        let status: Value = serde_json::from_str(&status).expect("JSON");
        assert_eq!(status["previous"], Value::Null);
        status["active"].clone()
    };
    said(&cluster, &ship, 0).await;
    let first = active().await;
    assert_contains!(warned(&cluster, &ship, 0).await, "nothing was changed");
    assert_eq!(active().await, first);
    said(&cluster, &[&ship[..], &["--quota-mb", "9"]].concat(), 0).await;
    assert_ne!(active().await, first);
}

#[tokio::test]
async fn ship_removes_the_module_if_it_cannot_take_over_the_state() {
    let cluster = Cluster::start(1).await;
    let ship = async |module: &str, code| {
        let file = component(&cluster, module);
        let arguments = ["machine", "ship", "shop", &file, "--unchecked"];
        texts(run(&cluster, &arguments, b"").await, code).1
    };
    ship("rkv-example-seats", 0).await;
    let modules = said(&cluster, "module ls", 0).await;
    let told = ship("rkv-example-ledger", 1).await;
    assert_contains!(told, "cannot take over the state");
    assert_eq!(said(&cluster, "module ls", 0).await, modules);
}

#[tokio::test]
async fn module_check_options_apply_to_both_add_and_ship() {
    let cluster = Cluster::start(1).await;
    let file = component(&cluster, "rkv-faulty");
    let entries = &cluster.write_file("entries", "break-restore\n");
    let checked = async |verb: &str, name: &str, module: &str, code| {
        let arguments = format!("machine {verb} {name} {module} -- --count 0 --entries {entries}");
        texts(run(&cluster, &arguments, b"").await, code)
    };
    let id = said(&cluster, &["module", "upload", &file], 0).await;
    for (verb, module) in [
        ("ship", file.as_str()),
        ("add", file.as_str()),
        ("add", id.trim()),
    ] {
        let (_, told) = checked(verb, "one", module, 1).await;
        assert_contains!(told, "FAILED", "has not passed the check");
    }
    said(
        &cluster,
        &["machine", "add", "one", id.trim(), "--", "--count", "0"],
        0,
    )
    .await;
}

#[tokio::test]
async fn a_refused_add_or_ship_leaves_no_machine_and_no_new_module() {
    let cluster = Cluster::start(1).await;
    let file = component(&cluster, "rkv-faulty");
    // Only stored machines have a quota.
    let refused = |verb| format!("machine {verb} jobs {file} --unchecked --quota-mb 9");
    let modules = said(&cluster, "module ls", 0).await;
    for verb in ["add", "ship"] {
        said(&cluster, &refused(verb), 1).await;
        assert_eq!(said(&cluster, "module ls", 0).await, modules);
        assert!(!said(&cluster, "machine ls", 0).await.contains("jobs"));
    }
    // A module that was uploaded earlier stays.
    let id = said(&cluster, &["module", "upload", &file], 0).await;
    said(&cluster, &refused("add"), 1).await;
    assert!(said(&cluster, "module ls", 0).await.contains(id.trim()));
}
