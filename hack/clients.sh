#!/usr/bin/env bash
# Uses published clients of etcd with a running node: the tests of the Rust crate etcd-client (gRPC), and
# etcd3gw from PyPI (the JSON gateway). They write to the node.
# Usage: hack/clients.sh HOST:PORT
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly GATEWAY_CLIENT=etcd3gw==2.6.0

if (($# != 1)); then
    echo "usage: hack/clients.sh HOST:PORT" >&2
    exit 2
fi
node=$1
work=$(realpath -m "${CARGO_TARGET_DIR:-target}")/clients

venv=$work/${GATEWAY_CLIENT/==/-}
if [[ ! -e $venv/complete ]]; then
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check "$GATEWAY_CLIENT"
    touch "$venv/complete"
fi
"$venv/bin/python" hack/clients/gateway.py "${node%:*}" "${node##*:}"

manifest=$(cargo metadata --quiet --locked --format-version 1 --manifest-path hack/clients/Cargo.toml |
    grep -o '"[^"]*/etcd-client-[^"]*/Cargo.toml"' | head -n 1 | tr -d '"')
rm -rf "$work/etcd-client"
cp -r "$(dirname "$manifest")" "$work/etcd-client"
sed -i "s/localhost:2379/$node/" "$work/etcd-client/tests/testing.rs"
printf '\n[workspace]\n' >>"$work/etcd-client/Cargo.toml"
# Users, roles and snapshots of etcd's format do not exist here.
CARGO_TARGET_DIR=$work/target cargo test --quiet --manifest-path "$work/etcd-client/Cargo.toml" \
    --test client -- --test-threads 1 --skip auth --skip role --skip user --skip snapshot
# The crate ignores these tests by default, because they need etcd 3.7.
CARGO_TARGET_DIR=$work/target cargo test --quiet --manifest-path "$work/etcd-client/Cargo.toml" \
    --test client -- --test-threads 1 --include-ignored test_get_stream
