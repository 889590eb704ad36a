#!/usr/bin/env bash
# Builds the example modules that use no SDK, each with the tool of its language, and prints their paths.
# Usage: hack/guests.sh [--out FOLDER] [c] [python] [rust] [js] [go] [probes]
# Default: all, in target/guests/. The probes are modules for tests. A module is built again only if its sources have changed.
#
# Tools from PyPI and npm are installed, with fixed versions, to target/guests/tools/. `hack/setup.sh --guests` installs the
# others. Exits with 3 if a tool is missing.
set -euo pipefail
caller=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly ZIG=ziglang==0.17.1 # clang, wasm-ld and wasi-libc in one package
readonly COMPONENTIZE=componentize-py==0.25.1
readonly JCO=(@bytecodealliance/jco@1.43.0 @bytecodealliance/componentize-js@0.23.0)
readonly NO_TOOLS=3
readonly EXAMPLES=fsm-guest/examples PROBES=tests/modules/probes
declare -rA MODULES=(
    [c]='counter-c tally-c'
    [python]='counter-python map-python addresses-python'
    [rust]=map-rust
    [js]=map-js
    [go]=map-go
    [probes]='probe-rust probe-wasip1 probe-python probe-memory-python probe-js probe-go'
)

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

usage() { fail 2 "usage: hack/guests.sh [--out FOLDER] [c] [python] [rust] [js] [go] [probes]"; }

while (($# > 0)); do
    case "$1" in
    c | python | rust | js | go | probes) wanted+=("${MODULES[$1]}") ;;
    --out)
        (($# > 1)) || usage
        out=$(cd "$caller" && realpath --canonicalize-missing "$2")
        shift
        ;;
    *) usage ;;
    esac
    shift
done
((${#wanted[@]} > 0)) || wanted=("${MODULES[@]}")
read -ra wanted <<<"${wanted[*]}"

# sources EXAMPLE: prints a hash of all that a component is built from. Times of files would not do: they are new in
# each clone, and each build of the Python module has another id and must be compiled again.
sources() {
    local -a places=(wit hack/guests.sh)
    case $1 in
    *-c) places+=("$EXAMPLES/$1" hack/guests/src/main.rs Cargo.lock) ;;
    probe-go) places+=("$PROBES/go" "$EXAMPLES/map-go") ;;
    probe-wasip1) places+=("$PROBES/rust") ;;
    probe-*) places+=("$PROBES/${1#probe-}") ;;
    *) places+=("$EXAMPLES/$1") ;;
    esac
    find "${places[@]}" -name target -prune -o -type f -not -name '*.md' -print0 |
        LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum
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

# quietly COMMAND...: shows the output only if the command fails.
quietly() {
    "$@" >"$folder/build.log" 2>&1 && return
    cat "$folder/build.log" >&2
    fail 1 "cannot build $example"
}

# copy_sources FILE...: for tools that write beside the sources, or need them in one folder. A later file replaces an earlier one.
copy_sources() {
    local file
    rm -rf "$folder/source"
    mkdir -p "$folder/source"
    for file; do cp "$file" "$folder/source"; done
}

# Each of the following functions builds $example in $folder, and writes $built.

# build_c WIT WORLD
build_c() {
    local world=$2 bindings=$folder/bindings guest_tools=$target/debug/rkv-guest-tools python
    python=$(tool $ZIG)
    cargo build --quiet "${without_tests[@]}" --bin rkv-guest-tools
    "$guest_tools" c-bindings --world "$world" "$1" "$bindings"
    # A reactor has no main function. The default stack of 16 MiB would be part of every instance's
    # memory.
    ZIG_GLOBAL_CACHE_DIR=$work/zig ZIG_LOCAL_CACHE_DIR=$work/zig "$python" -m ziglang cc \
        --target=wasm32-wasi -mexec-model=reactor -Wl,-z,stack-size=65536 \
        -std=c11 -O2 -s -Wall -Wextra -Werror -I "$bindings" -o "$folder/core.wasm" \
        "$EXAMPLES/$example/src"/*.c "$bindings/$world.c" "$bindings/${world}_component_type.o"
    "$guest_tools" component "$folder/core.wasm" "$built"
}

# build_python WIT WORLD FOLDER PYTHON_MODULE
build_python() {
    local python
    python=$(tool $COMPONENTIZE)
    copy_sources "$3"/*.py
    quietly "${python%/python}/componentize-py" --wit-path "$1" --world "$2" componentize \
        --python-path "$folder/source" "$4" --output "$built"
}

# build_rust FOLDER TARGET PACKAGE
build_rust() {
    [[ -d $(rustc --print sysroot)/lib/rustlib/$2 ]] || fail $NO_TOOLS "the Rust target $2 is missing: run hack/setup.sh --guests"
    quietly cargo build --locked --release --target "$2" --manifest-path "$1/Cargo.toml" --target-dir "$work/cargo"
    cp "$work/cargo/$2/release/$3.wasm" "$built"
}

# build_js WIT WORLD FILE
build_js() {
    local place=$work/tools/jco-${JCO[0]##*@}-${JCO[1]##*@}
    if [[ ! -e $place/complete ]]; then
        command -v npm >/dev/null || fail $NO_TOOLS "npm is missing: run hack/setup.sh --guests"
        say "installing ${JCO[*]}"
        npm install --prefix "$place" --ignore-scripts --no-audit --no-fund --loglevel=error "${JCO[@]}" >&2 ||
            fail $NO_TOOLS "npm could not install jco"
        touch "$place/complete"
    fi
    quietly "$place/node_modules/.bin/jco" componentize "$3" --wit "$1" --world-name "$2" --out "$built"
}

# build_go FILE...: gives a core module, which a node wraps.
build_go() {
    local go=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/go/bin/go
    [[ -x $go ]] || fail $NO_TOOLS "$go is missing: run hack/setup.sh --guests"
    copy_sources "$EXAMPLES"/map-go/{go.mod,*.go} "$@"
    quietly env GOOS=wasip1 GOARCH=wasm "$go" build -C "$folder/source" -buildvcs=false -buildmode=c-shared -o "$built"
}

mkdir -p "$work/tools" "$out"
# Two calls would write the same files.
exec 9>"$work/lock"
flock 9
for example in "${wanted[@]}"; do
    folder=$work/$example
    mkdir -p "$folder"
    component=$out/$example.wasm
    built=$folder/component.wasm
    stamp=$folder/sources
    hash=$(sources "$example")
    if [[ ! -f $built || ! -f $stamp || $(<"$stamp") != "$hash" ]]; then
        rm -f "$stamp"
        case $example in
        counter-c) build_c wit fsm ;;
        tally-c) build_c wit/stored stored ;;
        counter-python) build_python wit fsm $EXAMPLES/counter-python app ;;
        map-python) build_python wit fsm $EXAMPLES/map-python state_machine ;;
        addresses-python) build_python wit/stored rule $EXAMPLES/addresses-python addresses ;;
        map-rust) build_rust $EXAMPLES/map-rust wasm32-wasip2 map ;;
        map-js) build_js wit fsm $EXAMPLES/map-js/map.js ;;
        map-go) build_go ;;
        probe-python) build_python wit/stored stored $PROBES/python probe ;;
        probe-memory-python) build_python wit fsm $PROBES/memory-python state_machine ;;
        probe-rust) build_rust $PROBES/rust wasm32-wasip2 probe ;;
        probe-wasip1) build_rust $PROBES/rust wasm32-wasip1 probe ;;
        probe-js) build_js wit/stored stored $PROBES/js/probe.js ;;
        probe-go) build_go $PROBES/go/commands.go ;;
        esac
        echo "$hash" >"$stamp"
        say "built $component"
    fi
    cp "$built" "$component"
    echo "$component"
done
