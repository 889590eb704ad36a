#!/usr/bin/env bash
# Upgrades a cluster of three nodes one by one from the rkvd of another commit to the current one, goes back,
# goes forwards again and finishes the upgrade, while 16 writers and 16 readers use it. Then it does the same with TLS, users
# and three state machines.
# Usage: hack/upgrade.sh COMMIT
# COMMIT is the previous release or a later commit. tests/recovery has the data of earlier releases.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=lib/tested.sh
source hack/lib/tested.sh

if (($# != 1)); then
    echo "usage: hack/upgrade.sh COMMIT" >&2
    exit 2
fi
commit=$(git rev-parse --verify --quiet "$1^{commit}") || {
    echo "upgrade: '$1' is not a commit" >&2
    exit 2
}

hack/setup.sh
# Outside of the target folder, so that each commit is built once on a machine.
old=${XDG_CACHE_HOME:-$HOME/.cache}/rkv/releases/$commit/rkvd

build_old() (
    source=$target/upgrade
    trap 'rm -rf "$source"' EXIT
    rm -rf "$source"
    mkdir -p "$source/target" "${old%/*}"
    git archive "$commit" | tar --extract --touch --directory "$source"
    # With today's profiles, which end the manifest, and a copy of today's dependencies, only the differences are compiled.
    sed -i '/^\[profile\./,$d' "$source/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml >>"$source/Cargo.toml"
    cp --recursive .cargo "$source"
    tar --create --format posix --directory "$target" --exclude '*rkv*' debug/{.fingerprint,build,deps} guest/release |
        tar --extract --directory "$source/target"
    cd "$source"
    # hack/lib/tested.sh explains the example.
    mkdir -p fsm-guest/build/examples
    echo 'fn main() {}' >fsm-guest/build/examples/empty.rs
    CARGO_TARGET_DIR=target CARGO_INCREMENTAL=0 cargo build --locked --workspace --bin rkvd --example empty
    cp target/debug/rkvd "$old.new"
    mv "$old.new" "$old"
)

build_programs --bin rkv-replace
[[ -x $old ]] || build_old
[[ -n ${RKV_PREPARED:-} ]] || "$prepare" --module rkv-faulty
"$target/debug/rkv-replace" --from "$old" --to "$target/debug/rkvd"
echo "With TLS, users and three state machines:"
"$target/debug/rkv-replace" --from "$old" --to "$target/debug/rkvd" --secure
