# shellcheck shell=bash
# Report the progress of a command. watch.py describes the three functions that scripts call.
#
# The watched command sees the local variables here, which is why they have a prefix.

# Progress goes to the script's own error stream, even while a caller redirects that of a command.
[ -n "${rq_report-}" ] || exec {rq_report}>&2

rq_watch() {
    local rq_title=$1 rq_total=${2:-0} rq_measure=$3
    local rq_pipe rq_code=0
    shift 3
    # The reporter is started as an orphan, so that a `wait` in the script ignores it.
    exec {rq_pipe}> >(
        exec > /dev/null 2>&1
        # The script's own options must not end the reporter when a measurement fails.
        set +eu
        # The input is named, because a background job may otherwise get /dev/null instead of the
        # pipe.
        { rq_report_progress; } <&0 &
    )
    # A child that inherited the pipe would keep the reporter running.
    "$@" {rq_pipe}>&- || rq_code=$?
    exec {rq_pipe}>&-
    return "$rq_code"
}

# This waits on its input instead of sleeping, so it ends as soon as the pipe closes, and never
# delays the result. A command that takes less than a second is not measured.
rq_report_progress() {
    local rq_now rq_last=0
    # An exit code above 128 means that `read` has timed out.
    while read -r -t 1; [ $? -gt 128 ]; do
        rq_now=$(eval "$rq_measure")
        # Neither a failed measurement nor an unchanged amount may extend the deadline.
        [ "$rq_now" -gt 0 ] || continue
        [ "$rq_now" != "$rq_last" ] || continue
        # A line on this descriptor restarts the deadline. STALL_GUARD in watch.py opens it.
        [ -z "${rq_alive-}" ] || echo >&"$rq_alive"
        echo "requorum-progress $rq_now $rq_total $rq_title" >&"$rq_report"
        rq_last=$rq_now
    done
    # Only a task whose progress was reported has to be ended.
    [ "$rq_last" = 0 ] || echo "requorum-progress end $rq_total $rq_title" >&"$rq_report"
}

rq_size() {
    local path=$1
    du -scb -- "$path" "$path.part" | tail -n 1 | cut -f 1
}

# Print the most bytes that one descendant of a process has read.
rq_read() {
    local ancestor=$1
    # A process's name may contain spaces, so its parent is counted from the closing parenthesis.
    cat /proc/[0-9]*/stat | awk -v top="$ancestor" '
        { pid = $1; sub(/.*\) /, ""); parent[pid] = $2 }
        END {
            for (pid in parent)
                for (up = parent[pid]; up in parent; up = parent[up])
                    if (up == top) print "/proc/" pid "/io"
        }
    ' | xargs -r cat | sed -n 's/^rchar: //p' | sort -n | tail -n 1
}

rq_watch_size() {
    # shellcheck disable=SC2034  # The measure uses the path.
    local rq_title=$1 rq_total=$2 rq_path=$3
    # shellcheck disable=SC2016  # The reporter expands the measure.
    rq_watch "$rq_title" "$rq_total" 'rq_size "$rq_path"' "${@:4}"
}

rq_watch_read() {
    # shellcheck disable=SC2034  # The measure uses the process ID.
    local rq_title=$1 rq_total=$2 rq_top=$BASHPID
    # shellcheck disable=SC2016  # The reporter expands the measure.
    rq_watch "$rq_title" "$rq_total" 'rq_read "$rq_top"' "${@:3}"
}
