//! The archiver under heavy writes, on a full disk, and with a slow and strict server of S3.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::join_all;
use rkv_tests::SmallDisk;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::s3::Server;
use super::*;

/// A mebibyte that cannot be compressed.
fn random_value(seed: u64) -> Vec<u8> {
    let mut value = vec![0; 1 << 20];
    fastrand::Rng::with_seed(seed).fill(&mut value);
    value
}

/// Waits until the archiver has stored `count` bases.
async fn wait_for_bases(archiver: &Process, count: usize, limit: Duration) {
    until("the archiver has stored the bases", limit, async || {
        let log = archiver.log();
        check(log.matches("stored a base").count() >= count, || log)
    })
    .await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn writing_300_megabytes_from_eight_clients_leaves_no_gap_in_the_archive() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let (client, archiver) = (cluster.client(1), archive.begin(&cluster).await);
    let write = async |writer: u64| {
        for round in 0..38 {
            let value = random_value(writer * 100 + round);
            client.put(&format!("key{writer}"), value).await;
        }
    };
    join_all((0..8).map(write)).await;
    archive.catch_up(&mut cluster).await;
    let status = archive.json("rkv archive status $PLACE").await;
    let spans = status["spans"].as_array().expect("spans");
    assert_eq!(spans.len(), 1, "{status} {}", archiver.log());
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_shorter_retention_frees_a_full_disk() {
    let (mut cluster, mut archive) = (Cluster::start(1).await, Archive::in_folder());
    let disk = SmallDisk::mount(&archive.path("archive"), 128);
    let (client, mut archiver) = (cluster.client(1), archive.begin(&cluster).await);
    for round in 0..20 {
        client.put("large", random_value(round)).await;
    }
    wait_for_bases(&archiver, 2, TIMEOUT).await;
    // The second base becomes older than the retention below.
    sleep(Duration::from_secs(5)).await;
    client.put("large", "old").await;
    archive.catch_up(&mut cluster).await;
    disk.fill();
    client.put("large", "new").await;
    archiver.wait_for_log("No space left", TIMEOUT).await;
    archiver.kill9();

    let archiver = archive.start(&cluster, "--keep-for 4s");
    archive.catch_up(&mut cluster).await;
    archiver.pause();
    assert_eq!(archive.latest().await, "large=new");
}

/// Passes the requests of one connection to `server`, except those that a slow and strict server would delay or refuse.
async fn relay(client: TcpStream, server: SocketAddr, has_stalled: Arc<AtomicBool>) -> Option<()> {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(server).await.ok()?.into_split();
    let mut responses = JoinSet::new();
    responses.spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    let mut buffer = vec![0; 64 << 10];
    loop {
        let length = from_client.read(&mut buffer).await.ok()?;
        let text = String::from_utf8_lossy(&buffer[..length]);
        let is_part = text.lines().next()?.contains("/part/");
        let is_put = text.starts_with("PUT /");
        // There is no `DeleteObjects`, and Object Lock demands a checksum.
        if text.starts_with("POST /") || is_put && !text.contains("x-amz-checksum-") {
            return None;
        }
        if is_put && is_part {
            sleep(Duration::from_secs(40)).await;
        }
        if text.starts_with("GET /") && is_part && !has_stalled.swap(true, Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        to_server.write_all(&buffer[..length]).await.ok()?;
    }
}

#[tokio::test]
#[ignore = "needs SeaweedFS"]
async fn archiving_works_on_a_slow_s3_server_with_only_the_documented_permissions() {
    let (server, mut cluster) = tokio::join!(Server::start(), Cluster::start(1));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    let (address, has_stalled) = (server.address, Arc::new(AtomicBool::new(false)));
    let stalled = Arc::clone(&has_stalled);
    let mut front = JoinSet::new();
    front.spawn(async move {
        let mut relays = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            relays.spawn(relay(client, address, Arc::clone(&stalled)));
        }
    });
    let mut archive = server.archive();
    archive.variables.push(("AWS_ENDPOINT", endpoint));
    archive
        .variables
        .push(("AWS_ACCESS_KEY_ID", "archiver".to_owned()));

    let client = cluster.client(1);
    client.put("a", random_value(1)).await;
    client.put("b", random_value(2)).await;
    let mut archiver = archive.start(&cluster, "");
    wait_for_bases(&archiver, 1, 2 * TIMEOUT).await;
    client.put("c", "3").await;
    archive.catch_up(&mut cluster).await;
    archiver.kill9();
    let export = "rkv export c --from $PLACE --at latest";
    assert_eq!(pairs(&archive.said(export).await), "c=3");
    assert!(has_stalled.load(Ordering::Relaxed));

    let list = format!(r#"{}"?list-type=2&prefix=rkv""#, server.curl());
    let first_base = archive
        .said(&format!("{list} | grep -oP '(?<=<Key>)[^<]+/base/[^<]+'"))
        .await;
    let archiver = archive.start(&cluster, "--keep-for 4s");
    until("the first base is deleted", 3 * TIMEOUT, async || {
        client.put("c", "4").await;
        let objects = archive.said(&list).await;
        check(!objects.contains(first_base.trim()), || archiver.log())
    })
    .await;
}
