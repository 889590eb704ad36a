#!/usr/bin/env bash
# Runs the seat map until Ctrl-C: a node with the service, the backend and a relay. All data is in a temporary folder.
# Usage: start.sh [PORT]. The page is on PORT (default 8080), and the node on the next two ports.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

export PORT=${1:-8080}
# The programs of a checkout, and the Node of `hack/setup.sh --console`.
PATH=$PATH:$PWD/../../../target/debug:${XDG_DATA_HOME:-$HOME/.local/share}/rkv/web/bin
for program in rkvd rkv node; do
    command -v "$program" >/dev/null || { echo "$program is missing: see README.md" >&2 && exit 1; }
done
node -e 'process.exit(process.features.typescript ? 0 : 1)' || { echo "this needs Node 22.18 or later" >&2 && exit 1; }

folder=$(mktemp -d)
started=()
stop() {
    # In reverse order, so that the relay can finish its requests.
    for ((at = ${#started[@]} - 1; at >= 0; at--)); do
        kill "${started[at]}" 2>/dev/null || true
        wait "${started[at]}" || true
    done
    rm -rf "$folder"
}
trap stop EXIT
trap 'exit 0' INT TERM

# No setting of another cluster applies.
unset "${!RKV_@}"
export XDG_CONFIG_HOME=$folder RKV_ENDPOINTS=127.0.0.1:$((PORT + 1))
rkvd --id 1 --data-dir "$folder/data" --server-addr "$RKV_ENDPOINTS" --raft-addr "127.0.0.1:$((PORT + 2))" 2>"$folder/log" >&2 &
started+=($!)
until grep -qs "the console is at" "$folder/log" && rkvd health --server-addr "$RKV_ENDPOINTS" >/dev/null 2>&1; do
    kill -0 $! 2>/dev/null || { cat "$folder/log" >&2 && exit 1; }
    sleep 0.2
done
echo "adding the service"
rkv machine add seat-map seat-map.ts --unchecked --timeout 2m >/dev/null
rkv machine client seat-map --ts >"$folder/client.mts"
echo "whsec_$(head -c 32 /dev/urandom | base64)" >"$folder/relay.secret"
cp server.mjs index.html page.js "$folder"

echo "the console is at http://$RKV_ENDPOINTS/console/"
node "$folder/server.mjs" &
started+=($!)
rkv machine relay seat-map mail --url "http://127.0.0.1:$PORT/mail" --secret-file "$folder/relay.secret" &
started+=($!)
wait -n
