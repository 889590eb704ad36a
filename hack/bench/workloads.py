#!/usr/bin/env python3
"""Compares three nodes of rkv with three of etcd, under workloads like those of Kubernetes.

Needs `hack/setup.sh --bench`. The data is in TMPDIR. README.md describes the workloads and the figures.
"""

import argparse
import math
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

import systems
from nodes import AFTER_LOAD, BATCH_CALLS, BATCH_CLIENTS, ETCD, Cluster, System, build_generator, generator, result_of, running, separate_cores

CALLERS = 64
Figures = dict[str, float]
# The figures of each workload in one turn.
Turn = dict[str, Figures]


@dataclass(frozen=True)
class Workload:
    name: str
    unit: str
    # For the generator, if they differ from the name.
    arguments: str = ""
    writes: bool = False
    # The part of --seconds.
    share: float = 1
    needs_objects: bool = True

    def with_callers(self, callers: int) -> "Workload":
        return replace(self, name=f"{self.name}-{callers}", arguments=f"--callers={callers} {self.arguments or self.name}")

    def and_fewer_callers(self) -> list["Workload"]:
        return [self, self.with_callers(16), self.with_callers(1)]


CREATE = Workload("create", "requests", writes=True)
# Its CPU time includes that of the lists, so it is not a cost of the updates.
MIXED = Workload("update-listing", "requests", writes=True)
HTTP_PUT = Workload("http-put", "requests", "--target=leader --size=64 http-put", writes=True, needs_objects=False)
HTTP_GET = Workload("http-get", "requests", "--target=leader --size=64 http-get", needs_objects=False)
# `catch-up` comes before the updates, which would lengthen the history. `put-large` is last, because it leaves the most work behind.
WORKLOADS = [
    CREATE,
    Workload("catch-up", "events", share=0.5),
    Workload("update", "requests", writes=True),
    *Workload("get", "requests").and_fewer_callers(),
    Workload("list-pages", "objects", share=0.5),
    Workload("list-whole", "objects", share=0.5),
    Workload("list-keys", "keys", share=0.5),
    Workload("count", "requests", share=0.5),
    MIXED,
    Workload("fan-out", "events", "--callers=8 fan-out", needs_objects=False),
    Workload("fan-out", "events", needs_objects=False).with_callers(1),
    Workload("fan-out-small", "events", "--size=64 fan-out", needs_objects=False).with_callers(1),
    Workload("renew", "requests", share=0.5, needs_objects=False),
    Workload("renew-once", "requests", share=0.5, needs_objects=False),
    *Workload("put-small", "requests", "--size=64 put", writes=True, needs_objects=False).and_fewer_callers(),
    HTTP_PUT,
    HTTP_GET,
    Workload("put-large", "requests", f"--size={200 << 10} --callers=8 put", writes=True, needs_objects=False),
]
IN_BATCHES = f"--target=leader --size=64 --batch={BATCH_CALLS} --callers={BATCH_CLIENTS}"
# Each workload in batches, after the same calls alone. Reads come first, so that they pay for no flush of the batches.
BATCHES = [
    HTTP_GET,
    Workload("batch-get", "calls", f"{IN_BATCHES} batch-get", needs_objects=False),
    HTTP_PUT,
    Workload("batch-put", "calls", f"{IN_BATCHES} batch-put", writes=True, needs_objects=False),
]
DISTANT = [
    Workload(f"{name}-{callers}", "requests", f"--tolerant --target={target} --callers={callers} {kind}", needs_objects=kind == "get")
    for name, target, kind in [
        ("put", "leader", "put"),
        ("read-leader", "leader", "get"),
        ("read-follower", "follower", "get"),
        ("renew", "leader", "renew"),
    ]
    for callers in [1, 24]
]


@contextmanager
def around(command: str | None, **placeholders: str) -> Iterator[None]:
    """Runs a command of the shell, and interrupts it at the end."""
    if command is None:
        yield
        return
    for name, value in placeholders.items():
        command = command.replace(f"{{{name}}}", value)
    with subprocess.Popen(["bash", "-c", command], stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            # A profiler needs time to attach.
            time.sleep(0.5)
            yield
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)


def measure(system: System, nodes: Cluster, workload: Workload, options: argparse.Namespace) -> Figures:
    arguments = [f"--endpoints={','.join(node.client for node in nodes.nodes)}", f"--objects={options.objects}", f"--size={options.size}"]
    arguments += [f"--callers={options.callers}", f"--duration={options.seconds * workload.share}s"]
    arguments += ["--gateway"] if system.program == ETCD else []
    with generator(*arguments, *(workload.arguments or workload.name).split()) as load:
        with around(options.around, pids=",".join(map(str, nodes.pids)), workload=workload.name, system=system.name):
            nodes.take_peak_mib()
            before, written, term = nodes.cpu_seconds(), nodes.written_bytes(), nodes.term()
            found = result_of(load)
            time.sleep(AFTER_LOAD)
            cpu = nodes.cpu_seconds() - before
            time.sleep(max(0, options.settle - AFTER_LOAD) if workload.writes else 0)
            settled, written = nodes.cpu_seconds() - before, nodes.written_bytes() - written
    return found | {
        "rate": found["units"] / found["seconds"],
        "beside": found["beside"] / found["seconds"],
        "cpu_us": cpu / found["units"] * 1e6,
        "settled_us": settled / found["units"] * 1e6,
        "client": 100 * found["client_seconds"] / (found["client_seconds"] + cpu),
        "written": written / found["units"],
        "peak_mib": nodes.take_peak_mib(),
        "elections": nodes.term() - term,
    }


def take_turn(system: System, workloads: list[Workload], options: argparse.Namespace) -> Turn:
    turn = {}
    with running(system, delay_ms=options.delay_ms) as nodes:
        if CREATE not in workloads and any(workload.needs_objects for workload in workloads):
            measure(system, nodes, CREATE, argparse.Namespace(**vars(options) | {"around": None}))
        for workload in workloads:
            figures = turn[workload.name] = measure(system, nodes, workload, options)
            print(f"{system.name} {workload.name}: {number(figures['rate'])} {workload.unit}/s", file=sys.stderr)
    return turn


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 or value == int(value) else f"{value:.3g}"


class Report:
    """A table with a column for each system. Ratios refer to the first system, and above 1 is better."""

    def __init__(self, results: dict[str, list[Turn]]) -> None:
        self.results = results
        self.rows: list[list[str]] = []

    def medians(self, workload: Workload, figure: str) -> list[float]:
        return [statistics.median(turn[workload.name][figure] for turn in turns) for turns in self.results.values()]

    def totals(self, figure: str) -> list[float]:
        return [sum(figures[figure] for turn in turns for figures in turn.values()) for turns in self.results.values()]

    def mean(self, workloads: list[Workload], figure: str) -> list[float]:
        """The geometric mean, in which each workload has the same weight however many requests a system has answered."""
        columns = zip(*(self.medians(workload, figure) for workload in workloads), strict=True)
        return [math.prod(column) ** (1 / len(column)) for column in columns]

    def heading(self, title: str) -> list[str]:
        names = list(self.results)
        return [title, *names, *(f"{name} ratio" if len(names) > 2 else "ratio" for name in names[1:])]

    def cells(self, title: str, values: list[float], more_is_better: bool = False) -> list[str]:
        pairs = [(value, values[0]) if more_is_better else (values[0], value) for value in values[1:]]
        return [title, *map(number, values), *(f"{above / below:.2f}" if below else "-" for above, below in pairs)]

    def add(self, title: str, values: list[float], more_is_better: bool = False) -> None:
        self.rows.append(self.cells(title, values, more_is_better))

    def show(self) -> None:
        widths = [max(len(row[column]) for row in self.rows if column < len(row)) for column in range(max(map(len, self.rows)))]
        print()
        for title, *cells in self.rows:
            print(title.ljust(widths[0]), *map(str.rjust, cells, widths[1:]), sep="  ")


def report_rates(report: Report, workloads: list[Workload], settle: float) -> None:
    report.rows.append([*report.heading(""), *report.heading("| CPU µs each"), "| client's % of CPU", "| peak MiB"])
    for workload in workloads:
        row = report.cells(f"{workload.name}, {workload.unit}/s", report.medians(workload, "rate"), more_is_better=True)
        row += report.cells("", report.medians(workload, "cpu_us"))
        row += [" ".join(f"{value:4.0f}" for value in report.medians(workload, figure)) for figure in ["client", "peak_mib"]]
        report.rows.append(row)
        if workload is MIXED:
            report.add("  listed objects/s", report.medians(workload, "beside"), more_is_better=True)
            report.add("  median, ms", report.medians(workload, "p50_ms"))
        if workload.name.startswith("update"):
            report.add("  p99, ms", report.medians(workload, "p99_ms"))
        if workload.writes and settle > AFTER_LOAD:
            report.add(f"  CPU µs each, with {settle:g} s after", report.medians(workload, "settled_us"))
        if workload.writes:
            report.add("  bytes written for each", report.medians(workload, "written"))
    if pure := [workload for workload in workloads if workload is not MIXED]:
        report.add("CPU µs for each, geometric mean", report.mean(pure, "cpu_us"))
    if writing := [workload for workload in workloads if workload.writes]:
        report.add("bytes written for each, geometric mean", report.mean(writing, "written"))
    peaks = zip(*(report.medians(workload, "peak_mib") for workload in workloads), strict=True)
    report.add("peak memory of a node, MiB", [max(column) for column in peaks])


def report_batches(report: Report) -> None:
    for single, batched in zip(BATCHES[::2], BATCHES[1::2], strict=True):
        gains = (ours / theirs for ours, theirs in zip(report.medians(batched, "rate"), report.medians(single, "rate"), strict=True))
        report.add(f"{batched.name}, times the rate of {single.name}", list(gains), more_is_better=True)


def report_round_trips(report: Report, workloads: list[Workload], delay_ms: float) -> None:
    report.rows.append([*report.heading(f"median, in round trips of {delay_ms:g} ms"), *report.heading("| p99")])
    for workload in workloads:
        p50, p99 = ([ms / delay_ms for ms in report.medians(workload, figure)] for figure in ["p50_ms", "p99_ms"])
        report.rows.append(report.cells(workload.name, p50) + report.cells("", p99))
    report.rows.append(["failed requests, all rounds", *map(number, report.totals("failed"))])


def read_options() -> tuple[argparse.Namespace, list[Workload]]:
    parser = argparse.ArgumentParser(description=__doc__)
    systems.add_arguments(parser)
    parser.add_argument("--objects", type=systems.positive, help="default: 20,000, or 64 with --delay-ms")
    parser.add_argument("--size", type=systems.positive, default=4096, help="of an object in bytes (default: 4096)")
    parser.add_argument("--seconds", type=float, default=3, help="of a workload; the short ones take half (default: 3)")
    parser.add_argument("--callers", type=systems.positive, default=CALLERS, help="unless a workload has its own number (default: 64)")
    parser.add_argument("--shared-cores", action="store_true", help="let the nodes and the client use all cores, instead of half each")
    parser.add_argument("--settle", type=float, default=AFTER_LOAD, help="seconds after writes until the next workload (default: 1)")
    parser.add_argument("--only", metavar="A,B", help="of: " + ", ".join(workload.name for workload in WORKLOADS))
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument("--delay-ms", type=float, default=0, help="the round trip between peers; measures latencies instead")
    instead.add_argument("--batches", action="store_true", help="compares batches with single calls instead, without etcd")
    parser.add_argument("--around", metavar="COMMAND", help="runs during each workload until SIGINT, with {pids} {workload} {system}")
    options = parser.parse_intermixed_args()
    options.objects = options.objects or (CALLERS if options.delay_ms else 20_000)
    options.without_etcd |= options.batches
    if options.objects < options.callers or options.seconds <= 0 or min(options.settle, options.delay_ms) < 0:
        parser.error(f"--objects must be at least {options.callers}, and times must be positive")
    workloads = DISTANT if options.delay_ms else BATCHES if options.batches else WORKLOADS
    if options.only:
        names, known = options.only.split(","), [workload.name for workload in workloads]
        if not set(names) <= set(known):
            parser.error(f"the workloads are: {', '.join(known)}")
        workloads = [workload for workload in workloads if workload.name in names]
    return options, workloads


def main() -> None:
    options, workloads = read_options()
    # An exception stops the nodes and deletes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    build_generator()
    cores = [] if options.shared_cores else separate_cores()
    chosen = [replace(system, cores=cores) for system in systems.chosen(options)]
    results: dict[str, list[Turn]] = {system.name: [] for system in chosen}
    for system in systems.turns(chosen, options.rounds):
        results[system.name].append(take_turn(system, workloads, options))
    report = Report(results)
    if options.delay_ms:
        report_round_trips(report, workloads, options.delay_ms)
    else:
        report_rates(report, workloads, options.settle)
    if workloads == BATCHES:
        report_batches(report)
    report.rows.append(["leader changes (terms), all rounds", *map(number, report.totals("elections"))])
    report.show()
    print(f"\n{options.objects:,} objects of {options.size:,} bytes, medians of {options.rounds} rounds.", end=" ")
    print(f"Cores: {len(cores)} for the nodes, and the others for the client." if cores else "All cores are shared.", end=" ")
    print(f"A ratio above 1 is better than {chosen[0].name}.")


if __name__ == "__main__":
    main()
