#!/usr/bin/env bash
# Fails if a dependency has a licence that hack/licences.txt does not list.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# hack/clients is left out: it only names the published client whose tests run, and nothing of ours is linked to it.
crates=$(cargo tree --locked --workspace --all-features --edges normal,build,dev --prefix none --format '{l}|{p}')
unknown=$(awk -F '|' 'NR == FNR { if (!/^#|^$/) allowed[$0]; next } NF && !($1 in allowed) { print $2 ": " ($1 ? $1 : "no licence") }' \
    hack/licences.txt - <<<"${crates// (\*)/}" | sort -u)
if [[ -n $unknown ]]; then
    printf '%s\n' "$unknown" "If a licence is compatible with Apache-2.0, add it to hack/licences.txt." >&2
    exit 1
fi
