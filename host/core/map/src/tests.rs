//! Maps against a `BTreeMap`, and with damaged files.

use std::collections::BTreeSet;
use std::fs;

use fastrand::Rng;
use tempfile::TempDir;

use super::testing::{Pairs, Sample, copy_of, flush, id_of, keep_state, maps_in, meta, pairs_of};
use super::*;

fn key(rng: &mut Rng) -> Vec<u8> {
    (0..rng.usize(..4))
        .map(|_| [0, 1, 7, 255][rng.usize(..4)])
        .collect()
}

fn write(rng: &mut Rng, map: &mut Map, model: &mut Pairs) {
    let key = key(rng);
    let value = (rng.u8(..3) > 0).then(|| vec![rng.u8(..3); rng.usize(..3) * 40]);
    let old = map.set(&key, value.as_deref()).unwrap();
    let expected = match value {
        Some(value) => model.insert(key, value),
        None => model.remove(&key),
    };
    assert_eq!(old.as_deref(), expected.as_deref());
}

fn compare_a_scan(rng: &mut Rng, map: &Map, model: &Pairs) {
    let (start, end) = (key(rng), rng.bool().then(|| key(rng)));
    let (backwards, most) = (rng.bool(), rng.usize(1..30));
    let is_within = |key: &Vec<u8>| *key >= start && end.as_ref().is_none_or(|end| key < end);
    let mut expected = Vec::from_iter(model.clone());
    expected.retain(|(key, _)| is_within(key));
    if backwards {
        expected.reverse();
    }
    expected.truncate(most);
    let (mut found, end) = (Vec::new(), end.as_deref());
    let span = Span {
        start: &start,
        end,
        backwards,
    };
    let read = |key: &[u8], value: &[u8]| {
        found.push((key.to_vec(), value.to_vec()));
        found.len() < most
    };
    map.scan(span, read).unwrap();
    assert_eq!(found, expected);
}

#[test]
fn a_map_behaves_as_a_btree_map_through_undos_flush_points_flushes_scrubs_and_restarts() {
    for seed in 0..6 {
        let (rng, folder) = (&mut Rng::with_seed(seed), TempDir::new().unwrap());
        let mut maps = maps_in(&folder, Flushing::ByHand);
        let (mut map, mut model) = (maps.create().unwrap(), Pairs::new());
        let (mut rollback, mut scrubs): (Option<Pairs>, _) = (None, 0);
        for step in 1..1_500 {
            match rng.u8(..100) {
                0..55 => write(rng, &mut map, &mut model),
                55..70 => compare_a_scan(rng, &map, &model),
                70..78 => {
                    let probed = key(rng);
                    let peeked = map.peek(&probed).unwrap();
                    assert_eq!(
                        peeked.as_deref(),
                        model.get(&probed).map(|value| &value[..])
                    );
                    let (mark, stats, mut undone) =
                        (map.mark(), map.stats().clone(), model.clone());
                    (0..5).for_each(|_| write(rng, &mut map, &mut undone));
                    map.wake_at(Some(step));
                    map.undo(mark);
                    assert_eq!(map.stats().clone(), stats);
                }
                78..86 => drop(map.add_flush_point(meta(0)).unwrap()),
                86..93 => {
                    map.file().unwrap().scrub();
                    map.file().unwrap().work().unwrap();
                }
                93..95 => {
                    keep_state(&mut map, step);
                    rollback = Some(model.clone());
                }
                95..97 => {
                    let newest = map.stats().rollbacks.last().map(|state| state.since);
                    let Some(past) = newest.and_then(|since| map.view().past(since)) else {
                        continue;
                    };
                    map.drop_ordinary_states();
                    keep_state(&mut map, step);
                    map.go_back(&past).unwrap();
                    model = rollback.replace(model).unwrap();
                }
                97..99 => {
                    let copy = copy_of(map.view(), rng.usize(1..300)).unwrap();
                    assert_eq!(
                        (pairs_of(&copy), copy.stats()),
                        (model.clone(), map.stats())
                    );
                }
                _ => {
                    flush(&mut map);
                    scrubs += map.file().unwrap().usage().scrubs;
                    let id = id_of(&map);
                    drop((map, maps));
                    maps = maps_in(&folder, Flushing::ByHand);
                    map = maps.resume(id).unwrap().0;
                }
            }
        }
        assert_eq!(pairs_of(&map), model, "seed {seed}");
        assert!(scrubs > 3, "seed {seed}: only {scrubs} scrubs have ended");
    }
}

#[test]
fn the_hash_depends_on_the_pairs_and_not_on_their_history() {
    let (mut one, mut other) = (Map::default(), Map::default());
    for (key, value) in [(b"a", b"1"), (b"b", b"2")] {
        one.set(key, Some(value)).unwrap();
    }
    for (key, value) in [(b"b", b"3"), (b"c", b"4"), (b"a", b"1"), (b"b", b"2")] {
        other.set(key, Some(value)).unwrap();
    }
    assert_ne!(one.stats().live, other.stats().live);
    other.set(b"c", None).unwrap();
    assert_eq!(one.stats().live, other.stats().live);
    // Must not change: nodes of different releases compare this hash.
    assert_eq!(
        one.stats().live.hash,
        146_759_231_996_270_902_630_999_656_364_705_832_834
    );
}

#[test]
fn an_expired_rollback_state_is_dropped_and_deleted_from_the_file() {
    let folder = TempDir::new().unwrap();
    let maps = maps_in(&folder, Flushing::ByHand);
    let mut map = maps.create().unwrap();
    keep_state(&mut map, 7);
    map.set(b"key", Some(b"new")).unwrap();
    flush(&mut map);
    let keys_in_file = |map: &Map| {
        let (all, mut keys) = (std::ops::Bound::Unbounded, 0);
        let count = |_: &[u8], _: &[u8]| {
            keys += 1;
            true
        };
        map.view()
            .scan_file(None, (all, all), false, count)
            .unwrap();
        keys
    };
    map.age_rollback_states(5_000, 100);
    map.age_rollback_states(5_099, 100);
    while maps.work() {}
    assert_eq!(
        (!map.stats().rollbacks.is_empty(), keys_in_file(&map)),
        (true, 2)
    );
    map.age_rollback_states(5_100, 100);
    flush(&mut map);
    while maps.work() {}
    assert_eq!((map.stats().rollbacks.len(), keys_in_file(&map)), (0, 1));

    // A rollback state that is discarded before its flush never reaches the file.
    keep_state(&mut map, 8);
    map.set(b"key", Some(b"newer")).unwrap();
    map.drop_rollback_state(8);
    flush(&mut map);
    assert_eq!(keys_in_file(&map), 1);
}

#[test]
fn the_scrub_finds_a_pair_that_the_tree_has_lost() {
    let Sample { path, .. } = &Sample::new(1_000, false);
    let file = fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let tree = tree::Tree::open(folder::OsFile(file), None, tree::Check::OnDemand).unwrap();
    tree.commit(|writer| writer.write_all([(&b"\0key-0500"[..], None)]))
        .unwrap();
    drop(tree);
    let error = inspect(path, true).unwrap_err().to_string();
    assert!(
        error.contains("its 999 pairs do not have the sum of the 1000"),
        "{error}"
    );
    assert!(copy_of(inspect(path, false).unwrap().0, 1 << 20).is_err());
}

#[test]
fn a_missing_empty_truncated_or_unfinished_file_is_reported_as_damaged() {
    let mut sample = Sample::new(1_000, false);
    let whole = fs::read(&sample.path).unwrap();
    let is_damaged = |sample: &Sample| matches!(sample.resume(), Err(MapError::Damaged(_)));
    assert!(!is_damaged(&sample));
    for content in [&[][..], &[7; 10_000], &whole[..100], &whole[..5_000]] {
        fs::write(&sample.path, content).unwrap();
        assert!(is_damaged(&sample), "{} bytes", content.len());
    }
    fs::remove_file(&sample.path).unwrap();
    assert!(is_damaged(&sample));

    let mut unfinished = maps_in(&sample.folder, Flushing::ByHand).create().unwrap();
    flush(&mut unfinished);
    unfinished.add_flush_point(None).unwrap();
    unfinished.last_flush_point().unwrap().flushed().unwrap();
    sample.id = id_of(&unfinished);
    drop(unfinished);
    assert!(is_damaged(&sample));
}

#[test]
fn importing_a_truncated_or_corrupted_export_fails_or_yields_the_original_pairs() {
    let (rng, mut map) = (&mut Rng::with_seed(1), Map::default());
    for number in 0..20_u8 {
        map.set(&[number], Some(&[number; 3])).unwrap();
    }
    let whole = Export::new(map.view()).read(1 << 20).unwrap().unwrap();
    let import = |bytes: &[u8]| {
        let mut import = Import::new(Map::default());
        let imported = import.write(bytes).and_then(|()| import.finish());
        let mut check = ImportCheck::default();
        let checked = check.write(bytes).and_then(|()| check.finish());
        assert_eq!(checked.is_ok(), imported.is_ok());
        imported
    };
    // Each pair has 13 bytes. The sum does not depend on their order.
    let mut swapped = whole.clone();
    swapped[whole.len() - 26..].rotate_left(13);
    let error = import(&swapped).unwrap_err().to_string();
    assert!(error.contains("out of order"), "{error}");
    for at in 0..whole.len() {
        assert!(import(&whole[..at]).is_err(), "cut at {at}");
        let mut bytes = whole.clone();
        bytes[at] ^= 1 << rng.u8(..8);
        // A changed time in the header is not detected here. The checksums of the enclosing
        // snapshot file cover it.
        if let Ok(copy) = import(&bytes) {
            assert_eq!(pairs_of(&copy), pairs_of(&map), "changed at {at}");
        }
    }
}

#[test]
fn map_files_are_deleted_when_neither_retained_nor_open() {
    let folder = TempDir::new().unwrap();
    let maps = maps_in(&folder, Flushing::ByHand);
    let [named, used, other] = [(); 3].map(|()| maps.create().unwrap());
    let ids = [&named, &used].map(id_of);
    drop((named, other));
    maps.retain(|| Ok(BTreeSet::from([ids[0]]))).unwrap();
    let left = OsFolder(folder.path().into()).list().unwrap();
    assert_eq!(BTreeSet::from_iter(left), ids.map(MapId::file_name).into());
}

#[test]
fn writes_to_an_existing_map_are_not_flushed_when_only_new_maps_may_flush() {
    let sample = Sample::new(1_000, false);
    let maps = maps_in(&sample.folder, Flushing::OnlyNew);
    let (mut map, _) = maps.resume(sample.id).unwrap();
    map.set(b"later", Some(b"")).unwrap();
    map.add_flush_point(meta(9)).unwrap();
    while maps.work() {}
    assert!(map.get(b"later").unwrap().is_some());
    drop((map, maps));
    let (view, meta) = inspect(&sample.path, true).unwrap();
    assert_eq!((view.stats().live.pairs, meta), (1_000, vec![0]));
}

#[test]
fn opening_a_map_deletes_the_temporary_file_of_an_interrupted_compaction() {
    let sample = Sample::new(1_000, false);
    let copy = sample.path.with_extension("copy");
    fs::write(&copy, "half of a copy").unwrap();
    let maps = maps_in(&sample.folder, Flushing::ByHand);
    maps.read(sample.id).unwrap();
    assert!(!copy.exists());
}
