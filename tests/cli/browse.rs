//! Folders, searches, histories and copies.

use super::*;

#[tokio::test]
async fn ls_find_history_and_whoami_print_the_expected_output() {
    let cluster = Cluster::start(1).await;
    for (key, value) in [
        ("app/db/host", "db.internal"),
        ("app/log", "info"),
        ("app/log", "debug"),
        ("top", "db"),
    ] {
        said(&cluster, &["put", key, value], 0).await;
    }
    said(&cluster, "del app/log", 0).await;
    said(&cluster, "put app/name shop", 0).await;
    let previews = "app/db/host\tdb.i\ntop\tdb";
    let versions = "6\tdelete\n4\tput\tdebug\n3\tput\tinfo";
    let nobody = "nobody: authentication is off\nmay do everything";
    for (line, code, expected) in [
        ("ls --folders", 0, "app/\ntop"),
        ("ls app/ --folders --values", 0, "app/db/\napp/name\tshop"),
        ("ls app/ --count", 0, "2"),
        ("find db", 0, "app/db/host"),
        ("find db --in values --preview 4", 0, previews),
        ("find db top", 3, ""),
        ("history app/log", 0, versions),
        ("history never", 3, ""),
        ("whoami", 0, nobody),
    ] {
        let printed = said(&cluster, line, code).await;
        assert_eq!(printed.trim_end(), expected, "{line}");
    }
    let found = said(&cluster, "find top -o json", 0).await;
    assert!(!found.contains("value"), "it was not read: {found}");
    let checks = said(&cluster, "status --checks", 0).await;
    assert!(
        checks.starts_with("1\tall checks pass\n") && checks.contains("MiB free"),
        "{checks}"
    );
}

#[tokio::test]
async fn cp_keeps_leases_skips_existing_keys_and_is_idempotent() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let folder = TempDir::new().expect("a folder");
    let script = r#"
        seq 250 | sed 's/.*/{"key":"old\/&","value":"&"}/' | rkv import > /dev/null
        lease=$(rkv lease new 1h)
        rkv put old/7 leased --lease $lease > /dev/null
        rkv put old/7 still --keep-lease > /dev/null
        rkv put new/9 mine > /dev/null
        rkv cp old/ new/
        rkv cp old/ new/
        rkv get new/9; rkv get new/7; echo
        rkv lease ls --details | cut -f 3,4
        rkv cp old/ old/x 2> /dev/null || echo $?"#;
    let expected = "249 keys copied, 1 skipped because they exist\n0 keys copied, 250 skipped because they exist\n\
                    minestill\n3600 s\t2\n2\n";
    assert_eq!(
        run_program(shell(&nodes, script, folder.path())).await,
        expected
    );
}
