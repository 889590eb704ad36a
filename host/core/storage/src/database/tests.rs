use super::*;

fn database() -> (tempfile::TempDir, Database) {
    let temp = tempfile::tempdir().unwrap();
    let database = Database::open(temp.path().join("node.redb")).unwrap();
    (temp, database)
}

#[test]
fn the_node_identity_survives_reopening_the_database() {
    let (temp, database) = database();
    assert_eq!(database.identity().unwrap(), None);
    database.create_identity(7, Origin::Join).unwrap();
    let identity = database.adopt_cluster(ClusterId([3; 16])).unwrap();
    drop(database);
    let database = Database::open(temp.path().join("node.redb")).unwrap();
    assert_eq!(database.identity_of(7).unwrap(), Some(identity.clone()));
    assert_ne!(identity.instance, InstanceId::default());
    assert_eq!(identity.origin, Origin::Join);
}

#[test]
fn a_new_password_hash_for_a_user_is_kept_in_the_node_database_until_cleared() {
    let (_temp, database) = database();
    assert_eq!(database.new_password().unwrap(), None);
    let user = NewUser::new("root".to_owned(), Some("hash".to_owned()));
    database.set_new_password(Some(&user)).unwrap();
    assert_eq!(database.new_password().unwrap(), Some(user));
    database.set_new_password(None).unwrap();
    assert_eq!(database.new_password().unwrap(), None);
}

#[test]
fn a_database_of_another_node_is_refused_with_both_ids() {
    let (_temp, database) = database();
    database.create_identity(7, Origin::Bootstrap).unwrap();
    for error in [
        database.identity_of(8).unwrap_err(),
        database.create_identity(8, Origin::Join).unwrap_err(),
    ] {
        let error = error.to_string();
        assert!(error.contains("to node 7, not to node 8"), "{error}");
    }
    assert!(matches!(
        database.create_identity(7, Origin::Join),
        Err(StorageError::Refused(_))
    ));
}

#[test]
fn the_cluster_id_cannot_change() {
    let (_temp, database) = database();
    let first = ClusterId([1; 16]);
    assert!(matches!(
        database.adopt_cluster(first),
        Err(StorageError::Refused(_))
    ));
    database.create_identity(1, Origin::Join).unwrap();
    database.adopt_cluster(first).unwrap();
    database.adopt_cluster(first).unwrap();
    let error = database.adopt_cluster(ClusterId([2; 16])).unwrap_err();
    assert!(
        matches!(error, StorageError::OtherCluster { .. }),
        "{error}"
    );
    assert_eq!(database.identity().unwrap().unwrap().cluster, Some(first));
}

#[test]
fn renewing_the_cluster_id_clears_the_stored_term_changes() {
    let (_temp, database) = database();
    database.create_identity(1, Origin::Join).unwrap();
    database.adopt_cluster(ClusterId([1; 16])).unwrap();
    let changes = TermChanges([rkv_wire::LogId::new_term_index(7, 20)].into());
    database.set_term_changes(&changes).unwrap();
    assert_eq!(database.term_changes().unwrap(), changes);
    database.renew_cluster_id().unwrap();
    assert_eq!(database.term_changes().unwrap(), TermChanges::default());
}

#[test]
fn an_old_format_database_is_upgraded_only_on_request_and_not_when_opened() {
    let (temp, database) = database();
    assert!(database.is_current().unwrap());
    let as_format_1 = database.change_meta("commit", |meta| {
        meta.remove(LOG_VERSION).unwrap();
        put_bytes(meta, SCHEMA, &FIRST_SCHEMA.to_le_bytes())
    });
    as_format_1.unwrap();
    drop(database);
    let database = Database::open(temp.path().join("node.redb")).unwrap();
    let versions = || {
        let schema = database.read_bytes(SCHEMA, |bytes| Ok(bytes[0].into()));
        (schema.unwrap().unwrap(), database.is_current().unwrap())
    };
    assert_eq!(versions(), (FIRST_SCHEMA, false));
    database.mark_current().unwrap();
    assert_eq!(versions(), (PREVIOUS_SCHEMA, true));
    assert!(!database.is_upgraded.load(Ordering::Relaxed));
    database.note_log_version(OLDEST_LOG + 1).unwrap();
    database.mark_current().unwrap();
    assert!(database.is_upgraded.load(Ordering::Relaxed));
    assert_eq!(versions(), (SCHEMA_VERSION, true));
}

#[test]
fn a_database_of_a_newer_release_is_refused() {
    let (temp, database) = database();
    let version = (SCHEMA_VERSION + 1).to_le_bytes();
    let changed = database.change_meta("commit", |meta| put_bytes(meta, SCHEMA, &version));
    changed.unwrap();
    drop(database);
    let error = Database::open(temp.path().join("node.redb")).unwrap_err();
    let expected = "has format 10, and this rkvd reads formats up to 9";
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn a_file_that_is_not_a_database_is_refused() {
    let temp = tempfile::tempdir().unwrap();
    let path = temp.path().join("node.redb");
    std::fs::write(&path, [7; 9000]).unwrap();
    assert!(Database::open(&path).is_err());
}

/// redb would create a new database in it, and the node would forget its votes.
#[test]
fn an_empty_database_file_is_reported_as_damaged_and_not_reinitialized() {
    let temp = tempfile::tempdir().unwrap();
    let path = temp.path().join("node.redb");
    std::fs::write(&path, []).unwrap();
    let error = Database::open(&path).unwrap_err();
    assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
    assert!(error.to_string().contains("forgotten its votes"), "{error}");
    assert_eq!(path.metadata().unwrap().len(), 0);
}
