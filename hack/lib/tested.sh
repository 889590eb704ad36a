# shellcheck shell=bash disable=SC2034 # used by other scripts
# The builds of hack/startup.sh and hack/test.sh, which share all dependencies. Source this from the root of the repository.

# The options of the tests' build. With other options, cargo compiles many dependencies a second time.
tested=(--locked --workspace --features rkvd/failpoints)

# The options of `cargo build --bin NAME`. .ci/run checks that rkvd and rkv need no library that the tests do not need.
without_tests=(
    --locked --workspace
    # The libraries have their failpoints, but this rkvd does not read FAILPOINTS, so none can be armed.
    --features rkv-machine/failpoints
    # With any example, cargo enables the features that dev-dependencies ask for.
    --example keys
)

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# Builds and compiles the state machines of the tests.
prepare=$target/debug/rkv-prepare

# build_programs [TARGET OF CARGO...]: the programs that any test with a node needs, and these targets.
build_programs() { cargo build "${tested[@]}" --bin rkvd --bin rkv --bin rkv-prepare --examples "$@"; }

build_tests() { build_programs --tests; }

# with_compiled COMMAND...: `rkvd check` finds the modules of the tests in its cache, and leaves the user's cache alone.
with_compiled() { XDG_CACHE_HOME=$target/debug/prepared/cache "$@"; }
