#!/usr/bin/env bash
# Compares rkv with etcd on this machine, with three nodes each and with one, then over gRPC.
# Usage: hack/bench.sh [ROUNDS] [SECONDS]
# Default: 5 rounds, and 4 seconds for each of the 28 measurements of a round.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

hack/setup.sh
hack/setup.sh --bench
cargo build --release --locked -p rkvd -p rkv-bench --bins
target=$(cargo metadata --format-version 1 --no-deps --locked |
    sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')
for nodes in 3 1; do
    "$target/release/rkv-bench" compare --nodes "$nodes" --rounds "${1:-5}" --seconds "${2:-4}"
done
"$target/release/rkv-bench" compare --protocol grpc --rounds "${1:-5}" --seconds "${2:-4}"
