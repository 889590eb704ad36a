//! Single flipped bits in the file of a log.

use std::fs;

use fastrand::Rng;

use super::*;
use crate::{DataDir, Inspection};

const COMMITS: u64 = 30;
const PER_COMMIT: u64 = 10;

#[tokio::test]
async fn a_log_with_a_flipped_bit_fails_to_open_or_reads_back_intact() {
    let temp = tempfile::tempdir().unwrap();
    let path = DataDir::open(temp.path()).unwrap().log();
    let open = || {
        let file = LogFile::with_storage(open_file(&path).unwrap());
        LogStore::open(file, LogLimits::DEFAULT)
    };
    fs::write(&path, new_file([7; 16], 16 << 10)).unwrap();
    let mut log = open().unwrap();
    log.save_vote(&vote(1)).await.unwrap();
    for first in (0..COMMITS).map(|commit| commit * PER_COMMIT) {
        let batch = entries(1, first..first + PER_COMMIT);
        log.blocking_append(batch).await.unwrap();
    }
    log.close().unwrap();
    let (good, written) = (
        fs::read(&path).unwrap(),
        entries(1, 0..COMMITS * PER_COMMIT),
    );
    let used = good.iter().rposition(|byte| *byte != 0).unwrap();

    let (mut rng, mut outcomes) = (Rng::with_seed(60), [0; 2]);
    for _ in 0..800 {
        let (at, mut bytes) = (rng.usize(..=used), good.clone());
        bytes[at] ^= 1 << rng.u8(..8);
        fs::write(&path, bytes).unwrap();
        let inspected = Inspection::open(temp.path()).unwrap().log(|_| ());
        let (log, summary) = match (open(), inspected) {
            (Ok(log), Ok(summary)) => (log, summary),
            (Err(_), Err(_)) => {
                outcomes[0] += 1;
                continue;
            }
            differing => panic!("byte {at}: {differing:?}"),
        };
        let found = log.read_blocking(0, u64::MAX).unwrap();
        assert!(found == written, "byte {at}");
        assert_eq!((log.last(), log.vote()), (summary.last, Some(vote(1))));
        outcomes[1] += 1;
        log.close().unwrap();
    }
    println!("refused and harmless: {outcomes:?}");
    assert!(outcomes[0] > 500, "{outcomes:?}");
}
