use std::collections::BTreeMap;
use std::io::Cursor;

use prost::Message;
use rkv_auth::{Auth, ROOT};
use rkv_kv_api::snapshot::{DEFAULT_LIMITS, Kind, StoredRecord};

use super::*;
use crate::bolt::Writer;
use crate::fuzz::{Write, database, items_of, some_users};

const BACKUP: &[u8] = b"the backup";

/// The items of a snapshot, one short line each.
fn lines(items: &[Kind]) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let value = |record: &Option<StoredRecord>, is_omitted, word: &str| match record {
        Some(record) => format!(
            "{}@{}+{}",
            text(&record.value),
            record.mod_revision,
            record.lease
        ),
        None if is_omitted => word.to_owned(),
        None => "none".to_owned(),
    };
    let line = |item: &Kind| match item {
        Kind::Header(header) => format!("revisions {} to {}", header.first, header.revision),
        Kind::Key(key) => format!("{} = {}", text(&key.key), value(&key.record, false, "")),
        Kind::Lease(lease) => format!("lease {} until {}", lease.id, lease.deadline_ms),
        Kind::Change(change) => format!(
            "{}: {} from {} to {}",
            change.revision,
            text(&change.key),
            value(&change.before, change.follows, "previous"),
            value(&change.after, change.is_current, "current"),
        ),
        Kind::End(_) => "end".to_owned(),
    };
    items.iter().map(line).collect()
}

/// Exports a snapshot in chunks of a few bytes.
fn exported(items: &[Kind], auth: &Auth) -> Result<Vec<u8>, Error> {
    exported_at(items, auth, Now::default())
}

fn exported_at(items: &[Kind], auth: &Auth, now: Now) -> Result<Vec<u8>, Error> {
    let folder = tempfile::tempdir()?;
    let (mut export, mut bytes) = (Export::new(folder.path(), now)?, Vec::new());
    for item in items {
        item.clone().append_to(&mut bytes);
    }
    bytes.chunks(7).try_for_each(|chunk| export.write(chunk))?;
    let file = export.finish(auth, BACKUP, BACKUP.len() as u64)?;
    Ok(Source::bytes(&file, 0, file.size()? as usize)?)
}

fn checked(file: Vec<u8>) -> Result<Checked, Error> {
    EtcdFile::open(file)?.unwrap().check(drop)
}

#[test]
fn etcd_key_versions_are_imported_as_current_keys_leases_and_a_change_history() {
    let writes = [
        (2, "old", Some(("1", 0))),
        (3, "b", Some(("1", 0))),
        // An unfinished compaction has left these two.
        (4, "gone", Some(("1", 0))),
        (5, "gone", None),
        (6, "z", Some(("1", -3))),
        (6, "b", Some(("2", 0))),
        (7, "b", Some(("3", 99))),
        (8, "old", None),
        // A restore has raised the revision.
        (1_000, "", None),
    ];
    let items = items_of(database(&writes, 6, &[5, -3], &Auth::default())).unwrap();
    let expected = [
        "revisions 6 to 1000",
        "b = 3@7+0",
        "z = 1@6+-3",
        "lease -3 until 60000",
        "lease 5 until 60000",
        "6: z from none to current",
        "6: b from 1@3+0 to 2@6+0",
        "7: b from previous to current",
        "8: old from 1@2+0 to none",
        "end",
    ];
    assert_eq!(lines(&items), expected);
    let again = items_of(exported(&items, &Auth::default()).unwrap()).unwrap();
    assert_eq!(again, items);
}

#[test]
fn random_histories_round_trip_through_export_and_import() {
    let large = "v".repeat(40_000);
    let keys: Vec<String> = (0..30).map(|number| format!("key {number}")).collect();
    for seed in 0..20 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut writes, mut model): (Vec<Write<'_>>, _) = (Vec::new(), BTreeMap::new());
        let last = rng.u64(1..100);
        for revision in 2..=last {
            let count = rng.usize(1..4);
            for key in rng.choose_multiple(keys.iter(), count) {
                let value = if rng.u8(..4) == 0 {
                    &large[..]
                } else {
                    "small"
                };
                let is_deleted = rng.bool() && model.remove(key).is_some();
                if !is_deleted {
                    model.insert(key, revision);
                }
                writes.push((revision, key, (!is_deleted).then_some((value, 0))));
            }
        }
        let file = database(&writes, rng.u64(1..=last), &[], &Auth::default());
        let items = items_of(file).unwrap();
        let found = items.iter().filter_map(|item| match item {
            Kind::Key(key) => Some((&key.key[..], key.record.as_ref()?.mod_revision)),
            _ => None,
        });
        let expected = model
            .iter()
            .map(|(key, revision)| (key.as_bytes(), *revision));
        assert!(found.eq(expected), "seed {seed}");
        let again = items_of(exported(&items, &Auth::default()).unwrap()).unwrap();
        assert!(again == items, "seed {seed}");
    }
}

#[test]
fn import_starts_after_the_compacted_revision_if_its_changes_were_dropped() {
    let writes = [(2, "a", Some(("1", 0))), (5, "b", Some(("1", 0)))];
    for (count, in_etcd) in [(1, 4), (2, 5)] {
        let file = || database(&writes[..count], 4, &[], &Auth::default());
        assert_eq!(lines(&items_of(file()).unwrap())[0], "revisions 5 to 5");
        assert_eq!(checked(file()).unwrap().revision_in_etcd, in_etcd);
    }
}

#[test]
fn a_fingerprint_depends_on_the_current_keys_and_the_users_but_not_on_the_history() {
    let of = |writes: &[Write<'_>], compacted, auth: &Auth| {
        let file = checked(database(writes, compacted, &[], auth)).unwrap();
        file.fingerprint(None).unwrap()
    };
    let put = |revision, key, value| (revision, key, Some((value, 0)));
    let writes = [put(2, "a", "1"), put(3, "b", "1")];
    let mut auth = some_users(&format!("$2a$04${}", "a".repeat(53)));
    let own = of(&writes, 1, &auth);
    assert_ne!(own, of(&[put(2, "a", "2"), writes[1]], 1, &auth));
    let longer = [writes[0], writes[1], put(4, "c", "1"), (5, "c", None)];
    assert_eq!(own, of(&longer, 3, &auth));
    assert_ne!(own, of(&writes, 1, &Auth::default()));
    auth.enabled = !auth.enabled;
    assert_ne!(own, of(&writes, 1, &auth));
}

#[test]
fn an_export_bumps_the_revision_and_keeps_the_remaining_ttl_of_a_per_key_lease() {
    let file = database(&[(2, "a", Some(("1", 8)))], 1, &[7, 8], &Auth::default());
    let mut items = items_of(file).unwrap();
    let Kind::Lease(lease) = &mut items[3] else {
        panic!("{items:?}");
    };
    lease.is_of_key = true;
    let now = Now {
        steady_ms: 57_500,
        state_since: 1_000,
    };
    let again = items_of(exported_at(&items, &Auth::default(), now).unwrap()).unwrap();
    let expected = [
        "revisions 2001 to 2001",
        "a = 1@2+8",
        "lease 7 until 60000",
        "lease 8 until 3000",
        "end",
    ];
    assert_eq!(lines(&again), expected);
}

#[test]
fn the_history_limits_are_raised_to_fit_the_imported_history() {
    let large = Counts {
        changes: 300_000,
        ..Counts::default()
    };
    let limits = large.history_limits();
    assert_eq!(
        (limits.changes, limits.bytes),
        (350_000, DEFAULT_LIMITS.bytes)
    );
}

#[test]
fn users_keep_their_password_hash_only_if_the_hash_is_bcrypt() {
    let bcrypt = format!("$2a$10${}", "a".repeat(53));
    for (hash, moved) in [(&bcrypt[..], true), ("$argon2id$v=19$m=8", false)] {
        let auth = some_users(hash);
        assert_eq!(without_bcrypt(&auth).count(), usize::from(!moved));
        let found = checked(database(&[], 1, &[], &auth)).unwrap().auth;
        assert_eq!(found.password_of(ROOT), moved.then_some(hash));
        assert!(found.enabled && found.is_root(ROOT));
        assert_eq!(
            (found.revision(), found.roles),
            (auth.revision(), auth.roles)
        );
    }
}

#[test]
fn the_backup_embedded_in_an_export_is_ignored_once_etcd_has_changed_the_file() {
    let changed = database(&[], 1, &[], &Auth::default());
    let file = exported(&items_of(changed.clone()).unwrap(), &Auth::default()).unwrap();
    let backup_in = |file: &[u8]| EtcdFile::open(file.to_vec()).unwrap().unwrap().backup();
    let range = backup_in(&file).unwrap().unwrap();
    let (start, end) = (range.start as usize, range.end as usize);
    assert_eq!(&file[start..end], BACKUP);
    let database_end = start - start % 512;
    for cut in [database_end, end - 1] {
        let error = backup_in(&file[..cut]).unwrap_err();
        assert!(error.to_string().contains("it ends after"), "{error}");
    }
    let with_remains = [&changed[..], &file[database_end..]].concat();
    assert_eq!(backup_in(&with_remains).unwrap(), None);
}

#[test]
fn damaged_and_foreign_files_are_refused_with_their_cause() {
    let with = |bucket: &[u8], key: &[u8], value: &[u8]| {
        let mut writer = Writer::new(Cursor::new(Vec::new()), 512).unwrap();
        writer.end_bucket(b"key").unwrap();
        writer.push(key, value.to_vec()).unwrap();
        writer.end_bucket(bucket).unwrap();
        writer.finish(2).unwrap().into_inner()
    };
    let good = with(b"meta", b"storageVersion", b"3.6.0");
    assert!(!checked(good.clone()).unwrap().has_checksum);
    checked(with(b"meta", b"storageVersion", b"3.7.0")).unwrap();
    let mut flipped = exported(&items_of(good.clone()).unwrap(), &Auth::default()).unwrap();
    assert!(checked(flipped.clone()).unwrap().has_checksum);
    flipped[9_000] ^= 1;
    let user = schema::User {
        name: b"j\xfcrg".into(),
        ..Default::default()
    };
    let odd = checked(with(b"authUsers", &user.name, &user.encode_to_vec())).unwrap();
    assert_eq!(
        odd.notes,
        [r#"the user "j\xfcrg" is left out, because the name is not UTF-8"#]
    );
    let twice = [(2, "a", Some(("1", 0))); 2];
    for (file, cause) in [
        (flipped, "does not match its checksum"),
        ([&good[..], b"x"].concat(), "its size"),
        (with(b"logs", b"a", b"b"), "the bucket \"logs\""),
        (with(b"meta", b"storageVersion", b"3.8.0"), "3.8.0"),
        (with(b"lease", b"12345678", b""), "lease 0 is invalid"),
        (with(b"auth", b"authEnabled", &[1]), "its users are invalid"),
        (database(&twice, 1, &[], &Auth::default()), "twice"),
    ] {
        let error = items_of(file).unwrap_err().to_string();
        assert!(error.contains(cause), "{cause}: {error}");
    }
}

#[test]
fn exporting_a_state_with_a_missing_item_fails() {
    let file = database(&[(2, "a", Some(("1", 0)))], 1, &[], &Auth::default());
    let items = items_of(file).unwrap();
    for missing in 0..items.len() {
        let mut rest = items.clone();
        rest.remove(missing);
        let error = exported(&rest, &Auth::default()).unwrap_err();
        assert!(matches!(error, Error::NoStore(_)), "{error}");
    }
}
