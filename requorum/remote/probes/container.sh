# shellcheck shell=bash
# Reach a member whose container publishes no client port.
#
# `ctl2_within` passes these functions to another bash by name, so a new one must be listed there.

# The data directory as the container sees it. Only such a member has this variable.
: "${etcd_inner_data_dir=}"
: "${etcd_data_dir=}" "${etcd_compose_project=}" "${etcd_compose_service=}"

# Set `container_pid` to a process in the member's container.
find_container_pid() {
    local process name id
    # This loop starts no program.
    for process in /proc/[0-9]*; do
        { read -r name < "$process/comm"; } 2> /dev/null || continue
        # An etcd with the host's root directory is in no container.
        [[ $name == etcd && ! $process/root -ef / ]] || continue
        # Another container may run another etcd, so the data directory decides.
        if [[ $process/root$etcd_inner_data_dir -ef $etcd_data_dir ]]; then
            container_pid=${process#/proc/}
            return
        fi
    done
    # The directory may have been moved or deleted, so Docker is asked. That would start a stopped one.
    systemctl is-active --quiet docker.service || return 1
    # The last filter leaves out the containers of `docker compose run`, which are not the member.
    id=$(timeout -k 1 10 docker ps --quiet \
        -f "label=com.docker.compose.project=$etcd_compose_project" \
        -f "label=com.docker.compose.service=$etcd_compose_service" \
        -f label=com.docker.compose.oneoff=False)
    [ -n "$id" ] || return 1
    container_pid=$(timeout -k 1 10 docker container inspect -f '{{.State.Pid}}' "$id")
    # Docker reports 0 for a container without a process.
    [[ $container_pid == [1-9]* ]]
}

# Run a program of the host in the network in which the member can be queried.
in_client_network() {
    local container_pid
    if [ -z "$etcd_inner_data_dir" ]; then
        "$@"
    elif find_container_pid; then
        nsenter -t "$container_pid" -n -- "$@"
    else
        echo "etcd's container is not running." >&2
        return 1
    fi
}
