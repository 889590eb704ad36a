#!/usr/bin/env bash
# Builds the example state machines in C and Python as components, and prints their paths.
# Usage: hack/guests.sh [--out FOLDER] [c] [python]
# Default: both, in target/guests/. A component is built again only if its sources have changed.
#
# The tools are installed from PyPI, with fixed versions, to target/guests/tools/. Exits with 3 if that
# fails.
set -euo pipefail
caller=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly ZIG=ziglang==0.17.1 # clang, wasm-ld and wasi-libc in one package
readonly COMPONENTIZE=componentize-py==0.25.1
readonly NO_TOOLS=3

# shellcheck source=lib/tested.sh
source hack/lib/tested.sh
work=$target/guests
out=$work
wanted=()

say() { printf 'guests: %s\n' "$*" >&2; }

fail() {
    local code=$1
    shift
    say "$@"
    exit "$code"
}

usage() { fail 2 "usage: hack/guests.sh [--out FOLDER] [c] [python]"; }

while (($# > 0)); do
    case "$1" in
    c) wanted+=(counter-c tally-c) ;;
    python) wanted+=(counter-python) ;;
    --out)
        (($# > 1)) || usage
        out=$(cd "$caller" && realpath --canonicalize-missing "$2")
        shift
        ;;
    *) usage ;;
    esac
    shift
done
((${#wanted[@]} > 0)) || wanted=(counter-c tally-c counter-python)

# sources EXAMPLE: prints a hash of all that a component is built from. Times of files would not do: they are new in
# each clone, and each build of the Python module has another id and must be compiled again.
sources() {
    local -a places=("fsm-guest/examples/$1" wit hack/guests.sh)
    [[ $1 != *-c ]] || places+=(hack/guests/src/main.rs Cargo.lock)
    find "${places[@]}" -type f -not -name '*.md' -print0 | LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum
}

# tool PACKAGE==VERSION: installs a package if necessary and prints the path of its Python. The file
# `complete` marks a finished installation.
tool() {
    local package=$1 venv log
    venv=$work/tools/${package/==/-}
    if [[ ! -e $venv/complete ]]; then
        python3 -c 'import ensurepip, venv' 2>/dev/null ||
            fail $NO_TOOLS "python3 with its module venv is missing: run hack/setup.sh --guests"
        say "installing $package"
        log=$work/tools/pip.log
        rm -rf "$venv"
        mkdir -p "$venv"
        if ! { python3 -m venv "$venv" &&
            "$venv/bin/python" -m pip install --only-binary :all: "$package"; } >"$log" 2>&1; then
            tail -n 3 "$log" >&2
            fail $NO_TOOLS "pip could not install $package (whole output: $log)"
        fi
        touch "$venv/complete"
    fi
    echo "$venv/bin/python"
}

# build_c EXAMPLE WORLD WIT_FOLDER...
build_c() {
    local source=fsm-guest/examples/$1/src folder=$work/$1 world=$2 python guest_tools
    local bindings=$folder/bindings
    python=$(tool $ZIG)
    cargo build --quiet "${without_tests[@]}" --bin rkv-guest-tools
    guest_tools=$target/debug/rkv-guest-tools
    "$guest_tools" c-bindings --world "$world" "${@:3}" "$bindings"
    # A reactor has no main function. The default stack of 16 MiB would be part of every instance's
    # memory.
    ZIG_GLOBAL_CACHE_DIR=$work/zig ZIG_LOCAL_CACHE_DIR=$work/zig "$python" -m ziglang cc \
        --target=wasm32-wasi -mexec-model=reactor -Wl,-z,stack-size=65536 \
        -std=c11 -O2 -s -Wall -Wextra -Werror -I "$bindings" -o "$folder/core.wasm" \
        "$source"/*.c "$bindings/$world.c" "$bindings/${world}_component_type.o"
    "$guest_tools" component "$folder/core.wasm" "$folder/component.wasm"
}

build_python() {
    local python folder=$work/counter-python
    local log=$folder/build.log
    python=$(tool $COMPONENTIZE)
    # Copy the sources, because Python writes compiled files beside them.
    rm -rf "$folder/source"
    mkdir -p "$folder/source"
    cp fsm-guest/examples/counter-python/*.py "$folder/source"
    # Without WASI: functions that need the time or files trap.
    if ! "${python%/python}/componentize-py" --wit-path wit --world fsm componentize --stub-wasi \
        --python-path "$folder/source" app --output "$folder/component.wasm" \
        >"$log" 2>&1; then
        cat "$log" >&2
        fail 1 "componentize-py did not build the component"
    fi
}

mkdir -p "$work/tools" "$out"
# Two calls would write the same files.
exec 9>"$work/lock"
flock 9
for example in "${wanted[@]}"; do
    mkdir -p "$work/$example"
    component=$out/$example.wasm
    built=$work/$example/component.wasm
    stamp=$work/$example/sources
    hash=$(sources "$example")
    if [[ ! -f $built || ! -f $stamp || $(<"$stamp") != "$hash" ]]; then
        rm -f "$stamp"
        case $example in
        counter-c) build_c "$example" fsm wit ;;
        tally-c) build_c "$example" stored wit wit/stored ;;
        counter-python) build_python ;;
        esac
        echo "$hash" >"$stamp"
        say "built $component"
    fi
    cp "$built" "$component"
    echo "$component"
done
