# shellcheck shell=bash disable=SC2034 # used by other scripts
# Builds what the black-box tests run. Source this from the root of the repository.

# Build everything with these options. With others, the same code would be compiled a second time.
tested=(--locked --workspace --features rkvd/failpoints)
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# build_programs: the daemon, the command line, the tests and their tools.
build_programs() {
    # cargo lists each test program at the end.
    { cargo test "${tested[@]}" --no-run 2>&1 >&3 | sed -u '/ Executable /d' >&2; } 3>&1
}

# Builds and compiles the state machines of the tests. Its arguments are further components to compile.
prepare=$target/debug/rkv-prepare
