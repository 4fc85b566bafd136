# shellcheck shell=bash
# Restart the API server or the controllers of a master, and verify that a new process works.
#
# The file `master_note` records the pending restart, and is executable once that has begun.
# It needs moved_out.sh, and `here`, `probed` and `has_master_restart_begun` from changes.py.

: "${master_component=}" "${master_port=}" "${master_note=}" "${master_pods=}"
: "${master_node_units=}" "${master_restart_seconds=}" "${master_verify_seconds=}"

# The arguments are the restart command. The functions below use the local variables of this one.
restart_master() {
    local restart_command=$* move_back product restart_output restart_code
    local old_listener new_listener check_output='' had_begun='' verify_deadline
    # A static pod would not start again without its manifest.
    if [ "$1" != systemctl ] && move_back=$(moved_out "$master_component"); then
        echo "The manifest of the $master_component was moved out of $master_pods. Move it back:" >&2
        echo "$move_back" >&2
        return 1
    fi
    old_listener=$(print_master_listener)
    # This clears systemd's start limit, which would refuse the restart.
    for product in atomic-openshift origin; do
        systemctl reset-failed "$product-master-$master_component.service" 2> /dev/null
    done
    has_master_restart_begun && had_begun=yes
    # This tells an abort that the process may have been restarted.
    chmod u+x "$master_note"
    # master-restart exits with 0 even if it did nothing, so only the verification decides.
    restart_output=$(timeout "$master_restart_seconds" "$@" 2>&1)
    restart_code=$?

    if ! wait_for_new_master; then
        # If nothing was restarted, an abort need not try, and would fail too.
        is_master_untouched && chmod u-x "$master_note"
        echo "expected a new, healthy $master_component process on port $master_port within" \
            "$master_verify_seconds s; found: before ${old_listener:-none}," \
            "now ${new_listener:-none}; $restart_command printed (exit $restart_code):" \
            "${restart_output:-nothing}${check_output:+; $check_output}" >&2
        return 1
    fi
    rm -f "$master_note" && sync "$(dirname "$master_note")"
}

# Print the processes that listen on the port. iproute 3.10 writes ("name",PID instead of pid=PID.
print_master_listener() {
    ss -ltnp "sport = :$master_port" | grep -oE '(pid=|",)[0-9]+' | sort
}

wait_for_new_master() {
    local begun=$SECONDS has_ended_back_off='' start_seconds=30
    # The time counts from now, because stopping a container may take longer than the whole limit.
    verify_deadline=$((SECONDS + master_verify_seconds))
    # A pod that was not running before is probably in a back-off already.
    [ -n "$old_listener" ] || start_seconds=5
    until is_new_master_working; do
        # Only a static pod has a back-off, and one that listens is not in it.
        if [[ -z $new_listener && -z $has_ended_back_off && -d $master_pods ]] &&
            [ $((SECONDS - begun)) -ge "$start_seconds" ]; then
            has_ended_back_off=yes
            end_master_back_off
        fi
        [ "$SECONDS" -lt "$verify_deadline" ] || return 1
        sleep 0.3
    done
}

is_new_master_working() {
    new_listener=$(print_master_listener) || return 1
    # The old process could pass the check too, although it has the old settings and cache.
    [[ -n $new_listener && $new_listener != "$old_listener" ]] || return 1
    check_output=$(check_master_health 2>&1)
}

check_master_health() {
    if [ "$master_component" = controllers ]; then
        [ "$(curl -ksS --max-time 5 "https://127.0.0.1:$master_port/healthz" 2>&1)" = ok ]
    else
        # An API server calls itself ready even without quorum, so it must also pass a test write.
        [ "$(here get --raw /healthz/ready 2>&1)" = ok ] && probed
    fi
}

# Print the timeout for one request of `here`: the time that is left, but from 1 to 15 seconds.
print_master_request_seconds() {
    local left=$((verify_deadline - SECONDS))
    ((left >= 1)) || left=1
    ((left <= 15)) || left=15
    echo "$left"
}

# A pod that failed without quorum waits in a back-off for up to five minutes. Restarting the node
# service ends that, and keeps other pods running.
end_master_back_off() {
    local node_unit
    for node_unit in $master_node_units; do
        if systemctl is-active -q "$node_unit"; then
            echo "Nothing listens on port $master_port. Restarting $node_unit to end the back-off."
            systemctl restart "$node_unit"
        fi
    done
}

# Succeed if the process from before the recovery is certainly still running.
is_master_untouched() {
    [[ -n $new_listener && $new_listener == "$old_listener" ]] || return 1
    # An earlier attempt was killed, and may have started this process.
    [ -z "$had_begun" ] || return 1
    # A stop that has timed out may still complete.
    [ "$restart_code" -ne 124 ]
}
