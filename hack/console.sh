#!/usr/bin/env bash
# Checks the web console. Needs `hack/setup.sh --console`.
# Usage: hack/console.sh lint | format | test [--through=tls|proxy] [OPTION OF PYTEST...] | measure FOLDER
# `test` uses what `hack/test.sh --build` has built. `-m smoke` chooses the tests of the gate, and `-s` shows the times.
# `--through=tls` gives each test three nodes with TLS and users. `--through=proxy` puts each node below a path of nginx.
# `measure` prints the times of the console, and what it costs writers. It needs wrk, and a release build of rkvd in FOLDER.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# shellcheck source=lib/web.sh
source hack/lib/web.sh

case ${1:-} in
lint)
    tsc --project host/tools/console
    cd host/tools/console && with_biome ci --error-on-warnings --colors=off
    ;;
format) cd host/tools/console && biome check --write ;;
test) "$tools/console/bin/python" -B -m pytest tests/console "${@:2}" ;;
measure)
    RKVD=$(realpath "${2:?measure needs the folder with rkvd}")/rkvd "$tools/console/bin/python" -B -m pytest -q -s \
        tests/console/{test_faults.py,measure_load.py} -k 'million or loss_of_the_leader or five_tabs'
    ;;
*)
    echo "usage: hack/console.sh lint | format | test [--through=tls|proxy] [OPTION OF PYTEST...] | measure FOLDER" >&2
    exit 2
    ;;
esac
