//! `rkv`, rights for single commands, and a client that a published generator makes.

use std::process::Command;

use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, command as rkv, said, warned};
use rkv_tests::run_program;

use super::*;

const HOLD: &str = r#"{"show":1,"seats":["A1","B\u009b"]}"#;

#[tokio::test]
async fn a_service_is_shipped_beside_the_keys_described_called_and_listed() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let file = |package: &str| {
        let path = cluster.folder().join(package);
        std::fs::write(&path, guest(package)).expect("writes");
        path.display().to_string()
    };
    said(&nodes, &["put", "kept", "1"], 0).await;
    said(
        &nodes,
        &["machine", "ship", "seats", &file("rkv-example-seats")],
        0,
    )
    .await;
    assert_eq!(said(&nodes, &["get", "kept"], 0).await, "1");
    assert_eq!(
        said(&nodes, &["machine", "call", "seats", "hold", HOLD], 0).await,
        ""
    );
    let mine = said(&nodes, &["machine", "call", "seats", "mine"], 0).await;
    assert!(mine.contains(r#""seat":"B\u009b""#), "{mine}");
    let wrong = warned(&nodes, &["machine", "call", "seats", "sell"], 1).await;
    assert!(wrong.contains("Its commands: buy, hold"), "{wrong}");
    for (arguments, lines) in [
        (&[][..], 2),
        (&["--limit", "1"], 1),
        (&[r#"[1,"A1"]"#], 1),
        (&["2"], 0),
    ] {
        let all = [&["machine", "rows", "seats", "bookings"], arguments].concat();
        assert_eq!(
            said(&nodes, &all, 0).await.lines().count(),
            lines,
            "{all:?}"
        );
    }
    let described = said(&nodes, &["machine", "describe", "seats"], 0).await;
    for line in [
        "table bookings: Booking, key (show, seat)",
        "  timer until(until)",
        "command hold(show: uint32, seats: [string], seconds?: uint64)",
        "query mine(after?: string) -> PageOfBooking",
    ] {
        assert!(described.lines().any(|it| it == line), "{described}");
    }
    let told = warned(
        &nodes,
        &[
            "machine",
            "ship",
            "seats",
            "--unchecked",
            &file("rkv-seats-2"),
        ],
        0,
    )
    .await;
    assert_contains!(
        told,
        "\nnew index bookings.euros\nwarning: the query mine is removed"
    );
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_role_may_call_single_commands() {
    let (mut cluster, _) = start(1, &[]).await;
    let nodes = addresses(&cluster);
    said(&nodes, &["role", "add", "app"], 0).await;
    let right = |verb, only| {
        [
            "role",
            verb,
            "app",
            "call",
            "--machine",
            "seats",
            "--only",
            only,
        ]
    };
    said(&nodes, &right("grant", "hold,mine"), 0).await;
    warned(&nodes, &right("grant", ""), 1).await;
    let told = warned(&nodes, &right("grant", "hold,by"), 0).await;
    assert_contains!(told, "has no `by` at present, only buy, hold, mine");
    said(&nodes, &right("revoke", "by"), 0).await;
    let listed = "app\tcall --machine seats --only hold, call --machine seats --only mine\n";
    assert_eq!(said(&nodes, &["role", "ls"], 0).await, listed);
    for (user, role) in [("root", "root"), ("shop", "app")] {
        let mut add = rkv(&nodes, &["user", "add", user, "--role", role]);
        add.env("RKV_NEW_PASSWORD", "password");
        run_program(add).await;
    }
    said(&nodes, &["auth", "on", "--user", "root:password"], 0).await;
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start();
    let as_shop = |arguments: &[&'static str]| [arguments, &["--user", "shop:password"]].concat();
    let hold = as_shop(&["machine", "call", "seats", "hold", HOLD]);
    said(&nodes, &hold, 0).await;
    let mine = said(&nodes, &as_shop(&["machine", "call", "seats", "mine"]), 0).await;
    assert!(mine.contains(r#""customer":"shop""#), "{mine}");
    said(
        &nodes,
        &as_shop(&["api", "GET", "/machines/seats/openapi.json"]),
        0,
    )
    .await;
    let as_root = |arguments: &[&'static str]| [arguments, &["--user", "root:password"]].concat();
    let whole = ["role", "grant", "app", "call", "--machine", "seats"];
    said(&nodes, &as_root(&whole), 0).await;
    let raw = [
        "machine",
        "call",
        "seats",
        "--raw",
        r#"{"hold":{"show":1,"seats":[]}}"#,
        "--deletes",
    ];
    said(&nodes, &as_shop(&raw[..5]), 0).await;
    assert_contains!(warned(&nodes, &as_shop(&raw), 1).await, "do not permit");
    said(&nodes, &as_root(&raw), 0).await;
    said(
        &nodes,
        &as_root(&["role", "revoke", "app", "call", "--machine", "seats"]),
        0,
    )
    .await;
    said(&nodes, &as_root(&right("grant", "hold,mine")), 0).await;
    let revoke = [&right("revoke", "hold")[..], &["--user", "root:password"]].concat();
    said(&nodes, &revoke, 0).await;
    for (denied, needs) in [
        (hold, "the right `call --machine seats --only hold`"),
        (as_shop(&["machine", "rm", "seats"]), "the right `modules`"),
        (
            as_shop(&["machine", "rows", "seats", "bookings"]),
            "the role root",
        ),
    ] {
        let told = warned(&nodes, &denied, 1).await;
        assert!(told.contains(needs), "{denied:?}: {told}");
        assert!(told.contains("do not permit"), "{denied:?}: {told}");
    }
    for denied in [
        as_shop(&["machine", "call", "seats", "buy"]),
        as_shop(&["machine", "put", "seats", "bookings", "{}"]),
        as_shop(&["machine", "export", "seats"]),
        as_shop(&["machine", "query", "seats", "--raw", "\"mine\""]),
        as_shop(&["machine", "call", "seats", "--raw", "\"mine\""]),
        as_shop(&["machine", "events", "seats"]),
    ] {
        let told = warned(&nodes, &denied, 1).await;
        assert!(told.contains("do not permit"), "{denied:?}: {told}");
    }
}

#[tokio::test]
#[ignore = "needs a generator of clients from PyPI"]
async fn a_generated_client_books_a_seat() {
    let (cluster, client) = start(1, &[]).await;
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tables/generated.sh"));
    script.arg(addresses(&cluster)[0].to_string());
    run_program(script).await;
    assert_eq!(rows(&client).await[0]["ticket"], "T-1");
}

#[tokio::test]
async fn a_machine_that_is_refused_leaves_nothing_and_can_be_added_again() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let module = upload(&cluster.client(1), "rkv-example-seats").await;
    let add = ["machine", "add", "seats", &module];
    let told = warned(&nodes, &[&add[..], &["--memory-mb", "1"]].concat(), 1).await;
    assert!(told.contains("--memory-mb"), "{told}");
    let machines = cluster.client(1).get("/machines").await.expect(200);
    assert!(!machines.text().contains("seats"), "{machines}");
    said(&nodes, &add, 0).await;
    hold(&cluster.client(1), 1, ["A1"]).await;
}
