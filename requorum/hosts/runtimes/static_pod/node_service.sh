# shellcheck shell=bash
# Deal with a node service of OpenShift that does not act on a change of etcd's manifest.

# These come from changes.py.
: "${pod_term_seconds=}" "${pod_kill_seconds=}"

require_node_service() {
    local node_unit=$1 state
    systemctl is-active -q "$node_unit" && return 0
    state=$(systemctl show "$node_unit" -p ActiveState | cut -d= -f2)
    echo "$node_unit is $state. Only this service starts and stops static pods. Run:" >&2
    printf '  %s\n' "systemctl start $node_unit" "journalctl -u $node_unit" >&2
    return 1
}

# Send SIGTERM and later SIGKILL, once each, to processes that have outlived their manifest.
# The arguments are the seconds since its change, and then the process IDs. The caller's variable
# `last_signal`, which is empty at first, remembers what was sent.
#
# A node service that has not reached an API server since it started stops no pod ("skipping delete
# because sources aren't ready yet", Kubernetes issue 59275), and without a quorum no API server
# starts. It does not restart such a pod either.
signal_late() {
    local waited=$1
    shift
    if [ -z "$last_signal" ] && ((waited >= pod_term_seconds)); then
        last_signal=TERM
    elif [ "$last_signal" = TERM ] && ((waited >= pod_kill_seconds)); then
        last_signal=KILL
    else
        return 0
    fi
    echo "etcd is still running $waited s after its manifest changed. Sending SIG$last_signal."
    kill -s "$last_signal" "$@" 2> /dev/null
}
