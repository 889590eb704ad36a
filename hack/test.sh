#!/usr/bin/env bash
# Runs the tests to their end, and closes with what failed. tests/README.md explains them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=lib/phases.sh
source hack/lib/phases.sh
# shellcheck source=lib/results.sh
source hack/lib/results.sh
# shellcheck source=lib/tested.sh
source hack/lib/tested.sh

# The release from which a rolling upgrade starts: 0.4.0.
readonly PREVIOUS_RELEASE=9101fc92
readonly SEED=1
readonly JUNIT=target/nextest/default/junit.xml

# Each phase is a function `run_{name}`.
readonly DEFAULT_PHASES=(tests docs faults)
readonly ALL_PHASES=(tests docs long console all_faults bugs etcd image helm kubernetes patroni routines counts upgrades)

usage() {
    cat <<END
usage: hack/test.sh [--all] [--build | --phase PHASE... | [--test SUITE] [--module MODULE]... [NAME...] [-- OPTION...]]

  (nothing)        the phases ${DEFAULT_PHASES[*]}. Needs no root
  --all            also what needs root, other programs or much time. Installs Debian packages. The phases are
                   ${ALL_PHASES[*]}
  --build          only build what the tests need
  --phase PHASE    only this phase. May be repeated
  --test SUITE     build and run only this test program, such as api or cluster
  --module MODULE  build only this state machine beside the store, such as rkv-example-seats or seats-ts
  NAME             only the tests whose names contain this. Those of the phase long run only with --all
  OPTION           for nextest, or without it for the test programs
END
}

all=false
only_build=false
phases=()
suite=()
modules=()
chosen=()
while (($# > 0)); do
    case $1 in
    --all) all=true ;;
    --build) only_build=true ;;
    -h | --help) usage && exit ;;
    --phase)
        [[ " ${DEFAULT_PHASES[*]} ${ALL_PHASES[*]} " == *" ${2:-} "* ]] || { usage >&2 && exit 2; }
        [[ " ${DEFAULT_PHASES[*]} " == *" $2 "* ]] || all=true
        phases+=("$2") && shift
        ;;
    --test) suite+=(--test "${2:?--test needs the name of a suite}") && shift ;;
    --module) modules+=(--module "${2:?--module needs the name of a state machine}") && shift ;;
    --) chosen+=("${@:2}") && break ;;
    -*) usage >&2 && exit 2 ;;
    *) chosen+=("$1") ;;
    esac
    shift
done
if ((${#phases[@]} == 0)); then
    phases=("${DEFAULT_PHASES[@]}")
    ! $all || phases=("${ALL_PHASES[@]}")
    [[ -z ${suite[*]}${chosen[*]} ]] || phases=(chosen)
fi

report=$target/test-report
results=$report/tests.tsv
rm -rf "$report"
mkdir -p "$report"
touch "$results"
# Tests with nodes often wait, so run more of them than there are processors.
threads=${RUST_TEST_THREADS:-$((2 * $(nproc) + 1))}
# The output is read below.
export CARGO_TERM_COLOR=never

build() {
    if ((${#suite[@]} == 0)); then build_tests; else build_programs "${suite[@]}"; fi
}

guests() {
    local -a others=()
    local printed status=0
    if $all; then
        # If these cannot be built, the tests of all other state machines can still run.
        printed=$(hack/guests.sh) && mapfile -t others <<<"$printed" || status=1
        others+=(--all)
    fi
    "$prepare" "${modules[@]}" "${others[@]}"
    return "$status"
}

# with_nextest OPTION OF A TEST PROGRAM...
with_nextest() {
    local status=0
    rm -f "$JUNIT"
    cargo nextest run "${tested[@]}" "${suite[@]}" --profile default --test-threads "$threads" "${chosen[@]}" -- "$@" || status=$?
    [[ ! -f $JUNIT ]] || results_of_nextest "$JUNIT" >>"$results"
    return "$status"
}

# with_cargo ARGUMENT...
with_cargo() {
    local status=0
    cargo test "${tested[@]}" --no-fail-fast "$@" 2>&1 | tee "$report/output" || status=$?
    results_of_cargo "$report/output" >>"$results"
    return "$status"
}

# tests [--ignored | --include-ignored]
tests() {
    local name
    if (($# > 0)) && ! docker info >/dev/null 2>&1; then
        while read -r name; do
            echo "$name: no Docker engine answers" >>"$report/not-run"
            set -- "$@" --skip "$name"
        done < <(grep -rh -A 2 'ignore = "needs Docker"' tests/docker | grep -oP 'fn \K\w+')
    fi
    if cargo nextest --version >/dev/null 2>&1; then
        with_compiled with_nextest "$@"
        return
    fi
    # A test program reports times only with this variable. cargo must not see it: it would compile everything again.
    with_compiled with_cargo --config 'target."cfg(all())".runner = ["env", "RUSTC_BOOTSTRAP=1"]' "${suite[@]:---tests}" \
        -- --test-threads "$threads" -Z unstable-options --report-time "$@" "${chosen[@]}"
    [[ -s $results ]] || { echo "no test has run" >&2 && return 1; }
}

faults() { "$target/debug/rkv-robustness" --seed "$SEED" "$@"; }

run_tests() { tests; }
run_long() { tests --ignored; }
run_chosen() { if $all; then tests --include-ignored; else tests; fi; }
# Only the names of doc tests contain this. `--doc` would also run rustdoc for the crates that have `doctest = false`.
run_docs() { with_cargo --quiet -- --format pretty '(line'; }
run_faults() { faults --minutes 0.5 --without full-disk; }
run_all_faults() { faults --minutes 3; }
run_bugs() { faults --mutations; }
run_console() { with_compiled hack/console.sh test -s; }
run_etcd() { hack/etcd_tests.py "$target/debug/rkvd"; }
run_image() { tests/release/image.py "$target/debug/rkvd"; }
run_helm() { tests/kubernetes/chart.py "$target/debug/rkvd" && tests/kubernetes/shared.py "$target/debug/rkvd"; }
run_kubernetes() { tests/kubernetes/quota.py "$target/debug/rkvd" && tests/kubernetes/move.py "$target/debug/rkvd"; }
run_patroni() { tests/etcd/patroni_move.py "$target/debug/rkvd"; }
run_routines() { "${XDG_DATA_HOME:-$HOME/.local/share}/rkv/routines/bin/python" -B -m pytest tests/routines; }

run_counts() {
    # One at a time, as for a release: together, the two would enable each other's features.
    cargo build --release --locked -p rkvd --bin rkvd && cargo build --release --locked -p rkv --bin rkv &&
        hack/bench/count.py "$target/release" --check
}

run_upgrades() { RKV_PREPARED=1 hack/upgrade.sh "$PREVIOUS_RELEASE"; }

left_to_all() {
    grep -rhoP --include='*.rs' '^\s*#\[ignore = "needs \K[^"]+' tests host fsm-guest hack | sort | uniq -c |
        sed -E 's/^ *1 /      1 test that needs /; t; s/([0-9]) /\1 tests that need /'
    echo "        the phases ${ALL_PHASES[*]:3}"
}

# Prints the report, and exits with 1 if a phase has failed.
close() {
    local -a failures lines
    show_times | tee "$report/phases.txt"
    mapfile -t lines < <(sort -t $'\t' -k 2,2gr "$results" | awk -F '\t' 'NR <= 10 { printf "%7.1f s  %s\n", $2, $3 }')
    ((${#lines[@]} == 0)) || section "Ten slowest tests" "${lines[@]}"
    $all || $only_build || section "Left to ./hack/test.sh --all" "$(left_to_all)"
    [[ ! -s $report/not-run ]] || section "Not run" "$(<"$report/not-run")"
    mapfile -t failures < <(awk -F '\t' '$1 == "failed" { print "test   " $3 }' "$results")
    all_phases_passed || section Failures "${failed_phases[@]/#/phase  }" "${failures[@]}"
    [[ ! -s $results ]] || printf '\n%d passed, %d failed\n' "$(grep -c ^passed "$results")" "${#failures[@]}"
    all_phases_passed || exit 1
}

trap close EXIT
phase Tools hack/setup.sh
all_phases_passed || exit 0
! $all || phase "Other programs" hack/setup.sh --all
before=${#failed_phases[@]}
phase Build build
((${#failed_phases[@]} == before)) || exit 0
phase "State machines" guests
! $only_build || exit 0

for name in "${phases[@]}"; do
    phase "$name" "run_$name"
done
