#!/usr/bin/env python3
"""Runs all workloads on three nodes, so that an instrumented rkvd writes a profile for the compiler.

Usage: hack/bench/train.py FOLDER
FOLDER has rkvd and rkv. Needs `hack/setup.sh --release`. hack/release.sh runs this script.
"""

import signal
import sys

import nodes
from workloads import BATCHES, WORKLOADS

# The compiler optimises code that never ran for size, so a path that many requests take belongs here.
SERVICES = ["--objects=2000 open-accounts", "--objects=2000 transfer", "--objects=2000 --callers=8 batch-transfer"]
SECONDS = 4
# The history is long enough for `catch-up`, and short enough that later writes trim it.
FLAGS = ["--keep-history=30000", "--quota-bytes=8589934592"]
# Instrumented nodes are slower.
FLAGS += ["--election-timeout-min-ms=5000", "--election-timeout-max-ms=10000", "--request-timeout-ms=60000"]


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit((__doc__ or "").strip())
    # An exception stops the nodes and deletes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    nodes.build_generator()
    with nodes.running(nodes.rkv_in(sys.argv[1], *FLAGS)) as cluster:
        cluster.rkv("machine", "add", "ledger", cluster.upload("fsm-guest/examples/ledger"), "--unchecked")
        endpoints = "--endpoints=" + ",".join(node.client for node in cluster.nodes)
        of_store = (workload.arguments or workload.name for workload in dict.fromkeys(WORKLOADS + BATCHES))
        for arguments in [*of_store, *(f"--target=leader {workload}" for workload in SERVICES)]:
            with nodes.generator(endpoints, f"--duration={SECONDS}s", *arguments.split()) as load:
                nodes.result_of(load)
        # A node writes its profile when it exits.
        for node in reversed(cluster.nodes):
            node.stop(gracefully=True)
            if node.process.returncode != 0:
                raise RuntimeError(f"a node has exited with {node.process.returncode}")


if __name__ == "__main__":
    main()
