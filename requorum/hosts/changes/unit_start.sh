# shellcheck shell=bash
# Start etcd's unit, wait until etcd is ready, and remove the force and the fence.
#
# It needs start_log.sh, start_deadline.sh, and `holds`, which succeeds once etcd is ready.

: "${starting_unit=}"
# `holds` sets this to the unit's ActiveState, which spares each poll a second query.
: "${state=}"

launch_etcd_unit() {
    # After a crash loop, systemd's start limit would refuse the start.
    systemctl reset-failed "$starting_unit" 2> /dev/null
    systemctl start --no-block "$starting_unit" || return 1
    begin_start_wait
}

has_unit_failed() {
    [ "$state" = ActiveState=failed ]
}

await_etcd_unit() {
    local job_seconds=$1
    # Join the start job, so that systemd reports its end without polling. The loop checks the result.
    timeout --foreground "$job_seconds" systemctl start "$starting_unit" 2> /dev/null
    until holds; do
        if has_unit_failed || has_start_failed || is_start_late; then
            show_failure
            return 1
        fi
        sleep 0.1
    done
    return 0
}

# `holds` succeeds here as soon as etcd has a process.
await_etcd_process() {
    until holds; do
        if has_start_failed || is_start_late; then
            show_failure
            return 1
        fi
        sleep 0.05
    done
}

# Remove those of the files that exist.
remove_force_and_fence_files() {
    local files directories
    mapfile -t files < <(ls -d "$@" 2> /dev/null)
    [ "${#files[@]}" -gt 0 ] || return 0
    mapfile -t directories < <(dirname "${files[@]}")
    # Without the flush, a power loss could bring the fence back.
    rm -f "${files[@]}" && sync "${directories[@]}"
    # A directory goes only if it is empty now.
    rmdir "${directories[@]}" 2> /dev/null
    systemctl daemon-reload
}
