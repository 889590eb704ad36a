#!/usr/bin/env bash
# Compares three nodes of rkv with etcd and with PostgreSQL on this machine, by the method of BENCHMARKS.md.
# Usage: hack/bench.sh [ROUNDS] [SECONDS]
# Default: 3 rounds, in which each system has turns of 20 s. That takes about 20 minutes after the build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
readonly ROUNDS=${1:-3} TURN=${2:-20}

hack/setup.sh
hack/setup.sh --bench
cargo build --release --locked -p rkvd -p rkv -p rkv-bench --bins
target=$(cargo metadata --format-version 1 --no-deps --locked |
    sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')

compare() { "$target/release/rkv-bench" compare --keys 300000 --rounds "$ROUNDS" "$@"; }

for protocol in rest grpc; do
    compare --protocol "$protocol" --connections 64 --operations put,get --seconds "$TURN"
    # The median of one client needs less time.
    compare --protocol "$protocol" --connections 1 --operations put --seconds $(((TURN + 3) / 4))
done
hack/bench/tables.py "$target/release" ledger "$ROUNDS" "$TURN"
