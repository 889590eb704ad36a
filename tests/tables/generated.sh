#!/usr/bin/env bash
# Has openapi-python-client make a client of the state machine `seats`, and books a seat with it.
# Usage: tests/tables/generated.sh HOST:PORT
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly GENERATOR='openapi-python-client==0.26.*'

venv=$(realpath -m "${CARGO_TARGET_DIR:-target}")/clients/generator
if [[ ! -x $venv/bin/openapi-python-client ]]; then
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check "$GENERATOR"
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
curl --silent --fail "http://$1/machines/seats/openapi.json" >"$work/openapi.json"
PATH=$venv/bin:$PATH openapi-python-client generate --path "$work/openapi.json" --meta none --output-path "$work/seats" \
    --fail-on-warning
PYTHONPATH=$work "$venv/bin/python" tests/tables/book.py "http://$1"
