#!/usr/bin/env bash
# Compares three nodes of rkv with etcd, with a bare replicated log and with PostgreSQL on this machine, by the method of BENCHMARKS.md.
# Usage: hack/bench.sh [--tune] [ROUNDS] [SECONDS]
# Default: 3 rounds, in which each system has turns of 20 s with the ledger. That takes about an hour after the build.
# --tune uses the cargo profile `tune`, which rebuilds faster than `release`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
profile=release
if [[ ${1:-} == --tune ]]; then
    profile=tune
    shift
fi
readonly ROUNDS=${1:-3} TURN=${2:-20}

hack/setup.sh
hack/setup.sh --bench
cargo build --profile "$profile" --locked -p rkvd -p rkv --bins
# On its own, so that it enables no features in rkvd.
cargo build --profile "$profile" --locked -p rkv-bench
target=$(cargo metadata --format-version 1 --no-deps --locked |
    sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')
programs=$target/$profile

# rkv flushes its maps up to 7 s after a write, which belongs to the costs of that write.
hack/bench/workloads.py "$programs/rkvd" --rounds "$ROUNDS" --settle $((TURN < 8 ? TURN : 8))
hack/bench/workloads.py "$programs/rkvd" --rounds "$ROUNDS" --shared-cores --only put-small,http-put,http-get
hack/bench/workloads.py "$programs/rkvd" --rounds "$ROUNDS" --shared-cores --delay-ms 40
hack/bench/workloads.py "$programs/rkvd" --rounds "$ROUNDS" --batches
hack/bench/floor.py "$programs" "$ROUNDS"
hack/bench/tables.py "$programs" ledger "$ROUNDS" "$TURN"
