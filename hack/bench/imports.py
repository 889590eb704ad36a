#!/usr/bin/env python3
"""Moves the rows of a service to an empty node, and prints the time and the peak memory of each step.

Usage: hack/bench/imports.py FOLDER MODULE ROWS
FOLDER has rkvd and rkv, for example target/release. MODULE is the example `seats`, as a folder or a component. The data is in
TMPDIR.
"""

import filecmp
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from secure import Cluster

TIMEOUT = ("--timeout", "120s")


@contextmanager
def empty_node(programs: str, module: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="rkv-imports-") as folder:
        cluster = Cluster(programs, folder, False, nodes=1)
        try:
            cluster.rkv(*TIMEOUT, "machine", "add", "seats", module, environment=os.environ | cluster.certified)
            yield cluster
        finally:
            cluster.stop()


def start(cluster: Cluster, verb: str, file: Path) -> subprocess.Popen[bytes]:
    """Starts an import of the file, or an export to the file."""
    command = [f"{cluster.programs}/rkv", *TIMEOUT, "machine", verb, "seats"]
    environment = os.environ | cluster.certified
    if verb == "import":
        return subprocess.Popen([*command, file, "--table", "bookings"], env=environment, stdout=subprocess.DEVNULL)
    with file.open("wb") as out:
        return subprocess.Popen(command, env=environment, stdout=out)


def measure(cluster: Cluster, verb: str, file: Path) -> None:
    status = Path(f"/proc/{cluster.nodes[0].pid}/status")
    # Resets the node's peak.
    status.with_name("clear_refs").write_text("5", encoding="ascii")
    began = time.monotonic()
    _, code, usage = os.wait4(start(cluster, verb, file).pid, 0)
    assert code == 0, f"the {verb} has failed"
    node_kib = int(re.findall(r"VmHWM:\s*(\d+)", status.read_text(encoding="ascii"))[0])
    print(f"{verb} {time.monotonic() - began:5.0f} s, rkv {usage.ru_maxrss >> 10} MiB, node {node_kib >> 10} MiB", flush=True)


def kill_half_way(cluster: Cluster, file: Path, rows: int) -> None:
    importing, middle = start(cluster, "import", file), str(rows // 2_000)
    while not cluster.rkv(*TIMEOUT, "machine", "rows", "seats", "bookings", middle, "--limit", "1"):
        assert importing.poll() is None, "the import has ended before it was killed"
        time.sleep(0.5)
    importing.kill()
    importing.wait()


def main() -> None:
    if len(sys.argv) != 4 or not sys.argv[3].isdigit():
        sys.exit((__doc__ or "").strip())
    programs, module, rows = sys.argv[1], sys.argv[2], int(sys.argv[3])
    with tempfile.TemporaryDirectory(prefix="rkv-imports-") as folder:
        plain, first, second = (Path(folder, f"{name}.ndjson") for name in ["plain", "first", "second"])
        with plain.open("w", encoding="ascii") as out:
            for at in range(rows):
                row = {"show": at // 1_000, "seat": f"S{at % 1_000}", "customer": f"c{at % 9_973}", "ticket": f"T{at}"}
                print(json.dumps(row), file=out)
        with empty_node(programs, module) as cluster:
            measure(cluster, "import", plain)
            measure(cluster, "export", first)
        with empty_node(programs, module) as cluster:
            kill_half_way(cluster, first, rows)
            measure(cluster, "import", first)
            measure(cluster, "export", second)
        assert filecmp.cmp(first, second, shallow=False), "the exports differ"
        with second.open("rb") as lines:
            print(f"the exports are identical, and have {sum(1 for _ in lines)} lines")


if __name__ == "__main__":
    main()
