# shellcheck shell=bash
# Functions for the containers of `startup.sh --docker` and `--down`. Source this from the root of
# the repository, after nodes.sh, image.sh and progress.sh.

readonly IMAGE=rkv:local
readonly PORTS=(10001 10002 10003 10004 10005 10006)
readonly BECOME_HEALTHY_SECONDS=90

# Use the default ports and image of compose.yml, which match PORTS and nodes.sh.
unset RKV_IMAGE "${!RKV_HTTP_PORT_@}" "${!RKV_RAFT_PORT_@}"

refuse() {
    echo "startup: $*" >&2
    exit 1
}

# Checks that Docker works, and finds compose: a plugin of docker or a separate program.
find_docker() {
    local answer
    command -v docker >/dev/null ||
        refuse "docker is not installed: install it, or run ./hack/startup.sh without --docker"
    answer=$(docker version --format '{{.Server.Version}}' 2>&1) ||
        refuse "cannot use the Docker engine; is it running, and do you have permission to use it? Docker says: ${answer##*$'\n'}"
    if docker compose version >/dev/null 2>&1; then
        compose=(docker compose)
    elif command -v docker-compose >/dev/null; then
        compose=(docker-compose)
    else
        refuse "docker compose is not installed: install docker-compose-plugin or docker-compose"
    fi
    compose+=(-p rkv -f hack/compose.yml)
}

# quiet COMMAND...: prints the output only if the command fails.
quiet() {
    local output
    output=$("$@" 2>&1) && return
    echo "$output" >&2
    return 1
}

is_taken() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# If the containers run already, they use these ports themselves.
check_ports() {
    local id port
    [[ -z $(docker ps --quiet --filter label=com.docker.compose.project=rkv) ]] || return 0
    for id in "${NODES[@]}"; do
        has_ended "$id" || refuse "the cluster of ./hack/startup.sh uses the ports: stop it with ./hack/stop.sh"
    done
    for port in "${PORTS[@]}"; do
        ! is_taken "$port" || refuse "port $port is in use; the containers need ${PORTS[*]}"
    done
}

is_healthy() {
    local container
    container=$("${compose[@]}" ps -q "node-$1") || return
    # Only a voter is.
    [[ $(docker inspect --format '{{.State.Health.Status}}' "$container" 2>/dev/null) == healthy ]]
}

# start_containers DAEMON: starts all three. Two of them wait for an invitation of the first one.
start_containers() {
    local daemon=$1 previous id
    previous=$(docker image ls --quiet "$IMAGE")
    run_showing "building the image" build_image "$daemon" "$IMAGE" || exit 1
    run_showing "starting the containers" quiet "${compose[@]}" up -d || exit 1
    # Remove the previous image, which has no name any more.
    if [[ -n $previous && $previous != $(docker image ls --quiet "$IMAGE") ]]; then
        quiet docker image rm "$previous" || true
    fi
    for id in "${NODES[@]}"; do
        wait_showing "waiting for node $id" "$BECOME_HEALTHY_SECONDS" \
            is_healthy "$id" || give_up_container "$id"
    done
}

give_up_container() {
    echo "startup: node $1 is not a healthy voter after $BECOME_HEALTHY_SECONDS s. The end of its log:" >&2
    "${compose[@]}" logs --no-color --tail 15 "node-$1" >&2 || true
    quiet "${compose[@]}" stop || true
    refuse "the containers are stopped; ./hack/startup.sh --down removes them and their data"
}

# Removes the containers, network, volumes and image, if they exist.
remove_containers() {
    run_showing "removing the containers" quiet "${compose[@]}" down --volumes --remove-orphans || exit 1
    # The ids and invitations of replaced nodes belong to the removed cluster.
    [[ ! -e hack/.env ]] || sed -i -E '/^RKV_(ID|JOIN)_[123]=/d' hack/.env
    [[ -z $(docker image ls --quiet "$IMAGE") ]] || quiet docker image rm "$IMAGE" || exit 1
}
