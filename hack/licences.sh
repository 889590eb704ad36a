#!/usr/bin/env bash
# Checks the dependencies with cargo-deny.
# Usage: hack/licences.sh [--advisories [OPTION...]]
# Fails if a dependency has a licence that .config/deny.toml does not allow. Needs no network once the crates are downloaded.
# --advisories downloads RustSec's database instead, and fails if a dependency has an advisory or was yanked. Each OPTION
# is for `cargo deny check`, such as --disable-fetch.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if (($# == 0)); then
    check=licenses
    remedy="use another crate. If the licence is compatible with Apache-2.0, allow it in .config/deny.toml."
elif [[ $1 == --advisories ]]; then
    shift
    check=advisories
    remedy="run \`cargo update CRATE\`. If an advisory does not affect rkv, list it with the reason in .config/deny.toml."
else
    echo "usage: hack/licences.sh [--advisories [OPTION...]]" >&2
    exit 2
fi

hack/setup.sh --licences
# hack/clients is left out: it only names the published client whose tests run, and nothing of ours is linked to it.
if ! "${XDG_DATA_HOME:-$HOME/.local/share}/rkv/cargo-deny/bin/cargo-deny" --locked --workspace \
    check --config .config/deny.toml "$@" "$check"; then
    echo "If a crate was refused: $remedy" >&2
    exit 1
fi
