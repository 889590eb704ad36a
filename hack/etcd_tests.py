#!/usr/bin/env python3
"""Runs etcd's own tests about users, roles and TLS against rkvd.

Usage: hack/etcd_tests.py RKVD [PATTERN]
RKVD is the daemon, for example target/debug/rkvd. PATTERN chooses tests by name.
Needs Debian's packages golang-etcd-server-dev, golang-go and etcd-client. The tests start a program with etcd's arguments:
this one, which starts rkvd instead.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from urllib.parse import urlparse

SOURCE = "/usr/share/gocode"
PACKAGE = "go.etcd.io/etcd/tests/e2e"
RKVD = "RKVD_FOR_ETCD_TESTS"
DEFAULT = "TestCtlV3(Auth|User|Role)|TestCtlV3(Put|Get|Del|Lease|Watch).*TLS"
# What rkv does in another way, or not at all.
DIFFERENT = {
    "AutoTLS": "--secure takes its place",
    "Peer": "nodes make their own certificates",
    "WithConcurrentOperation": "its certificate is that of a CA, which rustls refuses",
    "CertCN$|CertCNAndUsername$": "it adds a user with an empty password, which is refused",
}


def arguments_of_rkvd(given: dict[str, str]) -> tuple[list[str], str]:
    """What rkvd takes for these arguments of etcd, and its address for clients."""
    members = [pair.split("=", 1) for pair in given["initial-cluster"].split(",")]
    number = [name for name, _ in members].index(given["name"]) + 1
    clients = [urlparse(url) for url in given["advertise-client-urls"].split(",")]
    schemes = {url.scheme for url in clients}
    server = clients[0].netloc
    flags = ["--id", str(number), "--data-dir", f"{given['data-dir']}/rkv", "--server-addr", server]
    flags += ["--raft-addr", urlparse(given["listen-peer-urls"]).netloc]
    if "cert-file" in given:
        mode = "certified" if "client-cert-auth" in given else "required"
        flags += ["--tls-cert", given["cert-file"], "--tls-key", given["key-file"], "--tls-ca", given["trusted-ca-file"]]
        flags += ["--tls-clients", "optional" if "http" in schemes else mode]
    if number > 1:
        # The tests give each node's clients the port before the one for other nodes.
        port = (urlparse(members[0][1]).port or 0) - 1
        flags += ["--join", f"{'https://' if schemes == {'https'} else ''}localhost:{port}"]
    return flags, server


def stand_in() -> None:
    """Becomes rkvd in place of etcd. Another process says with etcd's words when it is ready."""
    given: dict[str, str] = {}
    rest = sys.argv[1:]
    while rest:
        name, _, value = rest.pop(0).lstrip("-").partition("=")
        if not value and rest and not rest[0].startswith("--"):
            value = rest.pop(0)
        given[name] = value
    flags, server = arguments_of_rkvd(given)
    rkvd = os.environ[RKVD]
    node = os.getpid()
    if os.fork() != 0:
        # The tests kill this process.
        log = os.open(f"{given['data-dir']}.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        for output in (1, 2):
            os.dup2(log, output)
        os.execv(rkvd, [rkvd, *flags])
    health = [rkvd, "health", "--server-addr", server]
    while os.getppid() == node:
        if subprocess.run(health, capture_output=True, check=False).returncode == 0:
            print("enabled capabilities for version\npublished", flush=True)
            return
        time.sleep(0.05)


def overlay(folder: Path) -> Path:
    """etcdctl pads a cluster id to 16 columns, but the tests expect no padding: etcd's id is fixed there, and rkv's is random."""
    original, padded, replacements = Path(SOURCE, "src", PACKAGE, "ctl_v3_test.go"), folder / "padded.go", folder / "overlay.json"
    padded.write_text(original.read_text().replace('"%x", resp.Header.ClusterId', '"%16x", resp.Header.ClusterId'))
    replacements.write_text(json.dumps({"Replace": {str(original): str(padded)}}))
    return replacements


def main() -> int:
    if len(sys.argv) not in (2, 3):
        sys.exit((__doc__ or "").strip())
    environment = os.environ | {"GO111MODULE": "off", "GOPATH": SOURCE, RKVD: os.path.abspath(sys.argv[1])}
    pattern = (sys.argv[2:] or [DEFAULT])[0]
    with tempfile.TemporaryDirectory(prefix="rkv-etcd-tests-") as folder:
        os.symlink(os.path.abspath(__file__), f"{folder}/etcd")
        os.symlink("/usr/bin/etcdctl", f"{folder}/etcdctl")
        program = f"{folder}/tests"
        build = ["go", "test", "-c", "-overlay", overlay(Path(folder)), "-o", program, PACKAGE]
        subprocess.run(build, env=environment, check=True, cwd=folder)
        listed = subprocess.check_output([program, "-test.list", pattern], text=True, cwd=folder).split()
        names = [name for name in listed if name.startswith("Test")]
        chosen = [name for name in names if not any(re.search(part, name) for part in DIFFERENT)]
        print(f"{len(names) - len(chosen)} tests are left out: rkv differs there", flush=True)
        tests = [program, "-bin-dir", folder, "-cert-dir", f"{SOURCE}/src/go.etcd.io/etcd/integration/fixtures"]
        tests += ["-test.v", "-test.timeout", "60m", "-test.run", f"^({'|'.join(chosen)})$"]
        return subprocess.run(tests, env=environment, cwd=f"{SOURCE}/src/{PACKAGE}", check=False).returncode


if __name__ == "__main__":
    if os.path.basename(sys.argv[0]) == "etcd":
        stand_in()
    else:
        sys.exit(main())
