//! Users and roles.

use super::*;

#[tokio::test]
async fn user_add_splits_name_and_password_at_the_first_colon_unless_told_otherwise() {
    let cluster = Cluster::start(1).await;
    let add = async |arguments: &[&str], input: &str, code| {
        let arguments = [&["user", "add"], arguments].concat();
        texts(run(&cluster, &arguments, input.as_bytes()).await, code)
    };
    add(&["root:a:b", "--role", "root"], "", 0).await;
    add(&["app:secret"], "another\n", 2).await;
    add(&["app:"], "", 2).await;
    add(&["system:node", "--no-password"], "", 0).await;
    add(&["team:ann", "--whole-name"], "hers\n", 0).await;
    let (_, told) = add(&["x", "--role", "root", "--role", "typo"], "secret\n", 1).await;
    assert_contains!(told, "`typo`");
    let users = said(&cluster, "user ls", 0).await;
    assert_eq!(users, "root\troot\nsystem:node\t\nteam:ann\t\n");

    said(&cluster, "auth on --user root:a:b", 0).await;
    said(&cluster, "login --user root:a:b", 0).await;
    texts(run(&cluster, "login team:ann", b"hers\n").await, 0);
}

#[tokio::test]
async fn read_and_write_permissions_are_granted_and_revoked_independently() {
    let cluster = Cluster::start(1).await;
    said(&cluster, "role add r", 0).await;
    // The end of the last range is not UTF-8.
    for keys in ["z/*", "*", "z", "ÿ*"] {
        for (verb, access, code, then) in [
            ("grant", "read", 0, "read"),
            ("grant", "write", 0, "readwrite"),
            ("revoke", "read", 0, "write"),
            ("revoke", "read", 1, "write"),
            ("grant", "read", 0, "readwrite"),
            ("grant", "read", 0, "read"),
            ("revoke", "readwrite", 0, ""),
        ] {
            said(&cluster, &["role", verb, "r", access, keys], code).await;
            let listed = said(&cluster, "role ls", 0).await;
            let has = listed.split_whitespace().nth(1).unwrap_or_default();
            assert_eq!(has, then, "{verb} {access} {keys}");
        }
    }
}
