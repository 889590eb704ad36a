#!/usr/bin/python3 -B
"""Moves a running Patroni from etcd to rkv, by the steps of docs/start/moving-from-etcd.md, and kills rkv's leader.

Authentication is on. Fails if Patroni fails over, or if a row is lost.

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
    store.etcdctl("snapshot", "save", snapshot)
    store.stop()
    for number in store.nodes:
        shutil.rmtree(f"{store.folder}/store-{number}")
    subprocess.run([rkvd, "restore", snapshot, "--data-dir", f"{store.folder}/store-0"], check=True)
    # Patroni lists the members before it logs in.
    store.etcd, store.variables = [rkvd, "etcd"], {"RKV_PUBLIC_MEMBER_LIST": "true"}
    for number in store.nodes:
        store.start(number)

    def are_learners():
        return [it.get("isLearner", False) for it in store.call(0, "cluster/member/list")["members"]]

    patroni.until("all nodes vote", lambda: are_learners() == [False] * 3)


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
    store.kill_leader()
    # A primary that could not renew its imported lease with the remaining nodes would lose the lease in this time.
    time.sleep(patroni.SETTINGS["ttl"] + patroni.SETTINGS["loop_wait"])
    assert servers.are_well() and primary() == before, f"{before} became {primary()}"
    print(f"no failover, and at most {writer.longest_gap(started):.1f} s without a write")
    assert not writer.lost_rows()
    # A switchover shows that the user may still write, and that the other servers see the changes.
    servers.switch_over()
    patroni.until("another server leads", lambda: servers.are_well() and servers.leader() != before[0][0])


def main(rkvd):
    folder = tempfile.mkdtemp(prefix="rkv-patroni-")
    print(f"the logs are in {folder}", flush=True)
    os.chmod(folder, 0o777)
    store = patroni.Store(folder, None)
    try:
        store.require_passwords()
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
