#!/usr/bin/env bash
# Runs the seat map until Ctrl-C: three nodes, an OpenID provider and the page. All data is in a temporary folder.
# Usage: start.sh [PORT]. The page is on PORT (default 8080). The provider and the nodes use the next seven ports.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

port=${1:-8080}
page=http://127.0.0.1:$port
issuer=http://127.0.0.1:$((port + 1))
# The programs of a checkout, and the Node of `hack/setup.sh --console`.
PATH=$PATH:$PWD/../../../target/debug:${XDG_DATA_HOME:-$HOME/.local/share}/rkv/web/bin
for program in rkvd rkv node npm; do
    command -v "$program" >/dev/null || { echo "$program is missing: see README.md" >&2 && exit 1; }
done
[[ node_modules/.package-lock.json -nt package-lock.json ]] || npm ci --no-audit --no-fund --ignore-scripts

folder=$(mktemp -d)
started=()
stop() {
    for ((at = ${#started[@]} - 1; at >= 0; at--)); do
        kill "${started[at]}" 2>/dev/null || true
        wait "${started[at]}" 2>/dev/null || true
    done
    rm -rf "$folder"
}
trap stop EXIT
trap 'exit 0' INT TERM

# launch NAME TEXT PROGRAM...: starts a program, and waits until it has printed the text.
launch() {
    "${@:3}" >"$folder/$1.log" 2>&1 &
    started+=($!)
    echo $! >"$folder/$1.pid"
    await "$1" grep -qs "$2" "$folder/$1.log"
}

# await NAME CHECK...: waits up to a minute for the program that was started last.
await() {
    for _ in {1..300}; do
        kill -0 "${started[-1]}" 2>/dev/null || break
        "${@:2}" >/dev/null 2>&1 && return
        sleep 0.2
    done
    echo "$1 has not started. If a port is in use, pass another: start.sh 9080" >&2
    cat "$folder/$1.log" >&2
    exit 1
}

# No setting of another cluster applies.
unset "${!RKV_@}"
nodes=()
for id in 1 2 3; do
    address=127.0.0.1:$((port + 2 * id))
    join=()
    ((id == 1)) || join=(--join "127.0.0.1:$((port + 2))")
    launch "node-$id" "the console is at" rkvd --id $id --data-dir "$folder/node-$id" --server-addr "$address" \
        --raft-addr "127.0.0.1:$((port + 2 * id + 1))" "${join[@]}"
    await "node-$id" rkvd health --server-addr "$address"
    nodes+=("http://$address")
done
launch provider "the provider is at" node dev/provider.mjs $((port + 1)) "$page" seat-map

RKV_ENDPOINTS=$(IFS=, && echo "${nodes[*]}")
password=$(head -c 12 /dev/urandom | od -An -tx1 | tr -d ' \n')
export XDG_CONFIG_HOME=$folder RKV_ENDPOINTS
RKV_NEW_PASSWORD=$password rkv user add root --role root >/dev/null
rkv auth on >/dev/null
RKV_TOKEN=$(RKV_USER=root RKV_PASSWORD=$password rkv token add root example)
export RKV_TOKEN
echo "export RKV_ENDPOINTS=$RKV_ENDPOINTS RKV_TOKEN=$RKV_TOKEN" >"$folder/env"

echo "adding the service"
rkv machine add seat-map seat-map.ts --unchecked --timeout 5m >/dev/null
rkv issuer add app --issuer "$issuer" --audience seat-map --machine seat-map --claims email >/dev/null
rkv machine origins seat-map "$page" >/dev/null
rkv machine client seat-map --ts --react >src/client.ts

echo "the console is at ${nodes[0]}/console/ (user root, password $password)"
echo "logs and process ids are in $folder"
echo "for rkv in another shell: source $folder/env"
VITE_RKV_ENDPOINTS=$RKV_ENDPOINTS VITE_ISSUER=$issuer node dev/serve.mjs "$port" &
started+=($!)
wait $!
