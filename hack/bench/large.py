#!/usr/bin/env python3
"""Takes a store that is larger than its node's memory through a restart, a backup, a restore and a join.

Usage: hack/bench/large.py FOLDER GIGABYTES [CGROUP]
FOLDER has release builds of rkvd and rkv. The first node runs in CGROUP, a folder whose memory limit you have set. The data is
in TMPDIR, which needs five times its size. Prints how long each step takes, and fails if a value is wrong.
"""

import contextlib
import http.client
import json
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from secure import free_ports

VALUE_BYTES = 10_000
BATCH = 50
LOADERS = 4


def key(number: int) -> str:
    return f"key-{number:012}"


def value(number: int) -> str:
    return key(number) * (VALUE_BYTES // 16)


@contextlib.contextmanager
def timed(step: str) -> Iterator[None]:
    begin = time.monotonic()
    yield
    print(f"{step:<44} {time.monotonic() - begin:8.2f} s", flush=True)


class Node:
    def __init__(self, programs: str, data: Path, flags: list[str], cgroup: str | None) -> None:
        self.port, peer = free_ports(2)
        self.address, self.data, self.cgroup = f"127.0.0.1:{self.port}", data, cgroup
        self.command = [f"{programs}/rkvd", "--data-dir", str(data), "--server-addr", self.address]
        self.command += ["--raft-addr", f"127.0.0.1:{peer}", *flags]
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with open(f"{self.data}.log", "ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)
        if self.cgroup:
            Path(self.cgroup, "cgroup.procs").write_text(str(self.process.pid), encoding="ascii")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def ask(self, method: str, path: str, body: str | None = None) -> bytes:
        """Repeats the request while the node cannot answer it."""
        while self.process and self.process.poll() is None:
            connection = http.client.HTTPConnection("127.0.0.1", self.port)
            with contextlib.closing(connection), contextlib.suppress(ConnectionError):
                connection.request(method, path, body)
                answer = connection.getresponse()
                if answer.status == 200:
                    return answer.read()
                if answer.status not in (503, 504):
                    raise RuntimeError(f"{path}: {answer.status} {answer.read()!r}")
            time.sleep(0.02)
        raise RuntimeError(Path(f"{self.data}.log").read_text(encoding="utf-8")[-2000:])

    def check(self, keys: int, options: str = "") -> None:
        for number in random.sample(range(keys), 1000):
            if self.ask("GET", f"/keys/{key(number)}{options}").decode() != value(number):
                raise RuntimeError(f"{key(number)} has a wrong value")

    def report(self) -> None:
        status = Path(f"/proc/{self.process and self.process.pid}/status").read_text(encoding="ascii")
        peak = int(status.partition("VmHWM:")[2].split()[0]) >> 10
        print(f"  at most {peak} MiB of memory, {size_of(self.data) / 1e9:.1f} GB on disk", flush=True)


def size_of(folder: Path) -> int:
    total = 0
    for file in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_blocks * 512
    return total


def fill(node: Node, keys: int) -> None:
    def write(first: int) -> None:
        node.ask("POST", "/keys", json.dumps({key(it): value(it) for it in range(first, first + BATCH)}))

    with ThreadPoolExecutor(LOADERS) as loaders:
        list(loaders.map(write, range(0, keys, BATCH)))


def join(leader: Node, joiner: Node, keys: int) -> None:
    """Kills the new node when it has half of the data. A client writes meanwhile."""
    done, pauses = threading.Event(), [0.0]

    def write() -> None:
        while not done.wait(0.01):
            begin = time.monotonic()
            leader.ask("PUT", "/keys/meanwhile", str(len(pauses)))
            pauses.append(time.monotonic() - begin)

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            with timed("a second node receives half"):
                joiner.start()
                while size_of(joiner.data) < keys * VALUE_BYTES // 2:
                    time.sleep(0.2)
            with timed("kill -9, restart, it serves"):
                joiner.kill()
                joiner.start()
                joiner.ask("GET", f"/keys/{key(0)}")
        finally:
            done.set()
        writer.result()
    print(f"  {len(pauses) - 1} writes meanwhile, the slowest in {max(pauses):.2f} s", flush=True)
    joiner.check(keys)
    joiner.report()


def measure(programs: str, folder: Path, keys: int, cgroup: str | None, cleanup: contextlib.ExitStack) -> None:
    node = Node(programs, folder / "first", ["--id", "1"], cgroup)
    cleanup.callback(node.kill)
    node.start()
    with timed(f"write {keys} values of {VALUE_BYTES} bytes"):
        fill(node, keys)
    node.report()
    with timed("kill -9, restart, first read"):
        node.kill()
        node.start()
        node.ask("GET", f"/keys/{key(0)}")
    with timed("1000 random reads"):
        node.check(keys)
    with timed("list all keys"):
        if node.ask("GET", "/keys").count(b"key-") != keys:
            raise RuntimeError("keys are missing")
    backup = folder / "backup.rkv"
    with timed("backup"):
        rkv = [f"{programs}/rkv", "--endpoints", node.address, "backup", str(backup)]
        subprocess.run(rkv, check=True, stdout=subprocess.DEVNULL)
    node.report()
    node.kill()
    shutil.rmtree(node.data)
    with timed("restore, start, first read"):
        restore = [f"{programs}/rkvd", "restore", str(backup), "--data-dir", str(node.data), "--id", "1"]
        subprocess.run(restore, check=True, stdout=subprocess.DEVNULL)
        backup.unlink()
        node.start()
        node.ask("GET", f"/keys/{key(0)}")
    node.check(keys)
    node.report()
    joiner = Node(programs, folder / "second", ["--id", "2", "--join", node.address], None)
    cleanup.callback(joiner.kill)
    join(node, joiner, keys)


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    keys = int(float(sys.argv[2]) * 1e9) // (VALUE_BYTES * BATCH) * BATCH
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        measure(sys.argv[1], folder, keys, sys.argv[3] if sys.argv[3:] else None, cleanup)


if __name__ == "__main__":
    main()
