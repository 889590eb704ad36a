//! Snapshots that arrive from a peer.

use super::*;

/// Sends at most `limit` missing bytes, `step` at a time.
fn send(from: &SnapshotFile, to: &mut IncomingSnapshot, step: usize, limit: u64) {
    let stop = to.offset() + limit;
    let mut buffer = vec![0; step];
    while to.offset() < stop {
        let wanted = usize::try_from(stop - to.offset()).map_or(step, |left| left.min(step));
        let read = from.read_at(to.offset(), &mut buffer[..wanted]).unwrap();
        if read == 0 {
            break;
        }
        to.write_at_end(&buffer[..read]).unwrap();
    }
}

#[test]
fn a_transfer_resumes_after_a_restart_of_the_receiver() {
    let sender = Fixture::new();
    let mut receiver = Fixture::new();
    let sent = write(&sender.store, 9, &[&[1; 1000], &[2; 1000]]);
    let mut incoming = receiver.store.incoming(sent.id()).unwrap();
    send(&sent, &mut incoming, 100, 700);
    drop(incoming);

    receiver.reopen();
    let mut incoming = receiver.store.incoming(sent.id()).unwrap();
    assert_eq!(incoming.offset(), 700);
    send(&sent, &mut incoming, 300, u64::from(u32::MAX));
    let received = incoming.finish().unwrap();
    assert_eq!(received.id(), sent.id());
    assert_eq!(content(&received), content(&sent));
    assert_eq!(
        newest_index(&receiver.store),
        None,
        "openraft has not decided yet"
    );
    let kept = receiver.store.keep(received.clone()).unwrap();
    receiver.store.discard(&received).unwrap();
    assert_eq!(content(&kept), content(&sent));
    assert_eq!(newest_index(&receiver.store), Some(9));
    assert_eq!(receiver.count("partial"), 0);
    assert_eq!(receiver.count("received"), 0);
}

#[test]
fn an_incomplete_or_wrong_transfer_is_refused() {
    let sender = Fixture::new();
    let receiver = Fixture::new();
    let sent = write(&sender.store, 9, &[&[1; 1000]]);

    let mut bytes = vec![0; sent.size() as usize];
    sent.read_at(0, &mut bytes).unwrap();
    let changed = [&bytes[..500], &[7], &bytes[501..]].concat();
    let longer = [&bytes[..], b"x"].concat();
    let other_id = write(&sender.store, 10, &[&[1; 1000]]).id();
    for (id, bytes) in [
        (sent.id(), &bytes[..500]),
        (sent.id(), &changed[..]),
        (sent.id(), &longer[..]),
        (other_id, &bytes[..]),
    ] {
        let mut incoming = receiver.store.incoming(id).unwrap();
        assert_eq!(incoming.offset(), 0, "it starts from nothing");
        incoming.write_at_end(bytes).unwrap();
        let finished = incoming.finish();
        assert!(
            matches!(finished, Err(StorageError::Damaged { .. })),
            "{finished:?}"
        );
    }
    assert_eq!(receiver.count("partial") + receiver.count("received"), 0);
}

#[test]
fn a_new_transfer_replaces_an_unfinished_transfer() {
    let sender = Fixture::new();
    let receiver = Fixture::new();
    let old = write(&sender.store, 1, &[b"1"]);
    let new = write(&sender.store, 2, &[b"2"]);
    let mut first = receiver.store.incoming(old.id()).unwrap();
    send(&old, &mut first, 10, 10);
    let mut second = receiver.store.incoming(new.id()).unwrap();
    assert_eq!(receiver.count("partial"), 1);
    assert_refused(first.write_at_end(b"x"));
    send(&new, &mut second, 10, 10_000);
    receiver.store.keep(second.finish().unwrap()).unwrap();
    assert_eq!(newest_index(&receiver.store), Some(2));
}

/// Receives the snapshot of another store.
fn receive(fixture: &Fixture, snapshot: &SnapshotFile) -> SnapshotFile {
    let mut incoming = fixture.store.incoming(snapshot.id()).unwrap();
    send(snapshot, &mut incoming, 100, u64::MAX);
    incoming.finish().unwrap()
}

#[test]
fn repairing_from_a_peer_replaces_local_snapshots_even_with_an_older_snapshot() {
    for index in [3, 7, 8, 20] {
        let (mut fixture, donor) = (Fixture::new(), Fixture::new());
        write(&fixture.store, 7, &[b"bad"]);
        write(&fixture.store, 8, &[b"bad"]);
        let good = write(&donor.store, index, &[b"good"]);
        let received = receive(&fixture, &good);
        let applied = Some(LogId::new_term_index(1, 20));
        fixture.store.replace_by(&received, applied).unwrap();
        for _ in 0..2 {
            let newest = fixture.store.newest_good().unwrap().unwrap();
            assert_eq!(newest.id(), good.id(), "{index}");
            assert_eq!(fixture.store.indexes(), [index]);
            assert_eq!(fixture.count("snap"), 1);
            fixture.reopen();
        }
    }
}

/// openraft purges the log up to the leader's snapshot, so the node could not start from an older
/// one.
#[test]
fn repairing_from_a_peer_keeps_an_unapplied_snapshot_received_from_the_leader() {
    let (mut fixture, peer) = (Fixture::new(), Fixture::new());
    write(&fixture.store, 7, &[b"bad"]);
    let leaders = receive(&fixture, &write(&peer.store, 30, &[b"good"]));
    let leaders = fixture.store.keep(leaders).unwrap();
    let good = receive(&fixture, &write(&peer.store, 5, &[b"good"]));
    let applied = Some(LogId::new_term_index(1, 9));
    fixture.store.replace_by(&good, applied).unwrap();
    for _ in 0..2 {
        assert_eq!(fixture.store.indexes(), [5, 30]);
        let newest = fixture.store.newest_good().unwrap().unwrap();
        assert_eq!(newest.id(), leaders.id());
        fixture.reopen();
    }
}

#[test]
fn a_snapshot_being_written_fails_if_a_repair_replaces_the_snapshots_meanwhile() {
    let (fixture, peer) = (Fixture::new(), Fixture::new());
    let applied = Some(LogId::new_term_index(1, 9));
    let mut begun = fixture.store.begin(meta(9), Vec::new()).unwrap();
    begun.write_chunk(b"bad").unwrap();
    let good = receive(&fixture, &write(&peer.store, 5, &[b"good"]));
    fixture.store.replace_by(&good, applied).unwrap();
    let error = begun.finish().unwrap_err();
    assert!(matches!(error, StorageError::Superseded), "{error}");
    assert_eq!(fixture.store.indexes(), [5]);
    assert_eq!(fixture.count("tmp"), 0);
    write(&fixture.store, 9, &[b"repaired"]);
}
