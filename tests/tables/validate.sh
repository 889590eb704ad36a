#!/usr/bin/env bash
# Fails unless each file is a valid document of OpenAPI 3.0.
# Usage: tests/tables/validate.sh FILE...
set -euo pipefail

readonly TOOL=openapi-spec-validator==0.9.0

venv=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && realpath -m "${CARGO_TARGET_DIR:-target}")/${TOOL/==/-}
if [[ ! -e $venv/complete ]]; then
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check "$TOOL"
    touch "$venv/complete"
fi
exec "$venv/bin/openapi-spec-validator" --schema 3.0 "$@"
