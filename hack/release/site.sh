#!/usr/bin/env bash
# Builds the manual as a site that needs no server: open FOLDER/index.html. Fails if a link is broken.
# Usage: hack/release/site.sh FOLDER
# FOLDER must be empty or missing. Needs `hack/setup.sh --site`.
set -euo pipefail

if (($# != 1)); then
    echo "usage: hack/release/site.sh FOLDER" >&2
    exit 2
fi
out=$(realpath -m "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
PATH=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/mdbook/bin:$PATH

fail() {
    echo "site: $*" >&2
    exit 1
}

# mdBook deletes what is in the folder.
[[ ! -e $out || -z $(ls -A "$out") ]] || fail "$out is not empty: remove it, or name another folder"
command -v mdbook >/dev/null || fail "mdBook is missing: run hack/setup.sh --site"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp hack/release/site/{book.toml,site.css} "$work"
hack/release/site/pages.py "$work/src"
MDBOOK_LOG=warn mdbook build "$work" --dest-dir "$out"

# rustdoc links the crates that it finds in its folder. So the folder is new, and the SDK precedes the tables, which use it.
export CARGO_BUILD_BUILD_DIR=${CARGO_BUILD_BUILD_DIR:-${CARGO_TARGET_DIR:-target}}
doc=(cargo doc --quiet --locked --no-deps --lib --all-features --target-dir "$work/target")
"${doc[@]}" -p rkv-fsm-sdk
"${doc[@]}" -p rkv-tables -p rkv-api -p rkv-client
cp -r "$work/target/doc"/* "$out/api"
# rustdoc copies comments of std and of tracing, with links that work only in the documentation of those crates.
find "$out/api" -name '*.html' -exec sed -i -E \
    -e 's,href="(\.\./)+std/,href="https://doc.rust-lang.org/std/,g' \
    -e 's,href="(dispatcher#|(crate|super)::(Span|Subscriber))[^"]*",href="https://docs.rs/tracing",g' {} +

hack/release/site/links.py "$out"
