#!/usr/bin/env python3
"""Compares puts on three nodes of rkv with the floor: three bare processes that only replicate and sync each request.

Usage: hack/bench/floor.py FOLDER [ROUNDS] [SECONDS]
FOLDER has release builds of rkvd and rkv-bench, for example target/release. Needs `hack/setup.sh --bench`. The data is in TMPDIR.
"""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import systems
from nodes import AFTER_LOAD, System, cpu_seconds, process_field, read_arguments, rkv_in, running
from tables import load
from workloads import Figures, Report, Turn, Workload

KEYS = 20_000
WORKLOADS = {clients: Workload("put", "requests").with_callers(clients) for clients in [1, 16, 64]}


@contextmanager
def serving(system: System) -> Iterator[tuple[str, list[int]]]:
    """Yields the address of the leader, and the ids of the three processes."""
    if system.name != "floor":
        with running(system) as cluster:
            yield cluster.address, cluster.pids
        return
    os.sync()
    addresses: list[str] = []
    pids = []
    with ExitStack() as stack:
        for leads in [False, False, True]:
            command = [str(system.program), "floor", f"--dir={tempfile.gettempdir()}", *(addresses if leads else [])]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
            stack.callback(process.kill)
            if process.stdout is None or not (address := process.stdout.readline().strip()):
                raise RuntimeError("the floor has not started")
            addresses.append(address)
            pids.append(process.pid)
        yield addresses[-1], pids


def switches(pids: list[int]) -> dict[str, int]:
    """The context switches of each thread."""
    found = {}
    for pid in pids:
        for thread in os.listdir(f"/proc/{pid}/task"):
            # A thread may just have ended.
            with suppress(FileNotFoundError, ProcessLookupError):
                found[thread] = sum(process_field(pid, f"task/{thread}/status", f"{kind}voluntary_ctxt_switches") for kind in ["", "non"])
    return found


def measure(address: str, pids: list[int], clients: int, seconds: int) -> Figures:
    cpu, before = sum(map(cpu_seconds, pids)), switches(pids)
    found = load(address, clients, seconds, "put", KEYS)()
    time.sleep(AFTER_LOAD)
    cpu = sum(map(cpu_seconds, pids)) - cpu
    switched = sum(count - before.get(thread, 0) for thread, count in switches(pids).items())
    return found | {"cpu_us": cpu / found["requests"] * 1e6, "switches": switched / found["requests"]}


def main() -> None:
    programs, rounds, seconds = read_arguments(__doc__)
    # An exception stops the processes and deletes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    chosen = [System("floor", Path(programs, "rkv-bench").resolve()), rkv_in(programs)]
    results: dict[str, list[Turn]] = {system.name: [] for system in chosen}
    for system in systems.turns(chosen, rounds):
        with serving(system) as (address, pids):
            results[system.name].append({workload.name: measure(address, pids, clients, seconds) for clients, workload in WORKLOADS.items()})
    report = Report(results)
    report.rows.append([*report.heading("puts of 64 bytes/s"), *report.heading("| CPU µs each"), *report.heading("| context switches each")])
    for clients, workload in WORKLOADS.items():
        row = report.cells(f"clients: {clients}", report.medians(workload, "rate"), more_is_better=True)
        report.rows.append(row + report.cells("", report.medians(workload, "cpu_us")) + report.cells("", report.medians(workload, "switches")))
    report.show()
    print(f"\nMedians of {rounds} rounds. All cores are shared. With a ratio of 1, rkv would be as good as the floor.")


if __name__ == "__main__":
    main()
