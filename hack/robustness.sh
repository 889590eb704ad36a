#!/usr/bin/env bash
# Tests a cluster under faults, and checks what its clients saw.
# Usage: hack/robustness.sh [MINUTES] [SEED]       default: 3 minutes, random seed
#        hack/robustness.sh --mutations [SEED]     tests whether deliberate bugs are found
# The seed determines the order of the faults, but not their exact timing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=lib/tested.sh
source hack/lib/tested.sh

what=(--minutes "${1:-3}")
[[ ${1:-} != --mutations ]] || what=(--mutations)

if ((EUID != 0)); then
    echo "robustness: no disk is filled, because that needs root" >&2
    what+=(--without full-disk)
fi

hack/setup.sh
build_programs --bin rkv-robustness
"$prepare"
exec "$target/debug/rkv-robustness" "${what[@]}" ${2:+--seed "$2"}
