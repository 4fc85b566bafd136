# shellcheck shell=bash
# Stop the containers of etcd's Compose service. This needs `service_ids` and `close_stalled`.

# `ScriptChange` adds this to its error if the stop has no effect.
found() {
    echo "An etcd process is still running. Stop an etcd outside the container by hand."
}

stop_compose_service() {
    local kill_after=$1 time_limit=$2 ids stopping
    ids=$(service_ids) || return 1
    [ -n "$ids" ] || return 0
    # shellcheck disable=SC2086  # Each ID is an argument.
    timeout -k 1 "$time_limit" docker stop -t "$kill_after" $ids &
    stopping=$!
    # A connection to a lost peer would delay etcd's exit.
    while kill -0 "$stopping" 2> /dev/null; do
        close_stalled
        sleep 0.1
    done
    wait "$stopping"
}
