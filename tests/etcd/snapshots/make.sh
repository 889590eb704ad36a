#!/usr/bin/env bash
# Writes a snapshot for snapshots.rs with a real etcd. Usage: make.sh ETCD FILE
set -euo pipefail
folder=$(mktemp --directory)
client=http://127.77.0.1:2379 peer=http://127.77.0.1:2380
"$1" --data-dir "$folder/data" --listen-client-urls $client --advertise-client-urls $client --listen-peer-urls $peer \
    --initial-advertise-peer-urls $peer --initial-cluster default=$peer --bcrypt-cost 4 2>"$folder/log" &
etcd=$!
trap 'kill $etcd; wait $etcd || true; rm -r "$folder"' EXIT
ctl() { ETCDCTL_API=3 etcdctl --endpoints $client --dial-timeout 30s --command-timeout 30s "$@"; }

ctl put app/a 1
ctl put app/b 1
ctl put app/a 2
ctl del app/b
ctl compaction --physical 4
ctl put leased 1 --lease "$(ctl lease grant 3600 | cut -d ' ' -f 2)"
printf '\nput app/z 1\nput app/a 3\n\n\n' | ctl txn
ctl put large "$(printf '%010000d' 0)"
ctl user add root:root-password
ctl user add alice:alice-password
ctl role add app
ctl role grant-permission app readwrite app/ --prefix
ctl user grant-role alice app
ctl auth enable
ctl --user root:root-password snapshot save "$2"
