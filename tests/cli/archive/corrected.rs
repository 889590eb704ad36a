//! `--instead`.

use futures::StreamExt;

use super::*;

const ACCOUNTS: [&str; 5] = ["ann", "bob", "cy", "di", "ed"];

/// Sends the same transfers in the same order to any cluster. Returns their answers. Many overdraw, so the order matters.
async fn transfers(client: &Client, count: usize) -> Vec<String> {
    let mut rng = fastrand::Rng::with_seed(7);
    let mut account = move || ACCOUNTS[rng.usize(..ACCOUNTS.len())];
    let all = (1..=count)
        .map(|n| json!({ "from": account(), "to": account(), "amount": 1 + n * 37 % 9_000 }));
    let answer = async |transfer| {
        let answer = call(client, "ledger transfer", transfer).await;
        match answer.status {
            200 => answer.text().to_owned(),
            // A refusal also has the index of its entry.
            status => answer.problem(status).detail,
        }
    };
    futures::stream::iter(all).then(answer).collect().await
}

async fn ledger() -> Cluster {
    let (cluster, client) = Cluster::single(&[]).await;
    client.add_guest("ledger", "ledger-ts").await;
    open_accounts(&client, &ACCOUNTS, 10_000).await;
    cluster
}

async fn correct_a_wrong_fee(count: usize) {
    let ((mut wrong, right), mut archive) =
        (tokio::join!(ledger(), ledger()), Archive::in_folder());
    let nodes = addresses(&wrong);
    let mut archiver = archive.begin(&wrong).await;
    let bad = ship_the_fee(&archive, &nodes).await;
    let clients = [wrong.client(1), right.client(1)];
    let (got, expected) =
        tokio::join!(transfers(&clients[0], count), transfers(&clients[1], count));
    archive.catch_up(&mut wrong).await;
    // A second archiver in an empty place begins after the activation. Its base becomes the newest of the first place.
    let mut later = Archive::in_folder();
    let mut second = later.begin(&wrong).await;
    archive.catch_up(&mut wrong).await;
    tokio::join!(archiver.stop(), second.stop());
    fs::write(later.path("fixed.ts"), LEDGER).expect("writes");
    let export = "rkv machine export ledger --from $PLACE --at latest";
    let instead = format!("{export} --instead {bad}=fixed.ts");
    assert_contains!(
        later.refused(&instead).await,
        "no unbroken log from before that entry"
    );
    archive
        .said(&format!(
            "cp -r {}/. $PLACE",
            later.path("archive").display()
        ))
        .await;

    let now = async |cluster| said(cluster, "machine export ledger", 0).await;
    assert_eq!(archive.said(export).await, now(&wrong).await);
    let (rows, report) = texts(archive.output(&[], &instead).await, 0);
    assert_eq!(rows, now(&right).await);
    assert_ne!(rows, now(&wrong).await);
    let differences = got
        .iter()
        .zip(&expected)
        .filter(|pair| pair.0 != pair.1)
        .count();
    assert_contains!(
        report,
        &format!("ledger transfer: {differences} of {count}")
    );

    let mut answers = got.iter().zip(&expected);
    let has_reversal = answers.any(|pair| pair.0.starts_with('{') != pair.1.starts_with('{'));
    assert_eq!(report.contains("refused instead of accepted"), has_reversal);

    let slip = LEDGER.replace("target.balance += amount;", "target.balance += 1 as never;");
    fs::write(archive.path("slip.ts"), slip).expect("writes");
    let slip = format!("{export} --instead 0123456789,{bad}=slip.ts");
    assert_contains!(archive.refused(&slip).await, "`transfer` throws or traps");
    let store = format!("rkv export --from $PLACE --at latest --instead {bad}=fixed.ts");
    assert_contains!(archive.refused(&store).await, "export ledger instead");
    let unknown = format!("{export} --instead 0123456789=fixed.ts");
    assert_contains!(archive.refused(&unknown).await, "0123456789");
    let backup = format!("rkv archive backup $PLACE b.rkv --instead {bad}=fixed.ts");
    texts(archive.output(&[], &backup).await, 2);
}

#[tokio::test]
async fn replaying_the_archive_with_a_fixed_module_gives_the_correct_balances() {
    correct_a_wrong_fee(100).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_wrong_fee_is_corrected_after_ten_thousand_transfers() {
    correct_a_wrong_fee(10_000).await;
}

#[tokio::test]
async fn machine_repair_applies_the_difference_between_two_exports_and_skips_rows_changed_since() {
    let (cluster, archive) = (Cluster::start(1).await, Archive::in_folder());
    cluster
        .client(1)
        .add_guest("ledger", "rkv-example-ledger")
        .await;
    let nodes = addresses(&cluster);
    let script = r#"
        put() { rkv machine put ledger accounts "{\"name\":\"$1\",\"balance\":$2}"; }
        put ann 1234567890123456789; put bob 2; rkv machine export ledger > right
        for name in ann bob; do rkv machine delete ledger accounts "[\"$name\"]"; done
        put cy 3; rkv machine export ledger > wrong
        rkv machine counter ledger 7; rkv machine export ledger > shifted
        put bob 5"#;
    texts(archive.output(&nodes, script).await, 0);
    let repair = async |files, code| {
        texts(
            archive
                .output(&nodes, &format!("rkv machine repair ledger {files}"))
                .await,
            code,
        )
        .1
    };
    assert_contains!(
        repair("shifted right", 1).await,
        "the counters of the exports differ"
    );
    assert_contains!(
        repair("wrong right --dry-run", 4).await,
        "by hand: 1, can be repaired: 2"
    );
    assert_contains!(repair("wrong right", 4).await, "by hand: 1, repaired: 2");
    assert_contains!(
        repair("wrong right", 4).await,
        "by hand: 1, right already: 2"
    );
    let rows = said(&nodes, "machine rows ledger accounts", 0).await;
    let rows: Vec<Value> = rows
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    assert_eq!(
        rows,
        [
            json!({ "name": "ann", "balance": 1_234_567_890_123_456_789_u64 }),
            json!({ "name": "bob", "balance": 5 })
        ]
    );
}
