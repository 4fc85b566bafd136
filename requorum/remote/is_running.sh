# shellcheck shell=bash
# Recognize a process by its ID and its start time, because an ID alone may have been reused.

is_running() {
    local pid=$1 started=$2
    local stat
    { read -r stat < "/proc/$pid/stat"; } 2> /dev/null || return 1
    # After the name, which may contain spaces, the state is field 1 and the start time is field 20.
    # shellcheck disable=SC2086  # This splits the line into those fields.
    set -- ${stat##*) }
    # A zombie has exited, although it is still listed.
    [ "$1" != Z ] && [ "${20}" = "$started" ]
}
