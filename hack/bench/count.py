#!/usr/bin/env python3
"""Counts the instructions and allocations of a node for each request with callgrind, and its system calls and context switches with perf.

Each FOLDER has release builds of rkvd and rkv. With two folders, it also lists the functions whose counts differ most.
Needs `hack/setup.sh --bench`. README.md describes the method.
"""

import argparse
import json
import os
import platform
import shutil
import signal
import statistics
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from pathlib import Path

import callgrind
import nodes
import perf
from nodes import Cluster

BUDGETS = Path(__file__).with_name("budgets.json")
TOLERANCE = 0.03
# The case that counts in the kernel. Its counts depend on the scheduler, so they are medians, and have a wider tolerance.
KERNEL, KERNEL_TURNS, KERNEL_TOLERANCE = "kernel", 5, 0.15
KEYS, ACCOUNTS = 20_000, 2_000
# A flush takes so many small commands.
FLUSH = 32_768
WARM_UP = 1_000
# Valgrind makes a node about fifty times slower.
FLAGS = ["--checkpoint-interval-ms=600000", "--request-timeout-ms=60000"]
RARE_HEARTBEATS = ["--heartbeat-ms=2000", "--election-timeout-min-ms=20000", "--election-timeout-max-ms=40000"]


@dataclass(frozen=True)
class Case:
    # The workload of the generator, and the workload that creates its data if it does not do that itself.
    workload: str
    fill: str | None = None
    size: int = 64
    requests: int = FLUSH
    objects: int = KEYS
    callers: int = nodes.CLIENTS
    ledger: str | None = None
    on_follower: bool = False
    # The requests before the restart, if they differ from the counted ones.
    earlier: int | None = None
    # For each rule, the arguments of `rkv rule add` after its name.
    rules: tuple[str, ...] = ()


QUOTA = "quota --prefix= --set=keys=1000000 --set=bytes=1GiB"

CASES = {
    "get": Case("http-get", requests=8_192),
    "put": Case("http-put"),
    # The history has 100,000 changes, so each put also discards one.
    "put-full": Case("http-put", earlier=4 * FLUSH),
    "put-4k": Case("http-put", size=4096, requests=16_384),
    "put-idle": Case("http-put", ledger="fsm-guest/examples/ledger/ledger.ts"),
    "put-20-rules": Case("http-put", rules=tuple(f"write-once --prefix=/registry/other-{number}/" for number in range(20))),
    # The values keep their size. `create-quota` changes the totals with each request.
    "put-quota": Case("http-put", rules=(QUOTA,)),
    "put-ts-rule": Case("http-put", rules=("hack/bench/short.ts --prefix=",)),
    "transfer-rust": Case("transfer", "open-accounts", objects=ACCOUNTS, ledger="fsm-guest/examples/ledger"),
    "transfer-ts": Case("transfer", "open-accounts", objects=ACCOUNTS, ledger="fsm-guest/examples/ledger/ledger.ts"),
    "grpc-put": Case("put", "create"),
    "grpc-create": Case("create-more", "create", size=4096, requests=16_384),
    "create-quota": Case("create-more", "create", size=4096, requests=16_384, rules=(QUOTA,)),
    "grpc-get": Case("get", "create", size=4096, requests=8_192),
    # The counts are for each listed object.
    "grpc-list": Case("list-whole", "create", size=4096, requests=2),
    "follower-put": Case("http-put", on_follower=True),
}


@dataclass(frozen=True)
class Count:
    profile: callgrind.Profile
    units: float

    def figures(self) -> dict[str, float]:
        totals = {
            "instructions": self.profile.instructions.total(),
            "allocations": self.profile.calls_of(r"mi_w?(m|z|re)alloc"),
            "memcpy": self.profile.calls_of(r"_*mem(cpy|move)"),
            "clock reads": self.profile.calls_of(r"clock_gettime"),
        }
        return {name: total / self.units for name, total in totals.items()}

    def of(self, function: str) -> float:
        return self.profile.instructions[function] / self.units


def load(cluster: Cluster, case: Case, workload: str, requests: int, around: AbstractContextManager[object] | None = None) -> float:
    """Returns the number of requests or listed objects. `around` encloses the requests, without their preparation."""
    arguments = [f"--endpoints={cluster.address}", f"--objects={case.objects}", f"--size={case.size}", f"--requests={requests}"]
    with nodes.generator(*arguments, f"--callers={case.callers}", "--duration=1h", workload) as generator, around or nullcontext():
        return nodes.result_of(generator)["units"]


def count(programs: Path, case: Case, keep: Path | None) -> Count:
    system = nodes.rkv_in(programs, *FLAGS, *(RARE_HEARTBEATS if case.on_follower else []))
    # With two nodes, each write waits for the follower, so the follower does not fall behind.
    with nodes.running(system, 2 if case.on_follower else 1) as cluster:
        if case.ledger:
            cluster.rkv("machine", "add", "ledger", cluster.upload(case.ledger), "--unchecked")
        for number, rule in enumerate(case.rules):
            module, *flags = rule.split()
            cluster.rkv("rule", "add", f"rule-{number}", nodes.ROOT / module if "/" in module else module, *flags)
        if case.fill:
            load(cluster, case, case.fill, case.objects)
        load(cluster, case, case.workload, case.earlier or case.requests)
        node, output = cluster.nodes[-1], cluster.folder / "callgrind"
        node.stop(gracefully=True)
        node.start(callgrind.wrapper(output))
        node.wait_for_writes()
        if case.ledger:
            # Valgrind reports another processor, so the node compiles the module again, which can outlast a request.
            node.wait_for("/machines/ledger/queries/accounts", {"after": ""})
        if case.on_follower and node.leads():
            raise RuntimeError("the follower has become the leader: repeat the case")
        callgrind.control(node.process.pid, "--instr=on")
        load(cluster, case, case.workload, min(WARM_UP, case.requests // 2))
        units = load(cluster, case, case.workload, case.requests, callgrind.counting(node.process.pid))
        dump = output.with_suffix(".1")
        if keep:
            shutil.copy(dump, keep)
        return Count(callgrind.read(dump), units)


def count_in_kernel(programs: Path) -> dict[str, float]:
    """For each put of a lone caller on three nodes. With more callers, the counts would depend on how the puts fall into batches."""
    case = Case("http-put", requests=1_000, objects=100, callers=1)
    # The number of a node's threads depends on its cores.
    system = replace(nodes.rkv_in(programs, *FLAGS, *RARE_HEARTBEATS), cores=sorted(os.sched_getaffinity(0))[:2])
    turns: dict[str, list[float]] = {}
    with nodes.running(system) as cluster:
        load(cluster, case, case.workload, WARM_UP)
        for _ in range(KERNEL_TURNS):
            roles = {"the leader": perf.Counters(cluster.pids[:1]), "a follower": perf.Counters(cluster.pids[1:])}
            puts = load(cluster, case, case.workload, case.requests, perf.counting(roles.values()))
            for role, counters in roles.items():
                for what, total in counters.totals.items():
                    turns.setdefault(f"{what} of {role}", []).append(total / len(counters.pids) / puts)
        if not cluster.nodes[0].leads():
            raise RuntimeError("the leader has changed: repeat the case")
    for what, values in turns.items():
        print(f"{KERNEL:<14} {statistics.median(values):6.1f} {what}, from {min(values):.1f} to {max(values):.1f}", flush=True)
    return {what: statistics.median(values) for what, values in turns.items()}


def report(name: str, counts: list[Count], functions: int) -> None:
    for each in counts:
        figures = each.figures()
        cells = [f"{value:9,.0f} {what}" if value >= 1000 else f"{value:6.1f} {what}" for what, value in figures.items()]
        change = figures["instructions"] / counts[0].figures()["instructions"] - 1
        print(f"{name:<14}", *cells, f"{change:+.1%}" if each is not counts[0] else "", flush=True)
    old, new = counts[0], counts[-1]
    is_comparison = old is not new
    names = old.profile.instructions.keys() | new.profile.instructions.keys()
    for function in sorted(names, key=lambda it: -abs(new.of(it) - is_comparison * old.of(it)))[:functions]:
        before = f"{new.of(function) - old.of(function):+9,.0f} {old.of(function):9,.0f} ->" if is_comparison else ""
        print(f"    {before}{new.of(function):9,.0f}  {function[:140]}")


def check(counted: dict[str, dict[str, int]]) -> None:
    """Exits with 1 if a count is above its budget."""
    budgets = json.loads(BUDGETS.read_text(encoding="utf-8")).get(platform.machine())
    if budgets is None:
        sys.exit(f"there are no budgets for {platform.machine()}: add them with --save")
    exceeded = []
    for name, figures in counted.items():
        tolerance = KERNEL_TOLERANCE if name == KERNEL else TOLERANCE
        for what, value in figures.items():
            if (budget := budgets.get(name, {}).get(what)) is None:
                print(f"{name}: {value:,} {what}, and no budget: add one with --only {name} --save")
            # The counts are rounded.
            elif value > max(budget * (1 + tolerance), budget + 1):
                exceeded.append(f"{name}: {value:,} {what}, and the budget is {budget:,}")
    if exceeded:
        sys.exit("\n".join([*exceeded, "Compare with the previous build to find the cause, or accept the counts with --save."]))


def save(counted: dict[str, dict[str, int]]) -> None:
    budgets = json.loads(BUDGETS.read_text(encoding="utf-8"))
    budgets.setdefault(platform.machine(), {}).update(counted)
    BUDGETS.write_text(json.dumps(budgets, indent=2) + "\n", encoding="utf-8")


def main() -> None:
    known = [*CASES, KERNEL]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folders", nargs="+", type=Path, metavar="FOLDER", help="one build, or an old and a new build")
    parser.add_argument("--only", metavar="A,B", default=",".join(known), help="of: " + ", ".join(known))
    parser.add_argument("--functions", type=int, metavar="N", help="how many functions to list (default: 15 with two builds)")
    parser.add_argument("--jobs", type=int, default=1, metavar="N", help="how many cases run at once (default: 1)")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="keeps the profiles of the last build, for callgrind_annotate")
    parser.add_argument("--check", action="store_true", help=f"fail if a count of the last build exceeds its budget in {BUDGETS.name}")
    parser.add_argument("--save", action="store_true", help=f"write the counts of the last build to {BUDGETS.name}")
    options = parser.parse_args()
    names = options.only.split(",")
    if len(options.folders) > 2 or not set(names) <= set(known) or options.jobs < 1:
        parser.error(f"give one or two folders, at least one job, and cases of: {', '.join(known)}")
    for folder in options.folders:
        if not (folder / "rkvd").is_file():
            parser.error(f"{folder} has no rkvd: run `cargo build --release -p rkvd -p rkv`")
    if options.keep:
        options.keep.mkdir(parents=True, exist_ok=True)
    functions = 15 * (len(options.folders) - 1) if options.functions is None else options.functions

    def counts_of(name: str) -> list[Count]:
        return [count(folder, CASES[name], options.keep and options.keep / name) for folder in options.folders]

    # An exception stops the nodes and deletes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    nodes.build_generator()
    counted, under_callgrind = {}, [name for name in names if name in CASES]
    with ThreadPoolExecutor(options.jobs) as pool:
        for name, counts in zip(under_callgrind, (pool.map if options.jobs > 1 else map)(counts_of, under_callgrind), strict=True):
            report(name, counts, functions)
            counted[name] = {what: round(counts[-1].figures()[what]) for what in ["instructions", "allocations"]}
    # Alone, because other jobs would cause context switches.
    for folder in options.folders if KERNEL in names else []:
        counted[KERNEL] = {what: round(value) for what, value in count_in_kernel(folder).items()}
    if options.save:
        save(counted)
    if options.check:
        check(counted)


if __name__ == "__main__":
    main()
