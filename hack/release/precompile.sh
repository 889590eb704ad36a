#!/usr/bin/env bash
# Adds native code for the store, the ready rules and the interpreter of TypeScript to a linked rkvd, which then compiles none.
# Usage: hack/release/precompile.sh PROGRAMS
# PROGRAMS is a folder with rkvd and rkv of one build. rkvd is changed in place, and keeps the code when it is stripped.
set -euo pipefail

if (($# != 1)); then
    echo "usage: hack/release/precompile.sh PROGRAMS" >&2
    exit 2
fi
programs=$(realpath "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Every script has the same interpreter.
cp "$(dirname "${BASH_SOURCE[0]}")/../../fsm-guest/examples/seats/seats.ts" "$work"
"$programs/rkv" module build "$work/seats.ts" >/dev/null
mkdir "$work/sections"
"$programs/rkvd" fsm precompile "$work/sections" "$work/seats.wasm"

sections=()
for file in "$work"/sections/.rkv.native.*; do
    sections+=(--add-section "${file##*/}=$file")
done
objcopy --remove-section '.rkv.native.*' "$programs/rkvd" "$work/bare"
objcopy "${sections[@]}" "$work/bare" "$work/rkvd"
install "$work/rkvd" "$programs/rkvd"
