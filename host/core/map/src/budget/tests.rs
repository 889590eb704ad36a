use super::*;
use crate::OsFolder;

fn disk(total_mib: u64, free_mib: u64) -> Space {
    Space {
        total: total_mib * MIB,
        free: free_mib * MIB,
        foreign: 0,
    }
}

#[test]
fn on_a_shared_disk_the_reserve_and_log_budget_scale_with_the_space_the_node_can_use() {
    for (total_mib, free_mib, own_mib, reserve_mib, log_mib, has_room) in [
        (6 << 10, 449, 7, 57, 114, true),
        (100 << 10, 1 << 10, 8, 129, 258, true),
        (100 << 10, 150, 10, 20, 40, true),
        (100 << 10, 40, 8, 16, 12, true),
        (100 << 10, 0, 8, 16, 8, false),
        (100 << 10, 449, 20_000, 512, 1_024, false),
        (1 << 10, 800, 8, 128, 256, true),
        (64, 20, 8, 8, 8, true),
    ] {
        let whole = disk(total_mib, free_mib);
        let shared = whole.with_own(own_mib * MIB);
        let case = format!("{free_mib} of {total_mib} MiB");
        let parts = [shared.reserve(), shared.log_budget()].map(|bytes| bytes / MIB);
        assert_eq!(parts, [reserve_mib, log_mib], "{case}");
        assert_eq!(shared.room_to_grow([]) > 0, has_room, "{case}");
        let backup = shared.check(Operation::Backup { size: 10 * MIB });
        assert_eq!(backup.is_ok(), has_room, "{case}");
        assert_eq!(shared.default_quota(), whole.default_quota(), "{case}");
    }
}

#[test]
fn maintenance_operations_fit_on_a_disk_with_a_full_default_quota_and_a_full_log() {
    for total_mib in [32, 64, 128, 1 << 10, 4 << 10, 100 << 10, 4 << 20] {
        let empty = disk(total_mib, total_mib);
        let size = empty.default_quota();
        let file = FILE_FACTOR * size;
        let free = empty.total - empty.log_budget() - FIXED_BYTES - file;
        let full = Space { free, ..empty };
        let receive = Operation::Receive {
            size,
            arrived: 0,
            replaced: file,
        };
        for operation in [
            Operation::Shrink { data: size },
            Operation::Backup { size },
            Operation::Send { size },
            receive,
        ] {
            assert_eq!(full.check(operation), Ok(()), "{total_mib} MiB");
            let left = free - operation.bytes();
            assert!(left >= full.reserve(), "{operation} on {total_mib} MiB");
        }
        assert_eq!(empty.check(Operation::Restore { size }), Ok(()));
    }
}

#[test]
fn the_sizing_table_in_the_docs_matches_the_computed_budgets() {
    let page = include_str!("../../../../../docs/operating/sizing.md").replace(',', "");
    for (name, total_mib) in [
        ("128 MiB", 128),
        ("512 MiB", 512),
        ("1 GiB", 1 << 10),
        ("4 GiB", 4 << 10),
        ("16 GiB", 16 << 10),
        ("100 GiB", 100 << 10),
        ("1024 GiB", 1 << 20),
    ] {
        let disk = disk(total_mib, total_mib);
        let parts = [disk.reserve(), disk.log_budget(), disk.default_quota()];
        let [reserve, log, quota] = parts.map(|bytes| bytes / MIB);
        let row = format!("| {name} | {reserve} | {log} | {quota} |");
        assert!(page.contains(&row), "{row}");
    }
}

#[test]
fn a_disk_space_error_states_the_needed_space_the_available_space_and_a_remedy() {
    let backup = Operation::Backup { size: 24 * MIB };
    assert_eq!(disk(128, 40).check(backup), Ok(()));
    let refusal = disk(128, 39).check(backup).unwrap_err().to_string();
    let expected =
        "a backup needs 40 MiB of free disk space, and 39 MiB are available: take the backup";
    assert!(refusal.starts_with(expected), "{refusal}");
}

#[test]
fn a_node_with_a_nearly_full_disk_can_receive_a_small_snapshot_that_replaces_its_data() {
    let receive = |size_mib, replaced_mib| Operation::Receive {
        size: size_mib * MIB,
        arrived: 0,
        replaced: replaced_mib * MIB,
    };
    assert_eq!(disk(128, 3).check(receive(2, 90)), Ok(()));
    assert!(disk(128, 3).check(receive(3, 90)).is_err());
    // A node that joins needs room for the file and the maps.
    assert!(disk(128, 75).check(receive(24, 0)).is_err());
    assert_eq!(disk(128, 76).check(receive(24, 0)), Ok(()));
}

#[test]
fn only_a_large_disk_lets_the_log_exceed_its_budget() {
    assert_eq!(disk(128, 90).log_room(30 * MIB, 0), 2 * MIB);
    assert_eq!(disk(128, 80).log_room(40 * MIB, 0), 0);
    let large = disk(100_000, 3_612);
    assert_eq!(large.log_room(2_000 * MIB, 1_000 * MIB), 100 * MIB);
    assert_eq!(large.log_room(1_000 * MIB, 2_000 * MIB), 24 * MIB);
}

#[test]
fn two_operations_cannot_reserve_the_same_free_space() {
    let folder = tempfile::tempdir().unwrap();
    let budget = Budget::new(Arc::new(OsFolder(folder.path().to_owned())));
    let disk = budget.disk();
    let size = (disk.free - disk.floor()) / 4 * 3;
    let send = Operation::Send { size };

    let mut first = budget.reserve(send).unwrap();
    assert!(budget.clone().reserve(send).is_err());
    // Nothing was really written, so the space is free again.
    first.written(size);
    let second = budget.reserve(send).unwrap();
    drop((first, second));
    assert_eq!(*budget.reserved.lock(), 0);
}

#[test]
fn disk_space_for_map_growth_excludes_unflushed_writes_and_includes_unused_pages() {
    let room_mib = |free_mib, [file, data, unflushed]: [u64; 3]| {
        let [file, data, unflushed] = [file, data, unflushed].map(|mib| mib * MIB);
        let map = MapSizes {
            file,
            data,
            in_pieces: 0,
            unflushed,
        };
        disk(128, free_mib).room_to_grow([map]) >> 20
    };
    assert_eq!(room_mib(46, [20, 10, 0]), 10);
    assert_eq!(room_mib(46, [20, 10, 15]), 0);
    assert_eq!(room_mib(15, [80, 40, 0]), -1);
    assert_eq!(room_mib(15, [80, 38, 0]), 1);
    assert_eq!(room_mib(14, [80, 0, 0]), 2);
    assert_eq!(room_mib(7, [80, 0, 0]), -1);

    let dense = MapSizes {
        file: 40 * MIB,
        data: 36 * MIB,
        in_pieces: 36 * MIB,
        unflushed: 0,
    };
    assert_eq!(disk(128, 15).room_to_grow([dense]) >> 20, 1);

    let copies_mib = |room_mib: i64| disk(128, 0).room_for_copies(room_mib << 20) >> 20;
    assert_eq!([10, 0, -3].map(copies_mib), [16, 1, 0]);

    let shrink = |data| disk(128, 2).check(Operation::Shrink { data });
    assert!(shrink(1_000).is_ok() && shrink(2 * MIB).is_err());
}

#[test]
fn the_member_with_the_least_usable_disk_space_limits_the_log_unless_its_disk_is_full() {
    let own = disk(1_024, 1_000).with_own(24 * MIB);
    let share = |free_mib| {
        let other = disk(2_048, free_mib).with_own(24 * MIB);
        own.smallest_with([other].into_iter()).share() / MIB
    };
    assert_eq!([2_000, 400, 0].map(share), [1_024, 424, 1_024]);
}
