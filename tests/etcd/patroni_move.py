#!/usr/bin/python3 -B
"""Moves a running Patroni from etcd to rkv, by the steps of docs/start/moving-from-etcd.md. Fails if it fails over.

Usage: tests/etcd/patroni_move.py RKVD
Needs `hack/setup.sh --all`.
"""

import importlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "hack"))
patroni = importlib.import_module("patroni")


def move(store, rkvd):
    """Restores the first node only. All nodes keep the flags that etcd had."""
    snapshot = f"{store.folder}/etcd.db"
    save = ["etcdctl", f"--endpoints=127.0.0.1:{store.clients[0]}", "snapshot", "save", snapshot]
    subprocess.run(save, env=os.environ | {"ETCDCTL_API": "3"}, check=True, capture_output=True)
    store.stop()
    for number in store.nodes:
        shutil.rmtree(f"{store.folder}/store-{number}")
    subprocess.run([rkvd, "restore", snapshot, "--data-dir", f"{store.folder}/store-0"], check=True)
    for number, etcd in store.nodes.items():
        with open(f"{store.folder}/rkv-{number}.log", "a") as log:
            store.nodes[number] = subprocess.Popen([rkvd, *etcd.args], stdout=log, stderr=log)
    members = f"http://127.0.0.1:{store.clients[0]}/servers"
    patroni.until("all nodes vote", lambda: [it["role"] for it in patroni.get(members)] == ["voter"] * 3)


def play(store, servers, rkvd):
    def patronictl(verb):
        subprocess.run(["patronictl", "-c", f"{store.folder}/pg1.yml", verb, "--wait"], check=True)

    def primary():
        return [(it["name"], it["timeline"]) for it in servers.members() if it["role"] == "leader"]

    patroni.until("the table exists", lambda: patroni.create_table(servers))
    patroni.until("one server can take over", servers.are_well)
    before, writer, started = primary(), patroni.Writer(servers), time.monotonic()
    writer.start()
    patronictl("pause")
    move(store, rkvd)
    patroni.until("the servers are listed", servers.are_well)
    patronictl("resume")
    # A leader that could not renew its imported lease would lose it in this time.
    time.sleep(patroni.SETTINGS["ttl"] + patroni.SETTINGS["loop_wait"])
    assert servers.are_well() and primary() == before, f"{before} became {primary()}"
    print(f"no failover, and at most {writer.longest_gap(started):.1f} s without a write")
    writer.is_over = True


def main(rkvd):
    folder = tempfile.mkdtemp(prefix="rkv-patroni-")
    print(f"the logs are in {folder}", flush=True)
    os.chmod(folder, 0o777)
    store = patroni.Store(folder, None)
    try:
        servers = patroni.Servers(folder, store)
        try:
            play(store, servers, rkvd)
        finally:
            servers.stop()
    finally:
        store.stop()
    shutil.rmtree(folder)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(os.path.abspath(sys.argv[1]))
