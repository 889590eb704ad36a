# shellcheck shell=bash disable=SC2034 # used by other scripts
# The builds of hack/startup.sh and hack/test.sh, which share all dependencies. Source this from the root of the repository.

# The options of the tests' build. With other options, cargo compiles many dependencies a second time.
tested=(--locked --workspace --features rkvd/failpoints)

# The options of `cargo build` for rkvd and rkv alone. .ci/run checks that they need no library that the tests do not need.
without_tests=(
    --locked --workspace --bin rkvd --bin rkv
    # The libraries have their failpoints, but this rkvd does not read FAILPOINTS, so none can be armed.
    --features rkv-machine/failpoints
    # With any example, cargo enables the features that dev-dependencies ask for.
    --example keys
    # `lto = "off"` applies to a dependency of build scripts and macros only if a program links it, too. This program
    # links heck, as the tests do. With another heck, cranelift, wasmtime and openraft would be compiled again.
    --bin rkv-guest-tools
)

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# build_programs: the daemon, the command line, the tests and their tools.
build_programs() {
    # cargo lists each test program at the end.
    { cargo test "${tested[@]}" --no-run 2>&1 >&3 | sed -u '/ Executable /d' >&2; } 3>&1
}

# Builds and compiles the state machines of the tests. Its arguments are further components to compile.
prepare=$target/debug/rkv-prepare
