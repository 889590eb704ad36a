//! Replacing and removing state machines without losing data by accident.

use super::*;

/// Runs the program on a terminal, which `script` provides, and types an answer. Returns what the terminal shows.
async fn typed(nodes: &[SocketAddr], arguments: &[&str], answer: &str, code: i32) -> String {
    let program = command(nodes, &[]).get_program().to_owned();
    let program = program.to_str().expect("a path");
    let line = format!(
        "'{program}' '{}'; echo ended with $?",
        arguments.join("' '")
    );
    let mut script = Command::new("script");
    script
        .args(["--quiet", "--command", &line, "/dev/null"])
        .env("RKV_ENDPOINTS", nodes[0].to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = script.spawn().expect("it starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    writeln!(stdin, "{answer}").expect("it reads");
    let ended = tokio::task::spawn_blocking(|| child.wait_with_output());
    let output = ended.await.expect("a thread").expect("it ends");
    drop(stdin);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_contains!(text, &format!("ended with {code}"));
    text
}

async fn declined(nodes: &[SocketAddr], arguments: &[&str], question: &str) {
    let text = typed(nodes, arguments, "n", 1).await;
    assert_contains!(text, question, "nothing was changed");
}

#[tokio::test]
async fn risky_commands_ask_for_confirmation_on_a_terminal() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let old = component(&cluster, "rkv-faulty");
    let new = component(&cluster, "rkv-faulty-next");
    let ship = |file, machine| ["machine", "ship", machine, "--unchecked", file];
    typed(&nodes, &ship(&old, "jobs"), "y", 0).await;
    said(&nodes, "machine call jobs --raw refuse", 1).await;
    let before = said(&nodes, "machine ls", 0).await;
    let reset = ["machine", "ship", "main", "--unchecked", &old, "--reset"];
    for (arguments, question) in [
        (&ship(&new, "jbos")[..], "has main, jobs. Add jbos"),
        (&ship(&new, "jobs"), "despite these differences?"),
        (&reset, "with all its keys"),
        (
            &["machine", "rm", "jobs"],
            "jobs? Its state is kept for a week",
        ),
        (&["node", "rm", "1"], "Remove node 1"),
        (&["upgrade", "finish"], "Finish the upgrade?"),
    ] {
        declined(&nodes, arguments, question).await;
    }
    let modules = |list: &str| -> Vec<String> {
        let lines = list.lines().filter_map(|line| line.rsplit_once('\t'));
        lines.map(|(module, _memory)| module.to_owned()).collect()
    };
    let after = said(&nodes, "machine ls", 0).await;
    assert_eq!(modules(&after), modules(&before));

    // Without a terminal, `rkv` warns of the difference and does not ask for confirmation.
    let told = warned(&nodes, &ship(&new, "jobs"), 0).await;
    assert_contains!(told, "1 difference");
    let text = typed(&nodes, &["machine", "rm", "jobs", "--yes"], "n", 0).await;
    assert!(!text.contains("[y/N]"), "{text}");
}

#[tokio::test]
async fn shipping_a_module_that_deletes_rows_asks_for_confirmation() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let seats = component(&cluster, "rkv-example-seats");
    let dropping = component(&cluster, "rkv-seats-0");
    said(&nodes, &["machine", "add", "seats", &seats, "--untried"], 0).await;
    said(
        &nodes,
        r#"machine call seats hold {"show":1,"seats":["A1"]}"#,
        0,
    )
    .await;
    let ship = ["machine", "ship", "seats", &dropping, "--unchecked"];
    declined(&nodes, &ship, "deletes the table bookings (1 row). Go on").await;
    assert_contains!(typed(&nodes, &ship, "y", 0).await, "`rkv kept restore ");
    assert_contains!(said(&nodes, "kept export seats", 0).await, "A1");
}

#[tokio::test]
async fn a_repeated_rollback_changes_nothing() {
    let cluster = Cluster::start(1).await;
    let ship = async |package: &str| {
        let file = component(&cluster, package);
        said(
            &cluster,
            &["machine", "ship", "jobs", &file, "--untried"],
            0,
        )
        .await
    };
    let good = ship("rkv-faulty").await;
    ship("rkv-faulty-next").await;
    said(&cluster, "machine call jobs --raw add", 0).await;
    for rollback in [
        &["machine", "rollback", "jobs"][..],
        &["machine", "rollback", "jobs", "--previous"],
    ] {
        let first = warned(&cluster, rollback, 0).await;
        assert!(!first.contains("nothing was changed"), "{first}");
        let history = said(&cluster, "machine history jobs", 0).await;
        let (active, told) = texts(run(&cluster, rollback, b"").await, 0);
        assert!(told.starts_with("warning: nothing was changed"), "{told}");
        assert_eq!(said(&cluster, "machine history jobs", 0).await, history);
        assert!(
            rollback.contains(&"--previous") || active == good,
            "{active}"
        );
    }
}

#[tokio::test]
async fn a_store_upgrade_that_would_drop_custom_rules_requires_force() {
    let cluster = Cluster::start(1).await;
    let upgrade = ["upgrade", "store", "--yes"];
    assert_contains!(warned(&cluster, &upgrade, 0).await, "active already");
    let rules = component(&cluster, "rkv-quota");
    let active = said(
        &cluster,
        &["machine", "ship", "main", &rules, "--untried"],
        0,
    )
    .await;
    assert_contains!(
        warned(&cluster, &upgrade, 1).await,
        "would replace its custom logic",
        "--force"
    );
    assert_contains!(said(&cluster, "machine ls", 0).await, &active[..64]);
    let forced = said(&cluster, "upgrade store --force --untried", 0).await;
    assert_ne!(forced, active);
}

#[tokio::test]
async fn activate_accepts_resource_limits_and_an_abbreviated_module_id() {
    let cluster = Cluster::start(1).await;
    let ledger = component(&cluster, "rkv-example-ledger");
    let id = said(&cluster, &["module", "upload", &ledger], 0).await;
    let short = &id[..6];
    said(&cluster, &["machine", "add", "bank", short, "--force"], 0).await;
    let on_bank = async |arguments: &[&str]| {
        let arguments = [&["machine", arguments[0], "bank"], &arguments[1..]].concat();
        said(&cluster, &arguments, 0).await
    };
    on_bank(&["call", "--raw", OPEN]).await;
    on_bank(&["dry-run", short]).await;
    let limits = ["--quota-mb", "48", "--fuel", "900000000"];
    let activate = [&["activate", short, "--from-snapshot"][..], &limits].concat();
    assert_eq!(
        on_bank(&activate).await,
        format!("{} is active\n", id.trim())
    );
    assert_eq!(
        on_bank(&["query", "--raw", r#"{"accounts":{}}"#]).await,
        r#"{"alice":0}"#
    );
    let overview = said(&cluster, "api GET /machines/bank", 0).await;
    assert_contains!(overview, ":900000000");
    for shows in [&["status"][..], &["top", "--times", "1"]] {
        let text = said(&cluster, shows, 0).await;
        let line = text.lines().find(|line| line.starts_with("machine bank: "));
        assert!(
            line.is_some_and(|line| line.contains(" of 48 MiB")),
            "{text}"
        );
    }
    let told = warned(&cluster, &["machine", "activate", "main", short], 1).await;
    assert!(!told.contains("state="), "{told}");
}

#[tokio::test]
async fn a_refused_rollback_suggests_the_cli_flag_that_restores_the_previous_state() {
    let cluster = Cluster::start(1).await;
    let ledger = component(&cluster, "rkv-example-ledger");
    let line = format!("machine ship main --unchecked {ledger} --reset");
    said(&cluster, &line, 0).await;
    let told = warned(&cluster, "machine rollback main --force", 1).await;
    assert_contains!(told, "`rkv machine rollback main --previous`");
    assert!(
        !told.contains("reset") && !told.contains("state="),
        "{told}"
    );
}

#[tokio::test]
async fn a_new_cluster_has_no_upgrade_to_finish() {
    let cluster = Cluster::start(1).await;
    let status = said(&cluster, "status", 0).await;
    assert!(!status.contains("upgrade"), "{status}");
    let finished = said(&cluster, "upgrade finish", 0).await;
    assert!(
        finished.starts_with("the upgrade is finished"),
        "{finished}"
    );
}
