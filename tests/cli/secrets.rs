//! Files with secrets, and the credentials of contexts and of the shell.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use super::*;

/// A secure node. Its folder `client` has the files of root.
async fn secure() -> (Cluster, String) {
    let mut cluster = Cluster::empty(&[]);
    cluster.found_secure().await;
    let node = format!("https://{}", addresses(&cluster)[0]);
    (cluster, node)
}

#[tokio::test]
async fn files_with_secrets_are_written_with_mode_0600_under_any_umask() {
    let (cluster, node) = secure().await;
    let files = cluster.data_dir(1).join("client");
    for umask in ["000", "277"] {
        let folder = TempDir::new().expect("a folder");
        let place = |name| folder.path().join(name);
        fs::create_dir(place("rkv")).expect("a folder");
        let replaced = [
            "old",
            "piped",
            "root.crt",
            "root.key",
            "rkv/contexts.json",
            "rkv/history",
        ];
        for name in replaced {
            fs::write(place(name), "{}").expect("writes");
            fs::set_permissions(place(name), Permissions::from_mode(0o666)).expect("a mode");
        }
        let script = format!(
            "umask {umask}; . \"$FILES/env\"
            rkv backup new; rkv backup old --force; rkv backup - > piped
            rkv user certify root; rkv node invite invitation; rkv context add here {node}
            printf 'ls\\nexit\\n' | script --quiet --command rkv /dev/null"
        );
        let mut shell = shell(&[], &script, folder.path());
        shell.env("FILES", &files);
        run_program(shell).await;
        for name in replaced.into_iter().chain(["new", "invitation"]) {
            let file = fs::metadata(place(name)).expect(name);
            assert_eq!(file.permissions().mode() & 0o777, 0o600, "{name}");
            assert!(file.len() > 2, "{name}");
        }
        assert_eq!(fs::read_dir(folder.path()).expect("a list").count(), 7);
    }
}

#[tokio::test]
async fn a_context_and_the_interactive_shell_remember_their_tls_and_user_flags() {
    let (cluster, node) = secure().await;
    let folder = TempDir::new().expect("a folder");
    let root = ROOT_FILES.join(" ");
    let script = format!(
        "cd \"$FILES\"
        rkv context add admin {node} {root}
        rkv context add shop {node} --cacert ca.crt --user shop:secret
        printf 'put a from-the-shell\\nexit\\n' | script --quiet --command 'rkv -e {node} {root}' /dev/null > /dev/null
        cd /
        RKV_CACERT=/missing rkv --context admin user add shop:secret --role root
        rkv context use shop
        rkv context add shop {node}
        rkv get a
        rkv context ls -o json | grep secret || echo ' no password'
        rkv -e {node} --timeout 1s get a 2> /dev/null || echo 'other nodes get nothing'"
    );
    let mut shell = shell(&[], &script, folder.path());
    shell.env("FILES", cluster.data_dir(1).join("client"));
    let printed = run_program(shell).await;
    assert_eq!(
        printed,
        "from-the-shell no password\nother nodes get nothing\n"
    );
}
