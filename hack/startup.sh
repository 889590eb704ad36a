#!/usr/bin/env bash
# Builds rkvd and starts a cluster of three nodes on this machine, in the background. Data, logs and
# pid files are in rkv-data/, and ./hack/stop.sh keeps them. Nodes that already run are not
# restarted. The build is not optimised, unless you pass --release. With --docker the nodes are
# containers, and their data is in volumes. --down removes both.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=lib/nodes.sh
source hack/lib/nodes.sh
# shellcheck source=lib/progress.sh
source hack/lib/progress.sh
# shellcheck source=lib/image.sh
source hack/lib/image.sh
# shellcheck source=lib/containers.sh
source hack/lib/containers.sh
# shellcheck source=lib/tested.sh
source hack/lib/tested.sh

readonly WAIT_SECONDS=60
# A cluster for trying things out needs neither optimisation nor incremental compilation of these crates, which would take a
# fifth of the first build. The tests compile them again.
readonly QUICKLY_BUILT=(
    rkv-map rkv-wasm rkv-state rkv-auth rkv-wire rkv-net rkv-etcd-file rkv-storage rkv-machine rkv-trial rkv-raft rkv-backup
    rkv-status rkv-switch rkv-server rkvd
)
release=false
started=()
declare -A pids

usage() {
    cat >&2 <<EOF
usage: hack/startup.sh [--release | --docker | --down]

  (nothing)  build rkvd without optimisation and start three nodes on this machine; ./hack/stop.sh stops them
  --release  the same with an optimised rkvd, which takes longer to build
  --docker   build rkv and an image, and start three containers; data is in volumes
  --down     remove the containers, their network, image and volumes, with all data
EOF
    exit 2
}

print_help() {
    cat <<EOF

  http://$(http_addr 1)/console/                                 the console, in a browser
  curl -L -X POST 'http://$(http_addr 1)/keys/hello?val=world'   write; -L follows the redirect to the leader
  curl http://$(http_addr 2)/keys/hello                          read, from any node
  curl http://$(http_addr 3)/servers                             the members
  curl http://$(http_addr 1)/stats                               the statistics of a node
  ./hack/rkv status                                            the command line, which is built at its first use

EOF
}

print_help_processes() {
    print_help
    echo "Logs and data are in $PWD/$DATA. Stop with ./hack/stop.sh; --wipe also deletes the data."
}

print_help_containers() {
    cat <<EOF

  ${compose[*]} exec node-1 rkv put hello world    write, as the user root

To use any node from this machine, copy the CA and the credentials of root to a folder that git ignores:

  mkdir -p $DATA && docker cp "\$(${compose[*]} ps -aq node-1)":/data/client $DATA
  export RKV_ENDPOINTS=https://node-1.localhost:10002,https://node-2.localhost:10004,https://node-3.localhost:10006
  export RKV_CACERT="\$PWD/$DATA/client/ca.crt" RKV_CERT="\$PWD/$DATA/client/root.crt" RKV_KEY="\$PWD/$DATA/client/root.key"
  ./hack/rkv status
  curl --cacert "\$RKV_CACERT" --cert "\$RKV_CERT" --key "\$RKV_KEY" https://node-2.localhost:10004/keys/hello

The console is at https://node-1.localhost:10002/console/. The password of root is in $DATA/client/root.password.

EOF
    echo "Logs: ${compose[*]} logs. Stop and keep the data: ${compose[*]} stop."
    echo "Replace a node that has lost its volume: see docs/start/install.md."
    echo "Remove everything, including the data: ./hack/startup.sh --down"
}

# build [OPTION OF CARGO...]
build() {
    hack/setup.sh
    local crate unoptimised=()
    for crate in "${QUICKLY_BUILT[@]}"; do
        unoptimised+=(--config "profile.dev.package.$crate.opt-level=0" --config "profile.dev.package.$crate.incremental=false")
    done
    cargo build "${without_tests[@]}" "${unoptimised[@]}" --bin rkvd "$@"
    rkvd=$target/debug/rkvd
}

build_release() {
    hack/setup.sh
    cargo build --release --locked -p rkvd
    rkvd=$target/release/rkvd
}

# Names the nodes that run another program than the one that was asked for.
warn_of_other_builds() {
    local id pid exe wanted=$target/debug/rkvd
    ! $release || wanted=$target/release/rkvd
    for id in "${NODES[@]}"; do
        pid=$(running_pid "$id") || continue
        exe=$(readlink "/proc/$pid/exe") || continue
        exe=${exe% (deleted)}
        [[ $exe == "$(realpath -m "$wanted")" ]] ||
            echo "startup: node $id keeps running $exe. To change its build, run ./hack/stop.sh first" >&2
    done
}

give_up() {
    local id=$1 reason=$2
    echo "startup: node $id $reason. The end of $(log_file "$id"):" >&2
    tail -n 15 "$(log_file "$id")" >&2 || true
    stop_nodes "${started[@]}"
    exit 1
}

start() {
    local id=$1 join=()
    ((id == 1)) || join=(--join "$(http_addr 1)")
    # setsid: neither Ctrl-C nor closing the terminal stops the node.
    setsid "$rkvd" --id "$id" --data-dir "$DATA/$id" --raft-addr "$(raft_addr "$id")" \
        --server-addr "$(http_addr "$id")" "${join[@]}" </dev/null >>"$(log_file "$id")" 2>&1 &
    pids[$id]=$!
    echo "${pids[$id]}" >"$(pid_file "$id")"
    started+=("$id")
}

is_alive() { kill -0 "${pids[$1]}" 2>/dev/null; }

# Whether a node serves requests or has exited.
is_settled() {
    is_alive "$1" || return 0
    serves "$1"
}

wait_for() {
    local id=$1
    wait_showing "waiting for node $id" "$WAIT_SECONDS" is_settled "$id" ||
        give_up "$id" "is not a healthy voter after $WAIT_SECONDS s"
    is_alive "$id" || give_up "$id" "has exited"
}

case "$*" in
'') ;;
--release) release=true ;;
--docker)
    find_docker
    check_ports
    build --bin rkv
    start_containers "$rkvd"
    echo "The cluster of three containers is running. Try:"
    print_help_containers
    echo "This build is not optimised, so do not measure its speed. hack/release.sh builds an optimised image."
    exit
    ;;
--down)
    find_docker
    remove_containers
    echo "The containers and their data are removed."
    exit
    ;;
*) usage ;;
esac

missing=()
for id in "${NODES[@]}"; do
    running_pid "$id" >/dev/null || missing+=("$id")
done
if ((${#missing[@]} == 0)); then
    echo "The cluster of three nodes is already running. Try:"
    print_help_processes
    warn_of_other_builds
    exit
fi

if $release; then build_release; else build; fi
mkdir -p "$DATA"

# Start existing nodes at the same time, because they need each other for a quorum. New nodes join
# one after the other.
new=()
for id in "${missing[@]}"; do
    if [[ -e $DATA/$id ]]; then
        start "$id"
    else
        new+=("$id")
    fi
done
for id in "${started[@]}"; do
    wait_for "$id"
done
for id in "${new[@]}"; do
    start "$id"
    wait_for "$id"
done

echo "The cluster of three nodes is running. Try:"
print_help_processes
$release || echo "This build is not optimised. To measure speed, run ./hack/stop.sh and then ./hack/startup.sh --release."
warn_of_other_builds
