//! Maps whose files are damaged, deleted, or share their folder with other files.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fastrand::Rng;
use redb::TableDefinition;
use tempfile::TempDir;

use super::testing::*;
use super::*;

const PAGE_BYTES: usize = 4096;

impl Sample {
    fn marker(&self) -> PathBuf {
        self.folder.path().join(self.id.marker_name())
    }

    /// Reads and writes the map in every way. Panics at a wrong answer.
    fn exercise(&self, map: &mut Map) -> Result<(), MapError> {
        for (key, value) in &self.pairs {
            assert_eq!(map.peek(key)?.as_deref(), Some(&value[..]));
            assert_eq!(map.peek(&[key, &b"-absent"[..]].concat())?, None);
        }
        for backwards in [false, true] {
            let (mut expected, mut found) = (Vec::from_iter(self.pairs.clone()), Vec::new());
            let span = Span {
                backwards,
                ..Span::default()
            };
            map.scan(span, |key, value| {
                found.push((key.to_vec(), value.to_vec()));
                true
            })?;
            if backwards {
                expected.reverse();
            }
            assert!(found == expected, "a scan is wrong");
        }
        map.set(b"later", Some(b"value"))?;
        map.add_flush_point(Some(Box::new(|| Ok(vec![0]))))?;
        let file = Arc::clone(map.file().unwrap());
        file.scrub();
        while file.work()? {}
        copy_of(map.view(), 1 << 20).map(drop)
    }
}

/// Flips a bit in the last byte of each occurrence of `text`.
fn damage(path: &Path, text: &[u8]) {
    let mut bytes = fs::read(path).unwrap();
    let places = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text));
    for at in places.collect::<Vec<_>>() {
        bytes[at + text.len() - 1] ^= 0x40;
    }
    fs::write(path, bytes).unwrap();
}

/// Lowers a key in the middle of each branch page, so that lookups miss the keys before it.
fn damage_branches(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    for page in bytes.chunks_mut(PAGE_BYTES).filter(|page| page[0] == 2) {
        let keys = (0..page.len()).filter(|at| page[*at..].starts_with(b"key-"));
        let keys: Vec<usize> = keys.collect();
        if let Some(at) = keys.get(keys.len() / 2) {
            page[at + 5] ^= 0x10;
        }
    }
    fs::write(path, bytes).unwrap();
}

#[test]
#[ignore = "needs much time"]
fn a_bit_flip_never_gives_wrong_data_and_offline_inspection_fails_exactly_if_using_fails() {
    let (rng, mut outcomes) = (&mut Rng::with_seed(60), [0; 2]);
    for is_killed in [false, true] {
        let sample = Sample::new(300, is_killed);
        let good = fs::read(&sample.path).unwrap();
        // Each page in use is equally likely, so that the header and the branches get their share.
        let used = good
            .chunks(PAGE_BYTES)
            .enumerate()
            .filter_map(|(number, page)| {
                let start = number * PAGE_BYTES;
                Some(start..=start + page.iter().rposition(|byte| *byte != 0)?)
            });
        let used: Vec<_> = used.collect();
        for _ in 0..700 {
            let page = used[rng.usize(..used.len())].clone();
            let (at, bit, mut bytes) = (rng.usize(page), rng.u8(..8), good.clone());
            println!("bit {bit} of byte {at}, killed: {is_killed}");
            bytes[at] ^= 1 << bit;
            fs::write(&sample.path, bytes).unwrap();
            let inspected = inspect(&sample.path, true).map(drop);
            let used = sample
                .resume()
                .and_then(|mut map| sample.exercise(&mut map));
            assert!(!matches!(used, Err(MapError::Unwritable(_))), "{used:?}");
            assert_eq!(inspected.is_ok(), used.is_ok(), "{inspected:?}, {used:?}");
            assert_eq!(fs::remove_file(sample.marker()).is_ok(), used.is_err());
            outcomes[usize::from(used.is_ok())] += 1;
        }
    }
    println!("refused and harmless: {outcomes:?}");
    assert!(outcomes.iter().all(|count| *count > 20), "{outcomes:?}");
}

#[test]
fn a_damaged_key_value_or_branch_page_gives_an_error_instead_of_a_missing_pair() {
    let damages: [fn(&Path); 3] = [
        |path| damage(path, b"value-0500"),
        |path| damage(path, b"key-0500"),
        damage_branches,
    ];
    for damage in damages {
        let sample = Sample::new(3_000, false);
        damage(&sample.path);
        let used = sample
            .resume()
            .and_then(|mut map| sample.exercise(&mut map));
        assert!(matches!(used, Err(MapError::Damaged(_))), "{used:?}");
    }
}

#[test]
fn damage_to_the_file_of_an_open_map_is_detected_on_read() {
    for is_rewritten in [false, true] {
        let sample = Sample::new(3_000, false);
        let mut map = sample.resume().unwrap();
        let pairs = if is_rewritten {
            // Afterwards, this process has written every page.
            fill(&mut map, 3_000, 1)
        } else {
            sample.pairs.clone()
        };
        // In more pages than redb's cache holds, because a cached page is still right.
        let keys: Vec<_> = (0..3_000).step_by(250).map(key).collect();
        keys.iter().for_each(|key| damage(&sample.path, key));
        let error = keys.iter().find_map(|key| {
            let check = |value: Option<Data>| assert_eq!(value.as_deref(), Some(&pairs[key][..]));
            map.get(key).map(check).err()
        });
        assert!(matches!(error, Some(MapError::Damaged(_))));
        assert!(matches!(
            map.file().unwrap().check(),
            Err(MapError::Damaged(_))
        ));
        assert!(sample.marker().exists());
    }
}

/// Earlier releases did not verify pages, and a flush gave a damaged branch a new checksum.
#[test]
fn a_scrub_detects_unreachable_keys_and_the_map_stays_marked_damaged_after_a_restart() {
    let sample = Sample::new(1_000, false);
    let good = fs::read(&sample.path).unwrap();
    damage_branches(&sample.path);
    let database = redb::Database::open(&sample.path).unwrap();
    let transaction = database.begin_write().unwrap();
    let pairs = TableDefinition::<&[u8], &[u8]>::new("pairs");
    let mut table = transaction.open_table(pairs).unwrap();
    let last = &b"\0key-0999"[..];
    let value = table.remove(last).unwrap().unwrap().value().to_vec();
    table.insert(last, &value[..]).unwrap();
    drop(table);
    transaction.commit().unwrap();
    drop(database);

    let before = fs::read(&sample.path).unwrap();
    let error = inspect(&sample.path, true).unwrap_err().to_string();
    assert!(error.contains("a lookup does not find"), "{error}");
    assert!(before == fs::read(&sample.path).unwrap() && !sample.marker().exists());
    let file = Arc::clone(sample.resume().unwrap().file().unwrap());
    file.scrub();
    while let Ok(true) = file.work() {}
    assert!(matches!(file.check(), Err(MapError::Damaged(_))));
    drop(file);
    assert!(matches!(sample.resume(), Err(MapError::Damaged(_))));

    fs::write(&sample.path, good).unwrap();
    sample.exercise(&mut sample.resume().unwrap()).unwrap();
    assert!(!sample.marker().exists());
}

#[test]
fn a_missing_or_damaged_chunk_of_a_large_value_is_detected_despite_valid_page_checksums() {
    for replacement in [None, Some(&b"other"[..])] {
        let sample = Sample::new(1, false);
        fill(&mut sample.resume().unwrap(), 1, 4 << 10);
        let database = redb::Database::open(&sample.path).unwrap();
        let transaction = database.begin_write().unwrap();
        let pieces = TableDefinition::<&[u8], &[u8]>::new("pieces");
        let mut table = transaction.open_table(pieces).unwrap();
        let piece = &b"\0key-0000\0"[..];
        assert!(table.remove(piece).unwrap().is_some());
        if let Some(other) = replacement {
            table.insert(piece, other).unwrap();
        }
        drop(table);
        transaction.commit().unwrap();
        drop(database);
        assert!(inspect(&sample.path, true).is_err());
        let read = sample.resume().unwrap().get(&key(0));
        assert!(matches!(read, Err(MapError::Damaged(_))));
    }
}

#[test]
fn a_file_that_is_deleted_or_replaced_while_in_use_is_written_again() {
    for is_replaced in [false, true] {
        let sample = Sample::new(300, false);
        let map = sample.resume().unwrap();
        let file = Arc::clone(map.file().unwrap());
        file.work().unwrap();
        assert_eq!(file.warning(), None);
        fs::remove_file(&sample.path).unwrap();
        if is_replaced {
            fs::write(&sample.path, "other").unwrap();
        }
        file.work().unwrap();
        assert!(file.warning().unwrap().contains("take a backup"));
        while file.work().unwrap() {}
        assert_eq!(file.warning(), None);
        drop((map, file));
        sample.exercise(&mut sample.resume().unwrap()).unwrap();
    }
}

#[test]
fn the_file_of_another_map_is_refused() {
    let (ours, theirs) = (Sample::new(10, false), Sample::new(20, false));
    fs::copy(&theirs.path, &ours.path).unwrap();
    for error in [
        ours.resume().unwrap_err(),
        inspect(&ours.path, true).unwrap_err(),
    ] {
        assert!(
            error.to_string().contains(&theirs.id.file_name()),
            "{error}"
        );
    }
}

#[test]
fn only_the_files_of_unused_maps_are_deleted() {
    let sample = Sample::new(1, false);
    let (folder, name) = (sample.folder.path(), sample.id.file_name());
    let foreign = [
        format!("{name}.bak"),
        "notes.txt".to_owned(),
        "1.redb".to_owned(),
        "00000000000000AB.redb".to_owned(),
    ];
    for name in foreign.iter().chain([&sample.id.marker_name()]) {
        fs::write(folder.join(name), "").unwrap();
    }
    let folders = ["lost+found".to_owned(), MapId(7).file_name()];
    for name in &folders {
        fs::create_dir(folder.join(name)).unwrap();
    }
    let maps = maps_in(&sample.folder, Flushing::ByHand);
    maps.retain(|| Ok(BTreeSet::from([sample.id]))).unwrap();
    assert!(sample.path.exists() && sample.marker().exists());
    maps.retain(|| Ok(BTreeSet::new())).unwrap();
    let name = |entry: io::Result<fs::DirEntry>| entry.unwrap().file_name().into_string().unwrap();
    let left: BTreeSet<String> = fs::read_dir(folder).unwrap().map(name).collect();
    assert_eq!(left, foreign.into_iter().chain(folders).collect());
}

#[test]
fn queued_flushes_are_merged_only_if_the_disk_has_room_for_all_their_pages() {
    for (room, expected) in [(1 << 29, 1), (0, 3)] {
        let folder = TempDir::new().unwrap();
        let (maps, _) = faulty_maps(&folder, Flushing::ByHand, Some(room));
        let mut map = maps.create().unwrap();
        for number in 0..12_000_u32 {
            map.set(&number.to_be_bytes(), Some(&[1; 800])).unwrap();
        }
        flush(&mut map);
        let file = Arc::clone(map.file().unwrap());
        let before = file.usage().flushes;
        // The pages of 3,000 keys fit an eighth of the reserve, those of 6,000 do not.
        for round in 0..3 {
            for number in (round..12_000_u32).step_by(4) {
                map.set(&number.to_be_bytes(), Some(&[2; 800])).unwrap();
            }
            let meta = Box::new(move || Ok(round.to_be_bytes().to_vec()));
            map.add_flush_point(Some(meta)).unwrap();
        }
        let (view, meta) = maps.read(id_of(&map)).unwrap();
        assert_eq!(file.usage().flushes - before, expected);
        assert_eq!((view.stats(), &meta[..]), (map.stats(), &[0, 0, 0, 2][..]));
    }
}

#[test]
fn only_one_map_file_is_copied_at_a_time_when_free_space_fits_only_one_copy() {
    let folder = TempDir::new().unwrap();
    let (maps, _) = faulty_maps(&folder, Flushing::ByHand, Some(3 << 20));
    let mut all = [(); 2].map(|()| maps.create().unwrap());
    for map in &mut all {
        fill(map, 40, 30_000);
    }
    let mut most = 0;
    while maps.work() {
        most = most.max(copies_in(&OsFolder(folder.path().into())).len());
    }
    assert_eq!(most, 1);
    assert!(
        all.iter()
            .all(|map| map.file().unwrap().usage().scrubs == 1)
    );
}

#[test]
fn compacting_a_map_file_is_aborted_before_using_the_disk_space_reserved_for_the_log() {
    let folder = TempDir::new().unwrap();
    let (maps, _) = faulty_maps(&folder, Flushing::ByHand, Some(1 << 20));
    let mut map = maps.create().unwrap();
    fill(&mut map, 100, 30);
    let os = OsFolder(folder.path().into());
    let name = id_of(&map).file_name();
    let inode = || os.inode(&name).unwrap();
    let before = inode();
    assert!(maps.work() && copies_in(&os).len() == 1);
    // Write keys into the range that has already been copied.
    for number in 0..100 {
        map.set(&[number], Some(&[0; 60_000])).unwrap();
    }
    flush(&mut map);
    while maps.work() {}
    assert_eq!((inode(), copies_in(&os).len()), (before, 0));
    assert_eq!(pairs_of(&map).len(), 200);
}
