# shellcheck shell=bash
# Start etcd's Compose service: call `launch_compose_service`, and then `await_compose_service`.
#
# This needs containers.sh, recreate.sh, bitnami.sh, the functions of `WATCH_LOG`, start_deadline.sh
# and the change's `holds`.

# These come from changes.py.
: "${compose_fence=}" "${compose_force=}" "${compose_force_copies=}"
: "${compose_most_starts=}" "${bitnami_setup_seconds=}"

# Start the container again if it has exited, and fail if that is not possible. A joiner may exit
# until every peer knows of it, and Docker does not restart one without a restart policy.
keep_container_running() {
    is_compose_service_stopped || return 0
    # A forced start is never repeated.
    [ -e "$compose_force" ] && return 1
    compose_starts=$((compose_starts + 1))
    ((compose_starts <= compose_most_starts)) || return 1
    # shellcheck disable=SC2046  # Each ID is an argument.
    ask_docker start $(service_ids)
}

launch_compose_service() {
    # Only a forced start may pass the fence.
    if [[ -e $compose_fence && ! -e $compose_force ]]; then
        echo "etcd is fenced by $compose_fence." >&2
        return 1
    fi
    # An etcd that is already running in its container is only waited for.
    if ! etcd_lives || ! has_container -f status=running; then
        recreate -d || return 1
    fi
    compose_starts=1
    begin_start_wait
}

await_compose_service() {
    until holds; do
        # Bitnami's setup has a time limit of its own, and does not use up etcd's time.
        if ((SECONDS < bitnami_setup_seconds)) && is_setting_up; then
            begin_start_wait
        fi
        if ! keep_container_running || has_start_failed || is_start_late; then
            show_failure
            return 1
        fi
        sleep 0.1
    done
    # The force is removed in this command, so that a lost connection cannot leave it behind.
    if [ -e "$compose_force" ]; then
        rm -rf "$compose_force" "$compose_force_copies" "$compose_fence" || return
        sync "${compose_fence%/*}"
    fi
}
