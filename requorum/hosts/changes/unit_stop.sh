# shellcheck shell=bash
# Stop etcd's unit. It needs `close_stalled`, and `holds`, which succeeds once etcd has stopped.

: "${stopping_unit=}"

# Print what is left of etcd. apply.sh also calls this function if the change fails.
found() {
    local comm
    systemctl show "$stopping_unit" -p ActiveState -p SubState
    # shellcheck disable=SC2013  # These paths contain no spaces.
    for comm in $(grep -lx etcd /proc/[0-9]*/comm 2> /dev/null); do
        echo "process ${comm//[!0-9]/}: $(grep ^State: "${comm%comm}status" 2>&1)"
    done
}

# Both times are seconds since SIGTERM. The further arguments are the command that kills etcd.
stop_etcd_unit() {
    local kill_after=$1 fail_after=$2
    local stop_begun has_killed=''
    shift 2
    # A blocking stop would wait for the unit's TimeoutStopSec, which can be infinite.
    systemctl stop --no-block "$stopping_unit" || return 1
    stop_begun=$SECONDS
    until holds; do
        if [ -z "$has_killed" ] && ((SECONDS - stop_begun > kill_after)); then
            echo "etcd is still running $kill_after s after SIGTERM. Sending SIGKILL."
            "$@"
            has_killed=yes
        elif ((SECONDS - stop_begun > fail_after)); then
            # shellcheck disable=SC2046  # Word splitting joins the details into one line.
            echo "$stopping_unit or an etcd process is still running" \
                "$fail_after s after SIGTERM:" $(found) >&2
            echo "State D means that a disk is not responding." \
                "Stop an etcd outside the unit by hand." >&2
            return 1
        fi
        close_stalled
        sleep 0.05
    done
}
