# shellcheck shell=bash
# Start etcd through its launcher: call `launch_member`, and then `await_launched_member`.
#
# This needs launcher.sh, barrier.sh, fence.sh, the functions of `WATCH_LOG`, start_deadline.sh and
# the change's `holds`.

# These come from facts/preamble.py.
: "${etcd_operators_commands=}" "${etcd_data_dir=}"
# These come from launcher.sh, barrier.sh and `WATCH_LOG`.
: "${stopped_note=}" "${barrier=}" "${failures=}"
# These come from changes.py: two shell commands, and the file for the output of the first.
: "${launcher_start=}" "${launcher_stop=}" "${launcher_output=}"

# Remove the fence, and run the start command unless etcd is running.
launch_member() {
    watch_data
    # A supervisor ignores a start while it waits after a crash, so it is stopped first.
    if [[ -z $etcd_operators_commands && ! -e $stopped_note ]] && ! etcd_lives; then
        run_stop_command "$launcher_stop"
    fi
    raise_barrier watch_start "$launcher_stop" || return 1
    rm -f "$stopped_note"
    if ! remove_fence; then
        lower_barrier
        return 1
    fi
    # The file also has the output of earlier starts, which must not be shown as this one's.
    earlier_output_bytes=$(stat -c %s "$launcher_output" 2> /dev/null)
    if ! runs_on_own_data; then
        run_start_command "$launcher_start" "$launcher_output" || return 1
        # shellcheck disable=SC2034  # `is_starter_idle` reads it.
        start_command_pid=$!
    fi
    begin_start_wait
}

# Without its data, etcd may bootstrap an empty cluster. So stop it if the launcher has removed it.
require_data_kept() {
    is_data_kept && return 0
    place_fence
    stop_member "$launcher_stop" 10 20
    report_deletion "the member's data in $etcd_data_dir at its start"
}

# Succeed, and set `other_database`, if etcd has opened another database than the member's.
runs_on_other_data() {
    local process
    for process in /proc/[0-9]*; do
        is_own_etcd "$process" || continue
        other_database=$(find "$process/fd" -lname '*/member/snap/db' -printf %l -quit 2> /dev/null)
        [ -n "$other_database" ] || continue
        # A container sees the member's database under another path.
        [ "$process/root$other_database" -ef "$etcd_data_dir/member/snap/db" ] && continue
        # That comparison also fails if the process has just exited.
        [ -e "$process/root$other_database" ] || continue
        # If the member is running too, then this is another etcd.
        runs_on_own_data || return 0
    done
    return 1
}

# Say why no etcd runs on the member's data, and stop a launcher that could still do harm.
explain_start() {
    runs_on_own_data && return 0
    if is_data_served; then
        echo "A program that is not known as etcd has opened $etcd_data_dir, and was left running."
        echo "If it is etcd under another name, give its path as the setting program, and rerun."
        lower_barrier
        return 0
    fi
    echo "No etcd is running on $etcd_data_dir after this start command: $launcher_start"
    if runs_on_other_data; then
        # It could serve an empty cluster.
        echo "It has started etcd on $other_database instead. Running the stop command."
        stop_member "$launcher_stop" 10 20
    elif [ -n "$failures" ]; then
        # The launcher gets as far as etcd, which exits. So `watch_start` need not stop it.
        : 2> /dev/null > "$barrier/failed"
    elif owns_barrier; then
        echo "The launcher cannot reach the other members' client ports during a start," \
            "so it must not wait for them."
        echo "If its script never adds or removes a member," \
            "list it in etcd.harmless_scripts to allow those connections."
        echo "Running the stop command."
        give_up_start "$launcher_stop"
    fi
    tail -c +$((earlier_output_bytes + 1)) "$launcher_output" | tail -n 3 | cut -c 1-300
    echo "If that command is wrong, set start_command in the inventory, and rerun."
} >&2

await_launched_member() {
    until holds; do
        require_data_kept || return 1
        if runs_on_other_data || has_start_failed || is_start_late; then
            show_failure
            explain_start
            return 1
        fi
        sleep 0.1
    done
    lower_barrier
    # The etcd that is now running may have created new data.
    require_data_kept
}
