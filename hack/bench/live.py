#!/usr/bin/env python3
"""Measures 5,000 live queries on one node, of which each command affects ten.

Usage: hack/bench/live.py FOLDER [ROUNDS] [SECONDS]
FOLDER has release builds of rkvd and rkv, for example target/release. Needs `hack/setup.sh --bench`. The data is in TMPDIR.
"""

import http.client
import json
import select
import socket
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import pairwise

from nodes import CLIENTS, Cluster, raise_file_limit, read_arguments, rkv_in, running, send
from tables import load

ACCOUNTS, WATCHERS = 500, 10
MODERATE_RATE = 200
# A multiple of the 15 s between the keep-alives of a stream, so that each stream counts equally.
IDLE_SECONDS = 30
SOURCES = {"rust": "fsm-guest/examples/ledger", "typescript": "fsm-guest/examples/ledger/ledger.ts"}


def subscribe(cluster: Cluster, machine: str, query: str, body: str) -> socket.socket:
    stream = socket.create_connection(cluster.socket_address)
    head = f"POST /machines/{machine}/queries/{query}?watch=true HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}"
    stream.sendall(f"{head}\r\n\r\n{body}".encode())
    received = b""
    while b"data: " not in received:
        received += stream.recv(1 << 20)
        assert received.startswith(b"HTTP/1.1 200"), received
    return stream


class Streams:
    """Ten live queries for each account. Their arguments differ in white space, so that they share no run."""

    def __init__(self, cluster: Cluster, machine: str, stack: ExitStack) -> None:
        self.poll = stack.enter_context(select.epoll())
        self.all: dict[int, tuple[int, socket.socket]] = {}
        self.keep_alives = 0
        for account in range(1, ACCOUNTS + 1):
            for watcher in range(WATCHERS):
                stream = subscribe(cluster, machine, "balance", f'{{"account":{" " * watcher}"{account}"}}')
                self.all[stream.fileno()] = account, stack.enter_context(stream)
                self.poll.register(stream, select.EPOLLIN)

    def read(self, until: float) -> Iterator[tuple[int, float]]:
        """The account and the time of each result that arrives."""
        while (left := until - time.monotonic()) > 0:
            for number, _ in self.poll.poll(left):
                account, stream = self.all[number]
                received = stream.recv(1 << 16)
                assert received and b"event: failed" not in received, received
                self.keep_alives += (b"\n" + received).count(b"\n:")
                if b"event: result" in received:
                    yield account, time.monotonic()


@contextmanager
def streams_of(cluster: Cluster, machine: str) -> Iterator[Streams]:
    with ExitStack() as stack:
        yield Streams(cluster, machine, stack)


def delays_ms(cluster: Cluster, machine: str, streams: Streams, seconds: int) -> list[float]:
    """The times from the acknowledgement of a command to each of its results, in ascending order."""
    acknowledged: dict[int, list[float]] = {account: [] for account in range(1, ACCOUNTS + 1)}

    def deposit() -> None:
        began = time.monotonic()
        with closing(http.client.HTTPConnection(cluster.address)) as connection:
            for number in range(MODERATE_RATE * seconds):
                time.sleep(max(0, began + number / MODERATE_RATE - time.monotonic()))
                account = number % ACCOUNTS + 1
                body = json.dumps({"account": str(account), "amount": 1}).encode()
                connection.request("POST", f"/machines/{machine}/commands/deposit", body)
                connection.getresponse().read()
                acknowledged[account].append(time.monotonic())

    with ThreadPoolExecutor(1) as pool:
        sender = pool.submit(deposit)
        arrivals = list(streams.read(time.monotonic() + seconds + 2))
        sender.result()
    assert len(arrivals) == MODERATE_RATE * seconds * WATCHERS, len(arrivals)
    # The commands for one account are seconds apart, so the nearest one is the cause.
    return sorted(1e3 * min((at - it for it in acknowledged[account]), key=abs) for account, at in arrivals)


def idle_share(cluster: Cluster) -> float:
    """The share of a core that the node uses without clients."""
    before = cluster.cpu_seconds()
    time.sleep(IDLE_SECONDS)
    return (cluster.cpu_seconds() - before) / IDLE_SECONDS


def idle_cost(cluster: Cluster, streams: Streams, baseline: float) -> str:
    """Describes the CPU time of idle streams. They were opened together, so most seconds have no keep-alive."""
    samples = [(cluster.cpu_seconds(), streams.keep_alives)]
    for _ in range(IDLE_SECONDS):
        results = list(streams.read(time.monotonic() + 1))
        assert not results, "an idle stream got a result"
        samples.append((cluster.cpu_seconds(), streams.keep_alives))
    seconds = [(after[0] - before[0], after[1] - before[1]) for before, after in pairwise(samples)]
    share = statistics.mean(cpu for cpu, _ in seconds)
    keep_alives = sum(count for _, count in seconds)
    assert keep_alives, "no keep-alive arrived"
    quiet = [cpu for cpu, count in seconds if count == 0]
    between = f"{statistics.mean(quiet):.1%} between keep-alives" if quiet else "no second without a keep-alive"
    each_us = 1e6 * (share - baseline) * IDLE_SECONDS / keep_alives
    return f"{share:.1%} of a core, {baseline:.1%} without streams, {between}, {each_us:.0f} µs for each of {keep_alives} keep-alives"


def measure(cluster: Cluster, machine: str, rounds: int, seconds: int) -> None:
    send(cluster.address, f"/machines/{machine}/commands/open", ({"account": str(number + 1)} for number in range(ACCOUNTS)))
    baseline = idle_share(cluster)
    before = cluster.resident_mib()
    with streams_of(cluster, machine) as streams:
        grown = cluster.resident_mib() - before
        print(f"{machine:<10} idle: {grown:.0f} MiB more, {idle_cost(cluster, streams, baseline)}")
        delays = delays_ms(cluster, machine, streams, 2 * seconds)
        print(f"{machine:<10} {MODERATE_RATE} commands a second: p50 {statistics.median(delays):.1f} ms, p99 {delays[len(delays) * 99 // 100]:.1f} ms")
    ratios = []
    for _ in range(rounds):
        alone = load(cluster.address, CLIENTS, seconds, "deposit", ACCOUNTS, 0, machine)()["rate"]
        with streams_of(cluster, machine) as streams:
            figures = load(cluster.address, CLIENTS, seconds, "deposit", ACCOUNTS, 0, machine)
            results = sum(1 for _ in streams.read(time.monotonic() + seconds))
            ratios.append(figures()["rate"] / alone)
        print(f"{machine:<10} {alone:.0f} commands a second, {ratios[-1]:.0%} of that with {results / seconds:.0f} results a second")
        # A node refuses new live queries for 2 s after a late rerun, and reruns continue until it has closed the streams.
        time.sleep(5)
    print(f"{machine:<10} commands keep {statistics.median(ratios):.0%}", flush=True)


def stalled(cluster: Cluster, machine: str, seconds: int) -> None:
    """The memory of the node while a page of accounts changes all the time, and its reader reads nothing."""
    with subscribe(cluster, machine, "accounts", "{}"):
        sizes = []
        for _ in range(5):
            load(cluster.address, 4, seconds, "deposit", ACCOUNTS, 0, machine)()
            sizes.append(f"{cluster.resident_mib():.0f}")
    print(f"{machine:<10} with a reader that has stopped: {', '.join(sizes)} MiB")


def main() -> None:
    programs, rounds, seconds = read_arguments(__doc__)
    raise_file_limit()
    for machine, source in SOURCES.items():
        # A new node for each language: after a load, a node stays busy for a while and has free memory to reuse.
        with running(rkv_in(programs), 1) as cluster:
            cluster.rkv("machine", "add", machine, cluster.upload(source), "--unchecked")
            measure(cluster, machine, rounds, seconds)
            stalled(cluster, machine, seconds)


if __name__ == "__main__":
    main()
