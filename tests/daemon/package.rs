//! The Debian package, in a root that has nothing but a shell and the libraries of this machine.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Loopback, Process, assert_contains, require_program, rkvd, run_program};
use tempfile::TempDir;

use crate::hack;

/// Copies the libraries of a program into the root, and other files.
async fn copy_libraries(root: &Path, program: &Path, others: &[&Path]) {
    let mut list = Command::new("ldd");
    list.arg(program);
    let linked = run_program(list).await;
    let words = linked
        .split_whitespace()
        .filter(|word| word.starts_with('/'));
    let files: BTreeSet<PathBuf> = words.map(PathBuf::from).collect();
    for file in files
        .iter()
        .map(PathBuf::as_path)
        .chain(others.iter().copied())
    {
        let place = root.join(file.strip_prefix("/").expect("an absolute path"));
        fs::create_dir_all(place.parent().expect("a folder")).expect("a folder");
        fs::copy(file, place).expect("a copy");
    }
}

#[tokio::test]
#[ignore = "needs root and dpkg"]
#[expect(clippy::too_many_lines, reason = "one scenario")]
async fn the_debian_package_installs_and_runs_in_an_empty_chroot() {
    assert!(rustix::process::geteuid().is_root(), "chroot needs root");
    require_program("dpkg-deb", "this is not Debian");
    let folder = TempDir::new().expect("a folder");
    let programs = rkvd();
    let build = async |variables: &[(&str, &str)], maintainer: &str| {
        let mut build = Command::new(hack("package.sh"));
        build.args([folder.path(), programs.parent().expect("a folder")]);
        build.env_remove("DEBFULLNAME").env_remove("DEBEMAIL");
        build.envs(variables.iter().copied());
        let package = run_program(build).await;
        let mut field = Command::new("dpkg-deb");
        field.args(["--field", package.trim(), "Maintainer"]);
        assert_eq!(run_program(field).await.trim(), maintainer);
        package
    };
    let named = [("DEBFULLNAME", "Packaging"), ("DEBEMAIL", "p@example.org")];
    build(&named, "Packaging <p@example.org>").await;
    let package = build(&[], "The rkv project <rkv@example.invalid>").await;

    let root = folder.path().join("root");
    for name in ["info", "updates"] {
        fs::create_dir_all(root.join("var/lib/dpkg").join(name)).expect("a folder");
    }
    fs::write(root.join("var/lib/dpkg/status"), "").expect("writes");
    let shell = Path::new("/bin/sh");
    copy_libraries(&root, shell, &[shell]).await;
    copy_libraries(&root, &programs, &[]).await;
    let mut install = Command::new("dpkg");
    // What it depends on is here, but not as packages.
    install
        .arg("--root")
        .arg(&root)
        .args(["--force-depends", "--install", package.trim()]);
    run_program(install).await;
    for file in [
        "etc/rkv/rkvd.toml",
        "lib/systemd/system/rkvd.service",
        "lib/systemd/system/rkv-archive.service",
        "usr/share/man/man1/rkv-lock.1.gz",
        "usr/share/man/man1/rkvd.1.gz",
        "usr/share/bash-completion/completions/rkv",
    ] {
        assert!(root.join(file).is_file(), "{file}");
    }
    let unit = fs::read_to_string(root.join("lib/systemd/system/rkvd.service")).expect("a unit");
    assert_contains!(
        unit,
        "\nExecStart=/usr/bin/rkvd --config /etc/rkv/rkvd.toml\n"
    );

    let inside = |program: &str| {
        let mut command = Command::new("chroot");
        command.arg(&root).arg(program);
        command
    };
    let mut loopback = Loopback::random();
    let [raft, http] = [(); 2].map(|()| loopback.free().expect("a port").to_string());
    let start = async |data_dir: &str| {
        let mut node = inside("/usr/bin/rkvd");
        node.args(["--config", "/etc/rkv/rkvd.toml", "--data-dir", data_dir]);
        node.args(["--raft-addr", &raft, "--server-addr", &http]);
        let node = Process::spawn(node, &folder.path().join("log")).expect("it starts");
        node.wait_for_log("\"ready\"", TIMEOUT).await;
        node
    };
    let stop = async |mut node: Process| {
        assert!(node.stop().await.status.success());
    };
    let rkv = async |arguments: &[&str]| {
        let mut rkv = inside("/usr/bin/rkv");
        rkv.args(arguments)
            .env("RKV_ENDPOINTS", format!("https://{http}"))
            .env("RKV_CACERT", "/var/lib/rkv/1/client/ca.crt")
            .env("RKV_CERT", "/var/lib/rkv/1/client/root.crt")
            .env("RKV_KEY", "/var/lib/rkv/1/client/root.key");
        run_program(rkv).await
    };
    let node = start("/var/lib/rkv/1").await;
    assert_eq!(rkv(&["put", "a", "1"]).await, "2\n");
    rkv(&["backup", "/backup.rkv"]).await;
    stop(node).await;

    let mut restore = inside("/usr/bin/rkvd");
    restore.args([
        "restore",
        "/backup.rkv",
        "--id",
        "1",
        "--data-dir",
        "/var/lib/rkv/restored",
    ]);
    run_program(restore).await;
    let node = start("/var/lib/rkv/restored").await;
    assert_eq!(rkv(&["get", "a"]).await, "1");
    stop(node).await;

    // There is no compiler here. A test of the command line builds the folder that `rkv` makes outside.
    rkv(&["module", "new", "/jobs"]).await;
    let outside = TempDir::new().expect("a folder");
    let mut new = Command::new(rkvd().with_file_name("rkv"));
    new.args(["module", "new"]).arg(outside.path().join("jobs"));
    run_program(new).await;
    let mut diff = Command::new("diff");
    diff.arg("-r")
        .args([root.join("jobs"), outside.path().join("jobs")]);
    run_program(diff).await;

    let mut purge = Command::new("dpkg");
    purge.arg("--root").arg(&root).args(["--purge", "rkv"]);
    assert!(run_program(purge).await.contains("is kept"));
    assert!(!root.join("usr/bin/rkvd").exists() && root.join("var/lib/rkv/1/log.wal").is_file());
}
