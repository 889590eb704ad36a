#!/usr/bin/env bash
# Upgrades a cluster of three nodes one by one from the rkvd of another commit to the current one, goes back,
# goes forwards again and finishes the upgrade, while 16 writers and 16 readers use it. If the commit has them, it does the
# same with TLS, users and three state machines.
# Usage: hack/upgrade.sh COMMIT
# Nodes from before the interface rkv:fsm@0.2.0 cannot be in one cluster with later ones. From such a commit, it copies the
# keys of a cluster to a new one with `rkv import --from`.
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
old=$target/upgrade/rkvd-$commit

if [[ ! -x $old ]]; then
    source=$target/upgrade/source
    rm -rf "$source"
    mkdir -p "$source"
    git archive "$commit" | tar --extract --touch --directory "$source"
    # The same profiles and target folder, so that unchanged dependencies are not compiled again. The profiles end the manifest.
    sed -i '/^\[profile\./,$d' "$source/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml >>"$source/Cargo.toml"
    # But another setting for our own crates: cargo would otherwise take those of the other commit for the present ones.
    # hack/lib/tested.sh explains the further targets.
    targets=(--bin rkvd)
    [[ ! -d $source/host/cli ]] || targets+=(--bin rkv --bin rkv-guest-tools --examples)
    (cd "$source" && CARGO_TARGET_DIR=$target CARGO_PROFILE_DEV_DEBUG=limited cargo build --locked --workspace "${targets[@]}")
    cp "$target/debug/rkvd" "$old"
    # The libraries of state machines have no hash in their names, so the old ones have replaced the present ones.
    find "$target/debug/deps" -name 'librkv*' ! -name '*-*' -newer "$source/Cargo.toml" -delete
    rm -rf "$source"
fi

build_programs
"$prepare"
if git grep --quiet 'package rkv:fsm@0\.2' "$commit" -- wit/fsm.wit; then
    "$target/debug/rkv-replace" --from "$old" --to "$target/debug/rkvd"
    # Several state machines came after TLS and users.
    if git grep --quiet '^PUT /machines/' "$commit" -- tests/api/routes.txt; then
        echo "With TLS, users and three state machines:"
        "$target/debug/rkv-replace" --from "$old" --to "$target/debug/rkvd" --secure
    fi
else
    RKV_OLD_DAEMON=$old cargo test "${tested[@]}" --quiet --tests another_cluster_is_copied
fi
