# shellcheck shell=bash
# Start a copy of a member's data in the sandbox. trial.py defines two functions for this:
# `try_copy` prepares, fills and starts the sandbox, and `copy_for_trial` copies the data once.

# This is the sandbox's query, which waits until etcd has loaded the data. The copy is not forced,
# because that can fail on sound data. Without its peers, it gives up publishing after 5 s.
ask() {
    until grep -qE 'ready to serve client requests|publish error|failed to publish' log; do
        sleep 0.05
    done
}

print_trial_stamps() {
    local snap_dir=$1 wal_dir=$2
    stat -Lc '%n %s %y' "$snap_dir/db" "$wal_dir"/*.wal
}

# A copy of files that were changing could crash etcd although the member's data is sound.
copy_unchanging_data() {
    local snap_dir=$1 wal_dir=$2 stamps_before
    for _ in 1 2 3; do
        stamps_before=$(print_trial_stamps "$snap_dir" "$wal_dir")
        copy_for_trial || return 1
        [ "$stamps_before" = "$(print_trial_stamps "$snap_dir" "$wal_dir")" ] && return 0
    done
    echo "etcd kept changing its files while they were copied" >&2
    return 1
}

# Run `try_copy`, and remove the directories that it had to create above the sandbox.
run_start_trial() {
    local parent=$1 new_parents=() trial_status
    until [ -e "$parent" ]; do
        new_parents+=("$parent")
        parent=$(dirname "$parent")
    done
    try_copy
    trial_status=$?
    rmdir "${new_parents[@]}" 2> /dev/null
    return $trial_status
}
