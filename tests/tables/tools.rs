//! `rkv`, rights for single commands, and a client that a published generator makes.

use std::process::Command;

use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, command as rkv, said, warned};
use rkv_tests::run_program;

use super::*;

const HOLD: &str = r#"{"show":1,"seats":["A1","B\u009b"]}"#;

#[tokio::test]
async fn the_cli_deploys_calls_and_describes_a_service_without_affecting_the_kv_store() {
    let cluster = Cluster::start(1).await;
    let seats = cluster.write_file("rkv-example-seats", guest("rkv-example-seats"));
    let next = cluster.write_file("rkv-seats-2", guest("rkv-seats-2"));
    said(&cluster, "put kept 1", 0).await;
    said(&cluster, &["machine", "ship", "seats", &seats], 0).await;
    assert_eq!(said(&cluster, "get kept", 0).await, "1");
    assert_eq!(
        said(&cluster, &["machine", "call", "seats", "hold", HOLD], 0).await,
        ""
    );
    let mine = said(&cluster, "machine call seats mine", 0).await;
    assert_contains!(mine, r#""seat":"B\u009b""#);
    let wrong = warned(&cluster, "machine call seats sell", 1).await;
    assert_contains!(wrong, "Its commands: buy, hold");
    for (arguments, lines) in [
        (&[][..], 2),
        (&["--limit", "1"], 1),
        (&[r#"[1,"A1"]"#], 1),
        (&["2"], 0),
    ] {
        let all = [&["machine", "rows", "seats", "bookings"], arguments].concat();
        assert_eq!(
            said(&cluster, &all, 0).await.lines().count(),
            lines,
            "{all:?}"
        );
    }
    let described = said(&cluster, "machine describe seats", 0).await;
    for line in [
        "table bookings: Booking, key (show, seat)",
        "  timer until(until)",
        "command hold(show: uint32, seats: [string], seconds?: uint64)",
        "query mine(after?: string) -> PageOfBooking",
    ] {
        assert!(
            described.lines().any(|printed| printed == line),
            "{described}"
        );
    }
    let ship = ["machine", "ship", "seats", "--unchecked", &next];
    let told = warned(&cluster, &ship, 0).await;
    assert_contains!(
        told,
        "\nnew index bookings.euros\nwarning: the query mine is removed"
    );
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_role_can_be_limited_to_specific_commands_and_queries() {
    let (mut cluster, _) = start(1, &[]).await;
    said(&cluster, "role add app", 0).await;
    let right = |verb, only| format!("role {verb} app call --machine seats --only {only}");
    said(&cluster, &right("grant", "hold,mine"), 0).await;
    warned(&cluster, &right("grant", ""), 1).await;
    let told = warned(&cluster, &right("grant", "hold,by"), 0).await;
    assert_contains!(told, "has no `by` at present, only buy, hold, mine");
    said(&cluster, &right("revoke", "by"), 0).await;
    let listed = "app\tcall --machine seats --only hold, call --machine seats --only mine\n";
    assert_eq!(said(&cluster, "role ls", 0).await, listed);
    for (user, role) in [("root", "root"), ("shop", "app")] {
        let mut add = rkv(&cluster, &["user", "add", user, "--role", role]);
        add.env("RKV_NEW_PASSWORD", "password");
        run_program(add).await;
    }
    said(&cluster, "auth on --user root:password", 0).await;
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start();
    let as_shop = |line: &str| format!("{line} --user shop:password");
    let hold = format!("machine call seats hold {HOLD}");
    said(&cluster, &as_shop(&hold), 0).await;
    let mine = said(&cluster, &as_shop("machine call seats mine"), 0).await;
    assert_contains!(mine, r#""customer":"shop""#);
    let document = "api GET /machines/seats/openapi.json";
    said(&cluster, &as_shop(document), 0).await;

    let as_root =
        async |line: &str| said(&cluster, &format!("{line} --user root:password"), 0).await;
    as_root("role grant app call --machine seats").await;
    let raw = r#"machine call seats --raw {"hold":{"show":1,"seats":[]}}"#;
    said(&cluster, &as_shop(raw), 0).await;
    let deletes = format!("{raw} --deletes");
    let told = warned(&cluster, &as_shop(&deletes), 1).await;
    assert_contains!(told, "do not permit");
    as_root(&deletes).await;
    as_root("role revoke app call --machine seats").await;
    as_root(&right("grant", "hold,mine")).await;

    as_root(&right("revoke", "hold")).await;
    for (denied, needs) in [
        (&*hold, "the right `call --machine seats --only hold`"),
        ("machine rm seats", "the right `modules`"),
        ("machine rows seats bookings", "the role root"),
    ] {
        let told = warned(&cluster, &as_shop(denied), 1).await;
        assert_contains!(told, needs, "do not permit");
    }
    for denied in [
        "machine call seats buy",
        "machine put seats bookings {}",
        "machine export seats",
        r#"machine query seats --raw "mine""#,
        r#"machine call seats --raw "mine""#,
        "machine events seats",
    ] {
        let told = warned(&cluster, &as_shop(denied), 1).await;
        assert!(told.contains("do not permit"), "{denied}: {told}");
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
async fn a_machine_whose_creation_was_refused_is_not_listed_and_can_be_added_again() {
    let (cluster, client) = Cluster::single(&[]).await;
    let module = upload(&client, "rkv-example-seats").await;
    let add = ["machine", "add", "seats", &module];
    let told = warned(&cluster, &[&add[..], &["--memory-mb", "1"]].concat(), 1).await;
    assert_contains!(told, "--memory-mb");
    let machines = client.get("/machines").await.expect(200);
    assert!(!machines.text().contains("seats"), "{machines}");
    said(&cluster, &add, 0).await;
    hold(&client, 1, ["A1"]).await;
}
