"""Backup jobs and restores."""

import json
from concurrent.futures import ThreadPoolExecutor

from systems import run


def test_backup_jobs_overlap(cluster, hosts, writers):
    """Several schedulers ask one host at the same time."""
    host = hosts[0]
    for _ in range(16):
        writers.put(host, padding=256 << 10)
    revision = host.json("get", "any")["header"]["revision"]
    files = [cluster.folder / f"{number}.db" for number in range(3)]
    jobs = [("snapshot", "save", file) for file in files] + [("defrag",), ("endpoint", "hashkv")]
    with ThreadPoolExecutor(len(jobs)) as pool:
        list(pool.map(lambda job: host.etcdctl(*job), jobs))
    for file in files:
        assert json.loads(run("etcdctl", "snapshot", "status", file, "--write-out=json"))["revision"] >= revision
    writers.finish()


def test_a_snapshot_is_restored_after_the_loss_of_all_hosts(cluster, hosts, writers):
    snapshot, saved = cluster.folder / "snapshot.db", dict(writers.acknowledged)
    # After this read, the host has applied all those writes.
    hosts[1].etcdctl("get", "any")
    hosts[1].etcdctl("snapshot", "save", snapshot)
    hosts[1].etcdctl("put", "later", "value")
    writers.stop()
    for host in hosts:
        host.kill()
        host.wipe()

    writers.acknowledged = saved
    cluster.system.restore(snapshot, hosts)
    writers.start()
    cluster.start()
    assert hosts[2].etcdctl("get", "later") == ""
    hosts[0].kill()
    writers.finish()
