#!/usr/bin/env python3
"""Measures how long other callers wait during large operations on a large store, on three nodes with default settings.

FOLDER has a release build of rkvd. The data is in TMPDIR, which needs about fifteen times the size of the store.
"""

import argparse
import hashlib
import http.client
import itertools
import json
import math
import os
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from nodes import Cluster, process_field, rkv_in, running
from systems import positive

PUTS_IN_TRANSACTION, LOADERS = 100, 4
# Between the requests of a probe.
PAUSE_SECONDS = 0.005
PATIENCE_SECONDS = 1_800
LEASE_SECONDS = 10
# Keys with a `ttl` must be written at least this fast, to be there before they end.
MIN_KEYS_PER_SECOND = 2_000
Put = dict[str, object]


class Caller:
    """A connection that repeats a request while the cluster is busy."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=PATIENCE_SECONDS)
        self.failures = 0

    def request(self, method: str, path: str, body: object = None) -> Any:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            self.connection.request(method, path, None if body is None else json.dumps(body).encode())
            response = self.connection.getresponse()
            answer = response.read()
            if response.status < 300:
                return json.loads(answer)
            if response.status not in {429, 503, 504} or time.monotonic() > deadline:
                raise RuntimeError(f"{method} {path}: {response.status} {answer!r}")
            self.failures += 1
            time.sleep(PAUSE_SECONDS)

    def put(self, puts: Iterable[Put]) -> None:
        self.request("POST", "/txn", {"then": [{"put": put} for put in puts]})

    def close(self) -> None:
        self.connection.close()


def until(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {PATIENCE_SECONDS} s until {what}")
        time.sleep(0.1)


def probe(address: str, method: str, has_ended: threading.Event) -> str:
    """Returns the longest time until a request has succeeded, and how many attempts have failed."""
    longest = 0.0
    with closing(Caller(address)) as caller:
        while not has_ended.wait(PAUSE_SECONDS):
            began = time.monotonic()
            caller.request(method, "/keys/probe", 1 if method == "PUT" else None)
            longest = max(longest, time.monotonic() - began)
        return f"{longest * 1e3:,.0f} ms" + (f", {caller.failures} failed" if caller.failures else "")


def watch(address: str, prefix: str, revision: int, deletes: int) -> str:
    """Reads a watch until it has so many deletes, and tells how it went."""
    with closing(http.client.HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
        connection.request("GET", f"/keys?prefix={prefix}&watch=true&after={revision}")
        response, received, deadline = connection.getresponse(), 0, time.monotonic() + PATIENCE_SECONDS
        while received < deletes and time.monotonic() < deadline and (line := response.readline()) and b"event: failed" not in line:
            received += line.count(b'"type":"delete"')
    return "whole" if received == deletes else f"ENDED with {received:,} of {deletes:,} deletes"


def print_row(case: str, *cells: str, note: str = "") -> None:
    print(f"{case:<42}", *(f"{cell:>22}" for cell in cells), "", note, flush=True)


@dataclass
class Store:
    cluster: Cluster
    # The keys that stay. The sizes of the cases are in proportion.
    keys: int
    value_bytes: int
    settle_seconds: float

    def request(self, method: str, path: str, body: object = None) -> Any:
        with closing(Caller(self.cluster.address)) as caller:
            return caller.request(method, path, body)

    def count(self) -> int:
        """A count of a prefix would itself be a large operation."""
        return int(self.request("GET", "/history")["keys"])

    def load(self, keys: int, put_of: Callable[[int], Put], after_each: Callable[[], object] = lambda: None) -> None:
        starts, has_failed = iter(range(0, keys, PUTS_IN_TRANSACTION)), threading.Event()

        def loader() -> None:
            with closing(Caller(self.cluster.address)) as caller:
                for start in itertools.takewhile(lambda _: not has_failed.is_set(), starts):
                    caller.put(map(put_of, range(start, min(keys, start + PUTS_IN_TRANSACTION))))
                    after_each()

        with ThreadPoolExecutor(LOADERS) as pool:
            try:
                for result in [pool.submit(loader) for _ in range(LOADERS)]:
                    result.result()
            finally:
                has_failed.set()

    def pair(self, prefix: str, number: int) -> Put:
        """The order of the keys is unrelated to that of their numbers."""
        name = hashlib.sha256(str(number).encode()).hexdigest()[:24]
        return {"key": prefix + name, "value": os.urandom(self.value_bytes // 2).hex()}

    def settle(self) -> None:
        """Waits for the work that an operation leaves behind: a flush, and steps that shrink the map."""

        def has_settled() -> bool:
            before = self.request("GET", "/stats")["fsm"]["map"]["used_bytes"]
            time.sleep(self.settle_seconds)
            # The writes of the probes push a few large values out of the history.
            return bool(self.request("GET", "/stats")["fsm"]["map"]["used_bytes"] > 0.9975 * before)

        until("the map no longer shrinks", has_settled)

    @contextmanager
    def probed(self, case: str) -> Iterator[list[str]]:
        """Prints the row of the operation in this block, with the notes that the block adds."""
        leader, follower, _ = (node.client for node in sorted(self.cluster.nodes, key=lambda node: not node.leads()))
        has_ended, term = threading.Event(), self.cluster.term()
        notes: list[str] = []
        with ThreadPoolExecutor(3) as pool:
            probes = [pool.submit(probe, *target, has_ended) for target in [(leader, "PUT"), (follower, "PUT"), (follower, "GET")]]
            try:
                began = time.monotonic()
                yield notes
                notes.insert(0, f"{time.monotonic() - began:.1f} s")
                self.settle()
            finally:
                has_ended.set()
        notes += [f"{elections} ELECTIONS"] if (elections := self.cluster.term() - term) else []
        print_row(case, *(waits.result() for waits in probes), note=", ".join(notes))


def fill(store: Store) -> None:
    # Every tenth key is for `delete_prefix`.
    keys = store.keys * 10 // 9
    with store.probed(f"fill with {keys:,} keys") as notes:
        store.load(keys, lambda number: store.pair("deleted/" if number % 10 == 9 else "kept/", number))
        notes.append(f"{keys * store.value_bytes / 2**30:.2f} GiB of values")


def add_quota(store: Store) -> None:
    with store.probed("a quota starts over all keys") as notes:
        store.request("PUT", "/rules/all?module=quota&prefix=", {"keys": 1})
        until("the rule has read the keys", lambda: store.request("GET", "/rules/all")["state"] == "active")
        with suppress(RuntimeError):
            store.request("PUT", "/keys/one-more", 1)
        is_exact = f" {store.count()} are in use" in store.request("GET", "/rules/all")["last_refusal"]
        notes.append("exact" if is_exact else "NOT EXACT")
    store.request("DELETE", "/rules/all")


def expire_keys(store: Store) -> None:
    keys, others = store.keys // 10, store.count()
    end = time.monotonic() + 5 + keys / MIN_KEYS_PER_SECOND
    store.load(keys, lambda number: {"key": f"ttl/{number}", "value": "1", "ttl": max(1, math.ceil(end - time.monotonic()))})
    if time.monotonic() > end:
        raise RuntimeError(f"the nodes wrote fewer than {MIN_KEYS_PER_SECOND} keys a second: use a release build, or fewer --keys")
    time.sleep(max(0, end - time.monotonic()))
    with store.probed(f"{keys:,} keys end within a second"):
        until("the keys have ended", lambda: store.count() == others)


def expire_lease(store: Store) -> None:
    keys, others = store.keys * 11 // 200, store.count()
    lease = store.request("POST", f"/leases?ttl={LEASE_SECONDS}")["id"]
    store.load(keys, lambda number: {"key": f"leased/{number}", "value": "1", "lease": lease}, lambda: store.request("PUT", f"/leases/{lease}"))
    end, revision = time.monotonic() + LEASE_SECONDS, store.request("PUT", "/keys/other/last", 1)
    # Not `with`: after an error, the watches end only when the nodes are stopped.
    pool = ThreadPoolExecutor(2)
    watches = [pool.submit(watch, store.cluster.address, prefix, revision, deletes) for prefix, deletes in [("leased/", keys), ("other/", 1)]]
    pool.shutdown(wait=False)
    # The last renewal was a moment ago.
    time.sleep(max(0, end - 0.2 - time.monotonic()))
    with store.probed(f"a lease with {keys:,} keys expires") as notes:
        until("the keys of the lease are gone", lambda: store.count() == others + 1)
        store.request("POST", "/txn", {"then": [{"delete": {"key": "other/last"}}]})
        notes += [f"its watch: {watches[0].result()}", f"another watch: {watches[1].result()}"]


def delete_prefix(store: Store) -> None:
    keys, before = store.keys * 10 // 9 // 10, store.count()
    # Only clean pages can leave the cache.
    os.sync()
    for path in store.cluster.folder.glob("*/maps/*.redb"):
        with suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    with store.probed(f"delete {keys:,} keys, with a cold cache"):
        store.request("POST", "/txn", {"then": [{"delete": {"prefix": "deleted/"}}]})
        until("the prefix is gone", lambda: store.count() == before - keys)


def join(store: Store) -> None:
    has_joined = threading.Event()

    def overwrite() -> None:
        kept = (number % store.keys for number in itertools.count() if number % store.keys % 10 != 9)
        with closing(Caller(store.cluster.address)) as caller:
            while not has_joined.is_set():
                caller.put(store.pair("kept/", number) for number in itertools.islice(kept, PUTS_IN_TRANSACTION))

    with ThreadPoolExecutor(1) as pool, store.cluster.joining() as node, store.probed("a node joins under writes") as notes:
        writes = pool.submit(overwrite)
        try:
            # A linearizable read needs the whole state.
            node.wait_for("/v3/kv/range", {"key": "AA=="})
        finally:
            has_joined.set()
        writes.result()
        log_bytes = max(path.stat().st_size for path in store.cluster.folder.glob("*/log.wal"))
        notes += [f"its memory: {process_field(node.process.pid, 'status', 'VmHWM') >> 10} MiB", f"the largest log: {log_bytes >> 20} MiB"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", metavar="FOLDER")
    parser.add_argument("--keys", type=positive, default=2_000_000, help="the cases grow in proportion (default: 2,000,000)")
    parser.add_argument("--size", type=positive, default=1_074, help="of a value in bytes (default: 1,074, which makes 2 GiB)")
    parser.add_argument("--settle", type=positive, default=10, help="seconds after an operation that still count (default: 10)")
    options = parser.parse_args()
    if options.keys < 1_000:
        parser.error("--keys must be at least 1,000")
    # An exception stops the nodes and deletes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with running(rkv_in(options.folder)) as cluster:
        store = Store(cluster, options.keys, options.size, options.settle)
        store.request("PUT", "/keys/probe", 1)
        print_row("the longest wait of a", "writer on the leader", "writer on a follower", "reader on a follower")
        with store.probed("nothing else"):
            pass
        for case in [fill, add_quota, expire_keys, expire_lease, delete_prefix, join]:
            case(store)


if __name__ == "__main__":
    main()
