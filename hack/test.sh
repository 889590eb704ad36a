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

# The commits whose clusters must be able to upgrade to this one. docs/reference/formats.md names their formats.
readonly RELEASED=(bfa9e47 ab93f48 0b9493d)
readonly SEED=1
readonly JUNIT=target/nextest/default/junit.xml

usage() {
    cat <<END
usage: hack/test.sh [--all] [--build | [--test SUITE] [NAME...] [-- OPTION...]]

  (nothing)     unit tests, suites with real nodes, and one minute of faults. Needs no root
  --all         also the tests that need root, Docker, other programs or much time. Installs Debian packages
  --build       only build what the tests need
  --test SUITE  only this test program, such as api or cluster
  NAME          only the tests whose names contain this. Those that need other programs run only with --all
  OPTION        for nextest, or without it for the test programs
END
}

all=false
only_build=false
suite=
chosen=()
while (($# > 0)); do
    case $1 in
    --all) all=true ;;
    --build) only_build=true ;;
    -h | --help) usage && exit ;;
    --test) suite=${2:?--test needs the name of a suite} && shift ;;
    --) chosen+=("${@:2}") && break ;;
    -*) usage >&2 && exit 2 ;;
    *) chosen+=("$1") ;;
    esac
    shift
done

report=$target/test-report
results=$report/tests.tsv
rm -rf "$report"
mkdir -p "$report"
touch "$results"
# Tests with nodes often wait, so run more of them than there are processors.
threads=${RUST_TEST_THREADS:-$((2 * $(nproc) + 1))}
# The output is read below.
export CARGO_TERM_COLOR=never

guests() {
    local -a others=()
    local printed status=0
    if $all; then
        # If these cannot be built, the tests of all other state machines can still run.
        printed=$(hack/guests.sh) && mapfile -t others <<<"$printed" || status=1
    fi
    "$prepare" "${others[@]}"
    return "$status"
}

with_nextest() {
    local status=0 ignored=default
    ! $all || ignored=all
    # A filter, since cargo compiles some dependencies again if it builds fewer targets.
    [[ -z $suite ]] || chosen+=(--filterset "binary(=$suite)")
    rm -f "$JUNIT"
    cargo nextest run "${tested[@]}" --profile default --test-threads "$threads" --run-ignored "$ignored" "${chosen[@]}" ||
        status=$?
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

tests() {
    if cargo nextest --version >/dev/null 2>&1; then
        with_nextest
        return
    fi
    local -a targets=(--tests) options=(--test-threads "$threads" -Z unstable-options --report-time)
    [[ -z $suite ]] || targets=(--test "$suite")
    ! $all || options+=(--include-ignored)
    # A test program reports times only with this variable. cargo must not see it: it would compile everything again.
    with_cargo --config 'target."cfg(all())".runner = ["env", "RUSTC_BOOTSTRAP=1"]' "${targets[@]}" \
        -- "${options[@]}" "${chosen[@]}"
    [[ -s $results ]] || { echo "no test has run" >&2 && return 1; }
}

# Chosen by their names, which end in "(line 3)": --doc would compile dependencies again.
doc_tests() { with_cargo -- '(line' | sed -E '/^ *$|^ *(Running|Doc-tests) |^running 0 |^test result: ok. 0 /d'; }

faults() { "$target/debug/rkv-robustness" --seed "$SEED" "$@"; }

left_to_all() {
    grep -rhoP --include='*.rs' '^\s*#\[ignore = "needs \K[^"]+' tests host fsm-guest hack | sort | uniq -c |
        sed -E 's/^ *1 /      1 test that needs /; t; s/([0-9]) /\1 tests that need /'
    printf '        %s\n' "the console in a browser" "three minutes of faults, with a full disk" "the deliberate bugs" "etcd's own tests" \
        "the Helm chart" "moving Kubernetes and Patroni from etcd" "upgrades from ${RELEASED[*]}"
}

# Prints the report, and exits with 1 if a phase has failed.
close() {
    local -a failures lines
    show_times | tee "$report/phases.txt"
    mapfile -t lines < <(sort -t $'\t' -k 2,2gr "$results" | awk -F '\t' 'NR <= 10 { printf "%7.1f s  %s\n", $2, $3 }')
    ((${#lines[@]} == 0)) || section "Ten slowest tests" "${lines[@]}"
    $all || $only_build || section "Left to ./hack/test.sh --all" "$(left_to_all)"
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
phase Build build_programs
((${#failed_phases[@]} == before)) || exit 0
phase "State machines" guests
! $only_build || exit 0

phase Tests tests
[[ -z $suite${chosen[*]} ]] || exit 0
phase "Doc tests" doc_tests
if $all; then
    phase Console hack/console.sh test -s
    phase Faults faults --minutes 3
    phase "Deliberate bugs" faults --mutations
    phase "etcd's own tests" hack/etcd_tests.py "$target/debug/rkvd"
    phase "Helm chart" tests/kubernetes/chart.py "$target/debug/rkvd"
    phase "Moving Kubernetes" tests/kubernetes/move.py "$target/debug/rkvd"
    phase "Moving Patroni" tests/etcd/patroni_move.py "$target/debug/rkvd"
    for commit in "${RELEASED[@]}"; do
        phase "Upgrade from $commit" hack/upgrade.sh "$commit"
    done
else
    phase Faults faults --minutes 1 --without full-disk
fi
