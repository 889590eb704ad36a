//! Snapshots that are sent while they are written.

use futures::FutureExt;

use super::*;
use crate::{OutgoingSnapshot, SnapshotFeed};

/// A shared file with one chunk, whose size is estimated too low.
fn begin(sender: &Fixture, feed: &SnapshotFeed) -> SnapshotWriter {
    let mut writer = sender.store.begin_temporary(meta(9), Vec::new()).unwrap();
    writer.share(feed.clone(), 10).unwrap();
    writer.write_chunk(&[1; 1000]).unwrap();
    writer
}

/// Sends the rest of a complete file.
async fn send_rest(from: &OutgoingSnapshot, id: SnapshotId, to: &Fixture) -> SnapshotFile {
    let mut incoming = to.store.incoming(id).unwrap();
    loop {
        let part = from.read(id, incoming.offset(), 300).await;
        match part.unwrap().unwrap() {
            part if part.is_empty() => return incoming.finish().unwrap(),
            part => incoming.write_at_end(&part).unwrap(),
        }
    }
}

#[tokio::test]
async fn a_transfer_begins_before_the_file_is_complete_and_resumes_afterwards() {
    let (sender, mut receiver) = (Fixture::new(), Fixture::new());
    let (outgoing, feed) = OutgoingSnapshot::with_feed();
    assert!(outgoing.early_id().now_or_never().is_none());
    let mut writer = begin(&sender, &feed);
    let id = outgoing.early_id().await.unwrap();
    let first = outgoing.read(id, 0, 5_000).await.unwrap().unwrap();
    assert!(first.ends_with(&[1; 1000]));
    let sent = first.len() as u64;
    assert!(outgoing.read(id, sent, 1).now_or_never().is_none());
    assert!(outgoing.final_id().now_or_never().is_none());
    let mut incoming = receiver.store.incoming(id).unwrap();
    incoming.write_at_end(&first).unwrap();
    drop(incoming);

    writer.write_chunk(&[2; 1000]).unwrap();
    let file = writer.finish().unwrap();
    drop(feed);
    assert!(!outgoing.has_failed());
    receiver.reopen();
    assert_eq!(outgoing.early_id().await.unwrap(), id);
    assert_eq!(receiver.store.incoming(id).unwrap().offset(), sent);
    assert_eq!(send_rest(&outgoing, id, &receiver).await.id(), file.id());

    let id = outgoing.final_id().await.unwrap();
    assert_eq!(id, file.id());
    assert_eq!(send_rest(&outgoing, id, &Fixture::new()).await.id(), id);
}

#[tokio::test]
async fn a_transfer_starts_again_if_the_writer_discards_bytes() {
    let (sender, receiver) = (Fixture::new(), Fixture::new());
    let (outgoing, feed) = OutgoingSnapshot::with_feed();
    let abandoned = begin(&sender, &feed);
    let first = outgoing.early_id().await.unwrap();
    drop(abandoned);
    assert_eq!(outgoing.read(first, 0, 1).await.unwrap(), None);
    assert!(!outgoing.has_failed());

    let mut writer = begin(&sender, &feed);
    let (second, position) = (outgoing.early_id().await.unwrap(), writer.position());
    writer.write_chunk(b"discarded").unwrap();
    writer.rewind(position).unwrap();
    writer.write_chunk(b"kept").unwrap();
    writer.finish().unwrap();
    for id in [first, second] {
        assert_eq!(outgoing.read(id, 0, 1).await.unwrap(), None);
    }
    let received = send_rest(&outgoing, outgoing.early_id().await.unwrap(), &receiver).await;
    assert_eq!(content(&received), [&[1; 1000][..], b"kept"].concat());
}

#[tokio::test]
async fn dropping_the_snapshot_writer_fails_the_reader_and_vice_versa() {
    let sender = Fixture::new();
    let (outgoing, feed) = OutgoingSnapshot::with_feed();
    drop((begin(&sender, &feed), feed));
    assert!(outgoing.has_failed());
    assert_refused(outgoing.early_id().await);
    assert_refused(outgoing.final_id().await);

    let (outgoing, feed) = OutgoingSnapshot::with_feed();
    let mut writer = begin(&sender, &feed);
    drop(outgoing);
    assert_refused(writer.write_chunk(b"in vain"));
    drop(writer);
    assert_eq!(sender.count("tmp"), 0);
}
