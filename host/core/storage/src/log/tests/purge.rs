use super::*;

#[tokio::test]
async fn a_purge_does_not_delete_entries_after_the_configured_retention_point() {
    let backend = disk();
    let mut log = open(&backend);
    log.set_purge_floor(PurgeFloor::Nothing).unwrap();
    log.blocking_append(entries(1, 0..10)).await.unwrap();
    log.purge(id(1, 8)).await.unwrap();
    assert_ends(&mut log, id(1, 8), id(1, 9)).await;
    assert_eq!(ids(&mut log).await.len(), 10, "nothing may go yet");

    log.set_purge_floor(PurgeFloor::Upto(id(1, 4))).unwrap();
    assert_eq!(ids(&mut log).await[0], id(1, 5));
    let mut log = reopen(log, &backend);
    assert_ends(&mut log, id(1, 4), id(1, 9)).await;
    assert_eq!(
        ids(&mut log).await,
        (5..10).map(|index| id(1, index)).collect::<Vec<_>>()
    );

    log.set_purge_floor(PurgeFloor::Upto(id(1, 9))).unwrap();
    assert_eq!(
        ids(&mut log).await.len(),
        5,
        "never beyond what openraft asked for"
    );
}

/// The leader's snapshot is ahead of the log. Keeping old entries would leave a gap in the log.
#[tokio::test]
async fn a_purge_beyond_the_last_entry_empties_the_log_regardless_of_the_retention_point() {
    let backend = disk();
    let mut log = open(&backend);
    log.set_purge_floor(PurgeFloor::Nothing).unwrap();
    log.blocking_append(entries(1, 0..3000)).await.unwrap();
    log.purge(id(2, 5000)).await.unwrap();
    log.blocking_append(entries(2, 5001..5003)).await.unwrap();
    let mut log = reopen(log, &backend);
    assert_ends(&mut log, id(2, 5000), id(2, 5002)).await;
    assert_eq!(ids(&mut log).await, [id(2, 5001), id(2, 5002)]);
    assert_eq!(log.bytes_after(None).unwrap(), 2 * WEIGHT);
}

/// Without reuse, the file would grow forever.
#[tokio::test]
async fn the_space_of_purged_entries_is_reused() {
    let backend = disk();
    let mut log = open(&backend);
    let mut lengths = Vec::new();
    for round in 0..40 {
        append_singly(&mut log, 30 * round..30 * (round + 1)).await;
        log.purge(id(1, 30 * (round + 1) - 10)).await.unwrap();
        lengths.push(backend.size().unwrap());
    }
    assert_eq!(lengths[10], lengths[39], "{lengths:?}");
    let mut log = reopen(log, &backend);
    assert_eq!(ids(&mut log).await.len(), 9);
}

/// An entry can be larger than a slot. Its extent then spans several slots.
#[tokio::test]
async fn large_entries_can_be_written_and_purged() {
    let backend = disk();
    let mut log = open(&backend);
    let mut most = 0;
    for index in 0..60 {
        let entry = match index % 3 {
            0 => command(id(1, index), index, vec![b'y'; 40_000]),
            _ => entry(1, index),
        };
        log.blocking_append([entry]).await.unwrap();
        if index > 5 {
            log.purge(id(1, index - 3)).await.unwrap();
        }
        // When this returns, the purge is on disk, too.
        log.save_vote(&vote(index + 1)).await.unwrap();
        most = most.max(backend.size().unwrap());
        let mut again = open(&TestBackend::holding(backend.content()));
        let found = again.try_get_log_entries(..).await.unwrap();
        assert_eq!(found, log.try_get_log_entries(..).await.unwrap());
    }
    assert!(most < 20 * (16 << 10), "{most}");
}
