#!/usr/bin/env bash
# Checks the sources in TypeScript: the SDK, the templates, the examples and the tests. Needs `hack/setup.sh --console`.
# Usage: hack/typescript.sh lint | format | test | run FILE.mts [ARGUMENT...]
# `test` runs the generated client's own code against a mock of a node.
# `run` compiles a program with `tsc --strict`, and runs it with Node.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=lib/web.sh
source hack/lib/web.sh

# contract.ts is kept as an author has written it.
mapfile -t sources < <(git ls-files --cached --others --exclude-standard '*.ts' '*.mts' '*.tsx' 'host/cli/tests/*.mjs' 'fsm-guest/examples/*js' ':!host/tools/console' ':!*/contract.ts')
sources+=(--config-path hack/typescript/style.json)

case ${1:-} in
lint)
    tsc --project hack/typescript/services.json
    tsc --project hack/typescript/client.json
    with_biome ci --error-on-warnings --colors=off "${sources[@]}"
    ;;
format) with_biome check --write "${sources[@]}" ;;
test)
    compiled=$(mktemp -d)
    trap 'rm -rf "$compiled"' EXIT
    echo '{"type":"module"}' >"$compiled/package.json"
    tsc --project hack/typescript/client.json --noEmit false --outDir "$compiled"
    # Node 20 has WebSocket only with this flag.
    CLIENT=$compiled node --experimental-websocket host/cli/tests/client/client.test.mjs
    ;;
run)
    tsc --strict --target es2022 --module nodenext "$2"
    node "${2%.mts}.mjs" "${@:3}"
    ;;
*)
    echo "usage: hack/typescript.sh lint | format | test | run FILE.mts [ARGUMENT...]" >&2
    exit 2
    ;;
esac
