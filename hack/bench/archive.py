#!/usr/bin/env python3
"""Measures an archive in a folder: its cost for three nodes, its delay, and restores and exports of a long log and of large states.

Usage: hack/bench/archive.py FOLDER [ROUNDS] [SECONDS]
FOLDER has release builds of rkvd and rkv, for example target/release.
"""

import json
import os
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nodes import CLIENTS, Cluster, process_field, read_arguments, rkv_in, running

COMMANDS = 1_000_000
# Keys of 1,000 bytes.
STATES = (20_000, 200_000)


def write(cluster: Cluster, seconds: int) -> float:
    """Returns the writes per second."""
    return float(json.loads(cluster.rkv("-o", "json", "bench", "--clients", str(CLIENTS), "--time", f"{seconds}s"))["per_second"])


def archived(cluster: Cluster) -> int:
    """The last index that can be restored, or 0."""
    command = [str(cluster.rkv_program), "archive", "status", f"{cluster.folder}/archive", "-o", "json"]
    status = subprocess.run(command, capture_output=True, check=False)
    return int(json.loads(status.stdout)["spans"][-1]["to"]["index"]) if status.returncode == 0 else 0


def catch_up(cluster: Cluster) -> float:
    """The seconds until the archive has all that is committed."""
    began, index = time.monotonic(), json.loads(cluster.rkv("api", "GET", "/stats"))["committed_index"]
    while archived(cluster) < index:
        assert time.monotonic() - began < 120, "the archiver does not catch up"
        time.sleep(0.1)
    return time.monotonic() - began


@contextmanager
def archiver(cluster: Cluster) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([str(cluster.rkv_program), "archive", "run", f"{cluster.folder}/archive"], env=cluster.environment) as process:
        try:
            catch_up(cluster)
            yield process
            peak = process_field(process.pid, "status", "VmHWM")
            print(f"the archiver's peak: {peak / 1024:.0f} MiB", flush=True)
        finally:
            process.kill()


def restore(cluster: Cluster, what: str, at: str = "latest") -> None:
    """The peak is that of the largest process, rkv or rkvd."""
    began, file = time.monotonic(), Path(cluster.folder, "then.rkv")
    pid = os.spawnl(os.P_NOWAIT, str(cluster.rkv_program), "rkv", "archive", "backup", f"{cluster.folder}/archive", "--at", at, file)
    _, status, usage = os.wait4(pid, 0)
    assert status == 0
    print(f"{what}: {file.stat().st_size >> 20} MiB restored in {time.monotonic() - began:.1f} s with {usage.ru_maxrss >> 10} MiB", flush=True)
    export(cluster, at)


def export(cluster: Cluster, at: str) -> None:
    """Exports the keys of one prefix, and samples the size of the temporary files."""
    command = [str(cluster.rkv_program), "export", "0000001", "--from", f"{cluster.folder}/archive", "--at", at]
    began, peak = time.monotonic(), 0
    with (
        tempfile.TemporaryDirectory(dir=cluster.folder) as scratch,
        subprocess.Popen(command, env=os.environ | {"TMPDIR": scratch}, stdout=subprocess.DEVNULL) as process,
    ):
        while process.poll() is None:
            # A file may disappear while `du` runs.
            usage = subprocess.run(["du", "--summarize", "--block-size=1K", scratch], capture_output=True, check=False)
            peak = max(peak, int(usage.stdout.split()[0]))
            time.sleep(0.1)
    assert process.returncode == 0
    print(f"  one prefix exported in {time.monotonic() - began:.1f} s with {peak >> 10} MiB on disk", flush=True)


def cost(cluster: Cluster, rounds: int, seconds: int) -> None:
    shares, delays = [], []
    with archiver(cluster) as process:
        for _ in range(rounds):
            process.send_signal(signal.SIGSTOP)
            stalled = write(cluster, seconds)
            process.send_signal(signal.SIGCONT)
            catch_up(cluster)
            shares.append(write(cluster, seconds) / stalled)
            delays.append(catch_up(cluster))
    print(f"writes with the archiver: {statistics.median(shares):.0%} of those without ({min(shares):.0%} to {max(shares):.0%})")
    print(f"the last write is archived after at most {max(delays):.1f} s", flush=True)


def long_log(cluster: Cluster) -> None:
    with archiver(cluster):
        while archived(cluster) < COMMANDS:
            write(cluster, 5)
        catch_up(cluster)
    bases = json.loads(cluster.rkv("archive", "status", f"{cluster.folder}/archive", "-o", "json"))["spans"][-1]["bases"]
    # The moment before a base has the longest log.
    last = bases[-1]["index"] - 1
    restore(cluster, f"{archived(cluster)} commands, {last - bases[-2]['index']} after a base", f"index:{last}")


def large_state(cluster: Cluster, keys: int) -> None:
    lines = Path(cluster.folder, "keys.ndjson")
    with lines.open("w") as file:
        file.writelines(json.dumps({"key": f"{number:08}", "value": os.urandom(500).hex()}) + "\n" for number in range(keys))
    with archiver(cluster):
        cluster.rkv("import", str(lines))
        catch_up(cluster)
    restore(cluster, f"{keys} keys")


def main() -> None:
    programs, rounds, seconds = read_arguments(__doc__)
    with running(rkv_in(programs), 3) as cluster:
        cost(cluster, rounds, seconds)
    with running(rkv_in(programs), 1) as cluster:
        long_log(cluster)
    for keys in STATES:
        with running(rkv_in(programs), 1) as cluster:
            large_state(cluster, keys)


if __name__ == "__main__":
    main()
