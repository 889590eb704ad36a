#!/usr/bin/env bash
# Has ordinary generators make clients of a node's /openapi.json, in Python and TypeScript, and uses both.
# Usage: tests/api/generated.sh HOST:PORT TOKEN
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly PYTHON_GENERATOR='openapi-python-client==0.26.*'
readonly NPM_PACKAGES=(openapi-typescript@7.13 openapi-fetch@0.17 typescript@5.9 @types/node@20)

tools=$(realpath -m "${CARGO_TARGET_DIR:-target}")/clients
if [[ ! -x $tools/generator/bin/openapi-python-client ]]; then
    python3 -m venv "$tools/generator"
    "$tools/generator/bin/pip" install --quiet --disable-pip-version-check "$PYTHON_GENERATOR"
fi
[[ -x $tools/npm/node_modules/.bin/openapi-typescript ]] || npm install --silent --ignore-scripts --prefix "$tools/npm" "${NPM_PACKAGES[@]}"
PATH=$tools/generator/bin:$tools/npm/node_modules/.bin:$PATH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp tests/api/generated.{py,mts} "$work"
cd "$work"
curl --silent --fail "http://$1/openapi.json" >openapi.json

openapi-python-client generate --path openapi.json --meta none --output-path rkv --fail-on-warning
python generated.py "http://$1" "$2"

ln -s "$tools/npm/node_modules" .
openapi-typescript openapi.json --output rkv.d.mts
tsc --strict --target es2022 --module nodenext generated.mts
node generated.mjs "http://$1" "$2"
