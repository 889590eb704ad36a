//! The systemd unit and the example configuration.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Output};

use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Loopback, NodeSpec, Process, assert_contains, require_program};
use tempfile::TempDir;

use crate::{described, hack};

/// The highest accepted score of `systemd-analyze security`, out of 100. A service without sandbox
/// settings has 96.
const MAX_EXPOSURE: &str = "20";

/// Settings for which systemd before version 254 prints a warning.
const NEWER_SETTINGS: [&str; 2] = ["RestartSteps", "RestartMaxDelaySec"];

const UNITS: [&str; 2] = ["rkvd.service", "rkv-archive.service"];

/// Runs `systemd-analyze` on a unit.
fn analyze(name: &str, arguments: &[&str]) -> Output {
    let unit = fs::read_to_string(hack(&format!("deploy/systemd/{name}"))).expect("the unit");
    let daemon = rkv_tests::rkvd();
    let programs = daemon.parent().expect("a folder").display();
    // The path in the unit does not exist on this machine.
    let unit = unit.replace("=/usr/local/bin/", &format!("={programs}/"));
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join(name);
    fs::write(&path, unit).expect("write");
    let mut command = Command::new(require_program("systemd-analyze", "hack/setup.sh --all"));
    command.args(arguments).arg("--no-pager").arg(&path);
    command.output().expect("it starts")
}

#[test]
#[ignore = "needs systemd-analyze"]
fn the_units_are_valid() {
    for name in UNITS {
        let output = analyze(name, &["verify", "--man=no"]);
        let warnings = String::from_utf8_lossy(&output.stderr);
        // The output includes other units of this machine.
        let ours = warnings.lines().filter(|line| {
            let is_newer = NEWER_SETTINGS.iter().any(|setting| line.contains(setting));
            line.contains(name) && !is_newer
        });
        assert_eq!(ours.collect::<Vec<_>>(), Vec::<&str>::new());
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
#[ignore = "needs systemd-analyze"]
fn the_units_are_sandboxed() {
    for name in UNITS {
        let threshold = format!("--threshold={MAX_EXPOSURE}");
        let output = analyze(name, &["security", "--offline=true", &threshold]);
        let warnings = String::from_utf8_lossy(&output.stderr);
        let table = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{warnings}{table}");
    }
}

#[test]
fn the_unit_does_not_restart_after_invalid_settings_and_permits_jit_compilation() {
    let unit = fs::read_to_string(hack("deploy/systemd/rkvd.service")).expect("the unit");
    for line in [
        "ExecStart=/usr/local/bin/rkvd --config /etc/rkv/rkvd.toml",
        "Restart=on-failure",
        "RestartPreventExitStatus=2",
        "StateDirectory=rkv",
        "Type=notify",
        "MemoryDenyWriteExecute=no",
    ] {
        assert!(
            unit.lines().any(|own| own == line),
            "no '{line}' in:\n{unit}"
        );
    }
}

#[tokio::test]
async fn the_example_config_file_is_valid_with_and_without_its_commented_out_settings() {
    let example = hack("deploy/systemd/rkvd.toml");
    let settings = described(&example).await;
    // In the folder that systemd creates for StateDirectory=rkv.
    let data_dir = "data-dir = \"/var/lib/rkv/1\"";
    assert_contains!(settings, data_dir);

    let text = fs::read_to_string(&example).expect("the example");
    let mut all = BTreeMap::new();
    for line in text.lines() {
        let setting = line.trim_start_matches("# ").split_once(" = ");
        if let Some((key, value)) = setting.filter(|(key, _)| !key.contains(' ')) {
            all.insert(key, value);
        }
    }
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("all.toml");
    let lines = all.iter().map(|(key, value)| format!("{key} = {value}\n"));
    fs::write(&path, lines.collect::<String>()).expect("write");
    let settings = described(&path).await;
    assert_eq!(
        settings.matches(" # file ").count(),
        all.len(),
        "{settings}"
    );
    assert!(all.len() > 8, "{all:?}");
}

/// systemd starts what depends on a node once it serves requests, and kills it if it gives no sign of life.
#[tokio::test]
async fn a_node_sends_ready_watchdog_and_stopping_notifications_to_systemd() {
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let mut loopback = Loopback::random();
    let mut command = NodeSpec::bare_command();
    command
        .args(["--id", "1", "--data-dir"])
        .arg(folder.path().join("data"));
    for flag in ["--raft-addr", "--server-addr"] {
        let address = loopback.free().expect("a port");
        command.arg(flag).arg(address.to_string());
    }
    command
        .env("NOTIFY_SOCKET", &path)
        .env("WATCHDOG_USEC", "300000");
    let mut node = Process::spawn(command, &folder.path().join("log")).expect("it starts");
    let next = async || {
        let socket = socket.try_clone().expect("a socket");
        let received = tokio::task::spawn_blocking(move || {
            let mut message = [0; 256];
            let length = socket.recv(&mut message)?;
            Ok::<_, std::io::Error>(String::from_utf8_lossy(&message[..length]).into_owned())
        });
        let message = received.await.expect("a thread");
        message.expect("a message in time").trim_end().to_owned()
    };
    assert_eq!(next().await, "READY=1");
    assert_eq!(next().await, "WATCHDOG=1");
    assert_eq!(next().await, "WATCHDOG=1");
    node.terminate();
    while next().await != "STOPPING=1" {}
    assert!(node.exit(TIMEOUT).await.status.success());
}
