"""Full quotas and full disks. A disk is a tmpfs, which needs root."""

import errno
import os
import shutil
import signal
import time

import pytest
from hosts import until
from systems import Refused, run

MIB = 1 << 20
LARGE = 64 << 10


class SharedDisk:
    """A file system with the data of a host, and the file of another program."""

    def __init__(self, folder):
        self.folder, self.other_file = folder, folder / "other"
        folder.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=1g", "tmpfs", folder)

    def leave_free(self, size):
        with open(self.other_file, "wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(self.folder).free - size)

    def fill(self):
        # The host may be writing too.
        self.leave_free(8 * MIB)
        with pytest.raises(OSError, check=lambda error: error.errno == errno.ENOSPC):
            with open(self.other_file, "ab", buffering=0) as file:
                while True:
                    file.write(bytes(MIB))

    def clear(self):
        self.other_file.unlink()


@pytest.fixture
def disk(cluster):
    disk = SharedDisk(cluster.folder / "disk")
    yield disk
    # The hosts still run.
    run("umount", "--lazy", disk.folder)


@pytest.fixture
def host(cluster, writers, disk):
    """The only host, so that no majority can stand in for it."""
    [host] = cluster.configure(1)
    host.data = disk.folder / "data"
    cluster.start()
    writers.assert_served()
    return host


def test_a_full_quota_is_raised_by_the_flag(cluster, writers):
    quota = 4 * MIB
    hosts = cluster.configure(3, {"quota-backend-bytes": quota})
    cluster.start()
    writers.assert_served()
    with pytest.raises(Refused, match="database space exceeded"):
        for _ in range(4 * quota // LARGE):
            writers.put(hosts[0], padding=LARGE)
    until("the alarm is raised", lambda: "NOSPACE" in hosts[0].etcdctl("alarm", "list"))
    writers.assert_kept_by(hosts[1])

    for host in hosts:
        host.stop()
        host.settings["quota-backend-bytes"] = 16 * quota
        host.start()
        host.wait_healthy("?exclude=NOSPACE")
    until("no alarm is left", lambda: hosts[0].etcdctl("alarm", "disarm") == hosts[0].etcdctl("alarm", "list") == "")
    writers.assert_served()
    for host in hosts:
        host.wait_healthy()
    for _ in range(quota // LARGE):
        writers.put(hosts[0], padding=LARGE)
    writers.finish()


def test_a_shared_disk_is_nearly_full(cluster, writers, disk, host):
    disk.leave_free(75 * MIB)
    # A node measures its disk at the latest when it starts.
    host.stop()
    host.start()
    host.wait_healthy()
    writers.assert_served()
    lease = host.call("lease/grant", {"TTL": 600})["ID"]
    host.etcdctl("put", "leased", "value", f"--lease={int(lease):x}")
    host.etcdctl("snapshot", "save", cluster.folder / "snapshot.db")
    writers.finish()


def test_another_program_fills_the_disk_of_an_idle_host(cluster, writers, disk, host):
    """Under writers etcd exits, which the next routine covers."""
    for _ in range(16):
        writers.put(host, padding=LARGE)
    writers.stop()
    # etcd writes its database some time after a put, and at once for a backup.
    host.etcdctl("snapshot", "save", cluster.folder / "snapshot.db")
    # The host must not see the free space shrink, or it could prepare.
    host.process.send_signal(signal.SIGSTOP)
    disk.fill()
    host.process.send_signal(signal.SIGCONT)
    # Long enough for a node to notice the full disk.
    for _ in range(10):
        time.sleep(0.5)
        host.assert_running()
        writers.assert_kept_by(host)
    disk.clear()
    writers.finish()


def test_another_program_fills_the_disk_of_the_leader(cluster, writers, disk):
    full, *others = cluster.configure(3)
    full.data = disk.folder / "data"
    cluster.start()
    until(
        f"{full} leads", lambda: full.is_leader() or not cluster.leader().etcdctl("move-leader", full.member_id(full))
    )
    writers.assert_served()
    disk.fill()
    for _ in range(16):
        until("a large write is acknowledged", lambda: writers.put(others[0], padding=LARGE, timeout=2))
    writers.assert_served(others)
    disk.clear()

    def has_recovered():
        # As systemd would.
        if full.has_exited():
            full.start()
        return full.is_healthy()

    until(f"{full} is healthy", has_recovered)
    others[0].kill()
    writers.finish()
