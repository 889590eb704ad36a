#!/usr/bin/env python3
"""Measures services with tables on three nodes.

Usage: hack/bench/tables.py FOLDER ledger [ROUNDS] [SECONDS] [ACCOUNTS]   transfers in Rust and TypeScript, beside PostgreSQL
       hack/bench/tables.py FOLDER index [ROWS]                           how long commands wait while an index is added
FOLDER has release builds of rkvd and rkv, for example target/release. Needs `hack/setup.sh --bench`. The data is in TMPDIR.
"""

import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from itertools import product

from nodes import (
    AFTER_LOAD,
    BATCH_CALLS,
    BATCH_CLIENTS,
    CLIENTS,
    ROOT,
    Cluster,
    build_generator,
    cpu_seconds,
    generator,
    result_of,
    rkv_in,
    running,
    send,
)
from postgres import Postgres

# The deposit of the workload `open-accounts`.
BALANCE = 1_000_000


def load(address: str, clients: int, seconds: int, *arguments: object) -> Callable[[], dict[str, float]]:
    """Starts wrk. The result waits for its figures."""
    command = ["wrk", "-t1", f"-c{clients}", f"-d{seconds}s", "--timeout", "10s", "-s", str(ROOT / "hack/bench/tables.lua")]
    command += [f"http://{address}", "--", *map(str, arguments)]
    wrk = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    def figures() -> dict[str, float]:
        found: dict[str, float] = json.loads(wrk.communicate()[0].splitlines()[-1])
        assert found["errors"] == 0, found
        return found | {"rate": found["requests"] / found["seconds"]}

    return figures


def with_costs(measure: Callable[[], dict[str, float]], cpu: Callable[[], list[float]]) -> dict[str, float]:
    """Adds the CPU time of one request to the figures: on the first server, and on the average other."""
    before, figures = cpu(), measure()
    time.sleep(AFTER_LOAD)
    first, *others = ((new - old) / figures["requests"] for new, old in zip(cpu(), before, strict=True))
    return figures | {"leader": first, "follower": statistics.mean(others)}


def summary(turns: list[dict[str, float]]) -> str:
    median = {name: statistics.median(turn[name] for turn in turns) for name in turns[0]}
    text = f"{median['rate']:7.0f} a second, p99 {median['p99_ms']:5.1f} ms, CPU time: "
    return text + f"leader {median['leader'] * 1e6:3.0f} us, follower {median['follower'] * 1e6:3.0f} us"


def ledger(cluster: Cluster, stack: ExitStack, rounds: int = 5, seconds: int = 5, accounts: int = 20_000) -> None:
    sources = {"rust": "fsm-guest/examples/ledger", "typescript": "fsm-guest/examples/ledger/ledger.ts"}

    def generate(machine: str, *arguments: str) -> dict[str, float]:
        with generator(f"--endpoints={cluster.address}", f"--machine={machine}", f"--objects={accounts}", *arguments) as process:
            found = result_of(process)
        return found | {"requests": found["units"], "rate": found["units"] / found["seconds"]}

    build_generator()
    for machine, source in sources.items():
        cluster.rkv("machine", "add", machine, cluster.upload(source), "--unchecked")
        generate(machine, "open-accounts")
    postgres = Postgres(stack.enter_context(tempfile.TemporaryDirectory(prefix="rkv-postgres-")))
    stack.callback(postgres.stop)
    postgres.start(accounts, BALANCE)

    def transfers(machine: str, payees: int, calls: int) -> dict[str, float]:
        if calls == 1:
            return load(cluster.address, CLIENTS, seconds, "transfer", accounts, payees, machine)()
        flags = [f"--payees={payees}", f"--batch={calls}", f"--callers={BATCH_CLIENTS}", f"--duration={seconds}s"]
        return generate(machine, *flags, "batch-transfer")

    def take_turn(payees: int, calls: int) -> dict[str, dict[str, float]]:
        turn = {
            machine: with_costs(partial(transfers, machine, payees, calls), cpu=lambda: [cpu_seconds(pid) for pid in cluster.pids])
            for machine in sources
        }
        of_postgres = partial(postgres.transfers, accounts, payees, CLIENTS, seconds, calls)
        return turn | {"PostgreSQL": with_costs(of_postgres, cpu=postgres.cpu_seconds)}

    for calls, (spread, payees) in product([1, BATCH_CALLS], [("spread", accounts), ("into ten", 10)]):
        name = spread if calls == 1 else f"{spread}, {calls} at once"
        turns = [take_turn(payees, calls) for _ in range(rounds)]
        for system in turns[0]:
            print(f"{name:<22} {system:<11} {summary([turn[system] for turn in turns])}")
        for machine in sources:
            ratios = sorted(turn[machine]["rate"] / turn["PostgreSQL"]["rate"] for turn in turns)
            print(f"{name:<22} {machine:<11} ratio {statistics.median(ratios):.2f}, from {ratios[0]:.2f} to {ratios[-1]:.2f}", flush=True)
    for machine in sources:
        total, after = 0, ""
        while page := send(cluster.address, f"/machines/{machine}/queries/accounts", [{"after": after}]):
            total, after = total + sum(page.values()), max(page)
        assert total == int(postgres.sql("SELECT sum(balance) FROM accounts")) == accounts * BALANCE


def index(cluster: Cluster, _: ExitStack, rows: int = 1_000_000) -> None:
    first, second = cluster.upload("fsm-guest/examples/seats"), cluster.upload("tests/guests/seats-2")
    cluster.rkv("machine", "add", "seats", first)
    seats = [str(seat) for seat in range(1_000)]
    send(cluster.address, "/machines/seats/commands/hold", ({"show": show, "seats": seats} for show in range(rows // 1_000)))

    def report(name: str, turns: list[dict[str, float]]) -> None:
        rate, p99 = (statistics.median(turn[column] for turn in turns) for column in ["rate", "p99_ms"])
        slowest = max(turn["max_ms"] for turn in turns)
        print(f"{name:<28} {rate:6.0f} a second, p99 {p99:5.1f} ms, the slowest {slowest:4.0f} ms", flush=True)

    # The commands are for shows behind all others, so the job also has to pass their rows.
    shows = iter(range(rows, 2 * rows))
    report("before", [load(cluster.address, 8, 5, "hold", next(shows))() for _ in range(3)])
    running = load(cluster.address, 8, 5, "hold", next(shows))
    time.sleep(1)
    began = time.monotonic()
    cluster.rkv("machine", "activate", "seats", second, "--yes")
    report("with the activation", [running()])
    turns = []
    while send(cluster.address, "/machines/seats/schema", [None], "GET")["jobs"]:
        turns.append(load(cluster.address, 8, 5, "hold", next(shows))())
    if turns:
        report(f"while it is built, {time.monotonic() - began:.0f} s", turns)
    print(send(cluster.address, "/machines/seats/queries/priced", [{"euros": 0}]), "rows are in the index")


def main() -> None:
    scenarios: dict[str, Callable[..., None]] = {"ledger": ledger, "index": index}
    if len(sys.argv) < 3 or sys.argv[2] not in scenarios or not all(it.isdigit() for it in sys.argv[3:]):
        sys.exit((__doc__ or "").strip())
    with ExitStack() as stack:
        cluster = stack.enter_context(running(rkv_in(sys.argv[1])))
        scenarios[sys.argv[2]](cluster, stack, *map(int, sys.argv[3:]))


if __name__ == "__main__":
    main()
