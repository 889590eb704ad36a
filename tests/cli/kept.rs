//! `rkv kept`.

use super::*;

/// The id in the message that tells how a state comes back.
fn kept_id(told: &str) -> &str {
    let (_, rest) = told.split_once("`rkv kept restore ").expect(told);
    rest.split_once('`').expect(told).0
}

#[tokio::test]
async fn restoring_a_removed_service_recovers_its_rows_timers_and_origins() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let seats = component(&cluster, "rkv-example-seats");
    let active = said(&nodes, &["machine", "add", "seats", &seats, "--untried"], 0).await;
    said(&nodes, "user add root:password --role root", 0).await;
    let root = async |line: &str| {
        let mut script = shell(&nodes, &format!("rkv {line} 2>&1"), cluster.folder());
        script.env("RKV_USER", "root:password");
        run_program(script).await
    };
    root("auth on").await;
    root("machine origins seats https://seats.example").await;
    root(r#"machine call seats hold '{"show":1,"seats":["stays"]}'"#).await;
    root(r#"machine call seats hold '{"show":1,"seats":["expires"],"seconds":2}'"#).await;

    let told = root("machine rm seats").await;
    let id = kept_id(&told);
    for listing in ["machine ls", "status", "top --times 1"] {
        let listed = root(listing).await;
        // `top` also lists the routes of recent requests.
        assert!(!listed.replace("/seats", "").contains("seats"), "{listed}");
    }
    assert_eq!(
        kept_id(&root("machine rm seats").await),
        id,
        "a repeated removal"
    );
    let listed = root("kept ls").await;
    assert!(
        listed.starts_with(&format!("{id}\tseats\tremoval\tseats ")),
        "{listed}"
    );
    assert_contains!(listed, "\tuntil 20");
    assert_contains!(
        root("kept export seats --table bookings --format csv").await,
        "show,seat",
        "1,stays"
    );

    assert_eq!(root("kept restore seats").await, active);
    assert_eq!(
        root("machine origins seats").await,
        "https://seats.example\n"
    );
    eventually("the timer has released one seat", async || {
        let rows = root("machine rows seats bookings").await;
        check(rows.contains("stays") && !rows.contains("expires"), || rows)
    })
    .await;
    let kept = root(&format!("kept export {id} --table bookings")).await;
    assert_contains!(kept, "expires");
    for state in [id, "seats"] {
        assert_contains!(
            root(&format!("kept restore {state}")).await,
            "nothing was changed"
        );
    }
}

#[tokio::test]
async fn the_state_saved_before_a_machine_reset_can_be_restored_after_further_resets() {
    let cluster = Cluster::start(1).await;
    for key in ["app/a", "other"] {
        said(&cluster, &["put", key, "1"], 0).await;
    }
    let exported = said(&cluster, "export app/", 0).await;
    let reset = async |package: &str| {
        let file = component(&cluster, package);
        warned(
            &cluster,
            &["machine", "ship", "main", &file, "--reset", "--untried"],
            0,
        )
        .await
    };
    let told = reset("rkv-example-ledger").await;
    let keys = kept_id(&told);
    said(&cluster, &["machine", "call", "main", "--raw", OPEN], 0).await;
    let told = reset("rkv-faulty").await;
    let ledger = kept_id(&told);
    let told = warned(&cluster, "machine drop-previous main", 0).await;
    assert_eq!(kept_id(&told), ledger);

    assert_eq!(
        said(&cluster, &["kept", "export", keys, "app/"], 0).await,
        exported
    );
    warned(&cluster, &["kept", "export", keys, "--table", "t"], 2).await;
    assert_contains!(said(&cluster, "kept export main", 0).await, "alice");
    let status = said(&cluster, "machine status main", 0).await;
    assert_contains!(
        status,
        &format!("\tstate {keys}, from before the reset, until 20")
    );

    assert_contains!(warned(&cluster, "kept rm main", 1).await, "by its id");
    said(&cluster, &["kept", "rm", ledger], 0).await;
    assert_contains!(
        warned(&cluster, &["kept", "restore", ledger], 1).await,
        "`rkv kept ls`"
    );
    let listed = said(&cluster, "kept ls main -o json", 0).await;
    let listed: Value = serde_json::from_str(&listed).expect("one line of JSON");
    assert_eq!(listed["id"].to_string(), keys);
    said(&cluster, &["kept", "restore", keys], 0).await;
    assert_eq!(said(&cluster, "get other", 0).await, "1");
}
