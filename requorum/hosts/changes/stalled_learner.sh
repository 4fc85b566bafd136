# shellcheck shell=bash
# Notice a new learner that has stored a Raft snapshot and does not serve. See `StallRestart`.
#
# It needs `serves`, `etcd_lives`, `holds` and `has_learner_failed`.

# A glob without a match stays as it is, and then names no file.
has_glob_matched() {
    [ -e "$1" ]
}

# etcd stores the received database as *.snap.db, writes *.snap, flushes its WAL, and only then
# renames the database. A restart must not come before that.
has_stored_raft_snapshot() {
    local snap_dir=$1
    has_glob_matched "$snap_dir"/*.snap && ! has_glob_matched "$snap_dir"/*.snap.db
}

exit_if_learner_stalls() {
    local learner_snap_dir=$1 stall_seconds=$2 stall_exit_code=$3
    local stall_deadline=$((SECONDS + stall_seconds))
    # shellcheck disable=SC2034  # This is the timeout of `serves`. A stalled learner never answers.
    local serves_in=0.5s
    until has_stored_raft_snapshot "$learner_snap_dir"; do
        # Any other outcome is left to the start's own wait.
        if holds || has_learner_failed || ((SECONDS >= stall_deadline)); then
            return 0
        fi
        sleep 0.05
    done
    # Most learners stall, and a needless restart costs no more than a long wait for the answer.
    if etcd_lives && ! serves_in=0.1s serves; then
        echo "The learner has stored a Raft snapshot but does not serve." \
            "Restarting it to skip etcd's publish timeout."
        exit "$stall_exit_code"
    fi
}
