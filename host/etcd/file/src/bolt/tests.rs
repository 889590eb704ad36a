use std::io::Cursor;

use super::*;

const PAGE: usize = 512;

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

fn written(pairs: &Pairs) -> Vec<u8> {
    let mut writer = Writer::new(Cursor::new(Vec::new()), PAGE).unwrap();
    for (key, value) in pairs {
        writer.push(key, value.clone()).unwrap();
    }
    writer.end_bucket(b"pairs").unwrap();
    writer.end_bucket(b"empty").unwrap();
    writer.finish(7).unwrap().into_inner()
}

fn read(file: &dyn Source) -> Result<Pairs> {
    let mut walk = Walk::new(file, Meta::newest(file)?);
    let mut pairs = Vec::new();
    for bucket in walk.buckets()?.into_values() {
        walk.pairs(bucket, |pair| {
            assert_eq!(file.bytes(pair.offset, pair.value.len())?, pair.value);
            pairs.push((pair.key.to_vec(), pair.value.to_vec()));
            Ok(())
        })?;
    }
    Ok(pairs)
}

fn numbered(count: u32, mut value_bytes: impl FnMut() -> usize) -> Pairs {
    let pair = |number: u32| (number.to_be_bytes().to_vec(), vec![b'v'; value_bytes()]);
    (0..count).map(pair).collect()
}

/// The offset and the number of elements of each branch.
fn branches(file: &[u8]) -> Vec<(usize, u16)> {
    let (mut found, mut at) = (Vec::new(), 2 * PAGE);
    while at < file.len() {
        if u16_at(file, at + 8) == BRANCH {
            found.push((at, u16_at(file, at + 10)));
        }
        at += PAGE * (1 + u32_at(file, at + 12) as usize);
    }
    found
}

#[test]
fn trees_of_any_size_are_read_back_and_have_no_branch_with_one_child() {
    let mut rng = fastrand::Rng::with_seed(1);
    for count in (0..40).chain(200..215).chain([3_000]) {
        for largest in [0, 100, 5_000] {
            let pairs = numbered(count, || rng.usize(largest / 2..=largest));
            let file = written(&pairs);
            assert!(read(&file).unwrap() == pairs, "{count} of {largest}");
            assert!(branches(&file).iter().all(|(_, children)| *children >= 2));
        }
    }
}

#[test]
fn a_corrupted_bolt_file_is_refused_with_the_cause() {
    let good = written(&numbered(200, || 50));
    let (root, _) = branches(&good)[0];
    let (child, leaf) = (root + HEAD_BYTES + 8, 2 * PAGE);
    let own_id = (root / PAGE) as u64;
    let cases: [(usize, &[u8], &str); 8] = [
        (PAGE + 50, &[1], "checksum"),
        (child, &own_id.to_le_bytes(), "used twice"),
        (child, &u64::MAX.to_le_bytes(), "does not exist"),
        (leaf, &[9], "wrong header"),
        (leaf + 10, &[0, 0], "is empty"),
        (leaf + 10, &[255, 255], "not part of a tree"),
        (leaf + HEAD_BYTES + 12, &[255; 4], "outside its bounds"),
        (leaf + HEAD_BYTES, &[1], "nested"),
    ];
    for (at, bytes, cause) in cases {
        let mut file = good.clone();
        file[at..at + bytes.len()].copy_from_slice(bytes);
        let error = read(&file).unwrap_err().to_string();
        assert!(error.contains(cause), "{cause}: {error}");
    }
    let short = read(&good[..good.len() - PAGE].to_vec()).unwrap_err();
    assert!(short.to_string().contains("it ends after"), "{short}");
    let unsorted = read(&written(&vec![(vec![1], vec![]); 2])).unwrap_err();
    assert!(unsorted.to_string().contains("out of order"), "{unsorted}");
}
