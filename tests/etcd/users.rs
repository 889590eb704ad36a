//! Users and roles by etcd's command line, with its words.

use rkv_tests::Cluster;

use crate::etcdctl::Etcdctl;

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn etcdctl_manages_users_and_roles_with_the_output_and_errors_of_etcd() {
    let cluster = Cluster::start(3).await;
    let etcdctl = Etcdctl::of(&cluster);
    for (arguments, output) in [
        ("user add root:pw", "User root created\n"),
        ("user add alice:secret", "User alice created\n"),
        ("role add reader", "Role reader created\n"),
        (
            "role grant-permission reader read a/ --prefix",
            "Role reader updated\n",
        ),
        (
            "user grant-role alice reader",
            "Role reader is granted to user alice\n",
        ),
        ("put a/1 one", "OK\n"),
        // It gives the role root to the user root by itself.
        ("auth enable", "Authentication Enabled\n"),
        ("--user root:pw put b 1", "OK\n"),
        ("--user alice:secret get a/ --prefix", "a/1\none\n"),
        ("--user root:pw user list", "alice\nroot\n"),
        (
            "--user alice:secret user get alice",
            "User: alice\nRoles: reader\n",
        ),
        (
            "--user root:pw role get reader",
            "Role reader\nKV Read:\n\t[a/, a0) (prefix a/)\nKV Write:\n",
        ),
    ] {
        assert_eq!(etcdctl.run(arguments).await, output, "{arguments}");
    }
    let denied = "etcdserver: permission denied";
    for (arguments, error) in [
        ("get a/1", "etcdserver: user name is empty"),
        ("--user alice:secret get b", denied),
        ("--user alice:secret put a/1 x", denied),
        ("--user alice:secret get a/ --from-key", denied),
        ("--user alice:secret user list", denied),
        (
            "--user alice:wrong get a/1",
            "etcdserver: authentication failed, invalid user ID or password",
        ),
        (
            "--user root:pw user delete root",
            "etcdserver: invalid auth management",
        ),
        (
            "--user root:pw role add reader",
            "etcdserver: role name already exists",
        ),
    ] {
        let found = etcdctl.fail(arguments);
        assert!(found.contains(error), "{arguments}: {found}");
    }
    let disabled = etcdctl.run("--user root:pw auth disable").await;
    assert_eq!(disabled, "Authentication Disabled\n");
    assert_eq!(etcdctl.run("get b").await, "b\n1\n");
}
