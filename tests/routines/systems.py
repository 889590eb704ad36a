"""Everything that differs between etcd and rkv: the command of a node, and the command that restores a snapshot."""

import os
import subprocess
from pathlib import Path

BUILT = Path(os.environ.get("CARGO_TARGET_DIR") or Path(__file__).parents[2] / "target").resolve() / "debug"
RKVD = Path(os.environ.get("RKVD") or BUILT / "rkvd")
TOOLS = Path(os.environ.get("XDG_DATA_HOME") or Path.home() / ".local/share") / "rkv"
# The caller's ETCD_* and RKV_* variables and proxies must not reach any program.
ENVIRONMENT = {"PATH": f"{os.environ['PATH']}:/usr/sbin", "ETCDCTL_API": "3"}
# In seconds. Only a routine that fails waits this long.
TIMEOUT = 60


class Refused(Exception):
    """A command or a request has failed."""


def run(*command):
    """Returns the standard output."""
    done = subprocess.run(
        command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=2 * TIMEOUT
    )
    if done.returncode != 0:
        raise Refused(f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stdout


class Etcd:
    command = (TOOLS / "bench/etcd",)

    @staticmethod
    def restore(snapshot, hosts):
        for host in hosts:
            names = ("name", "data-dir", "initial-cluster", "initial-advertise-peer-urls")
            run("etcdctl", "snapshot", "restore", snapshot, *(f"--{name}={host.flags()[name]}" for name in names))


class Rkv:
    command = (RKVD, "etcd")

    @staticmethod
    def restore(snapshot, hosts):
        run(RKVD, "restore", snapshot, "--data-dir", hosts[0].data)
