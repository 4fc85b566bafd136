# shellcheck shell=bash
# Replay a WAL in a prepared sandbox. Needs `rq_watch_size`, and `run_replaying_etcd`, which runs
# the sandbox etcd until it stops.

# These are the sandbox's directory, and its time limit in seconds.
: "${scratch=}" "${limit=}"

# If memory runs out, the kernel must kill the sandbox before the host's member.
make_replay_expendable() {
    echo 1000 > /proc/self/oom_score_adj
}

# Save the WAL from standard input.
receive_replay_wal() {
    local size=$1 file=$scratch/wal
    # shellcheck disable=SC2094  # Only the size of the file is read.
    rq_watch_size "Upload the WAL" "$size" "$file" cat > "$file" || return 1
    # To `cat`, a dropped connection looks like the end of the input.
    if [ "$(stat -c %s "$file")" != "$size" ]; then
        echo "only a part of the WAL arrived" >&2
        return 1
    fi
}

# Let etcd apply the received WAL. Move its database to `result_path`, and print the size.
replay_received_wal() {
    local segment_name=$1 result_path=$2 replayed_database=$scratch/data/member/snap/db
    mv -f "$scratch/wal" "$scratch/data/member/wal/$segment_name" || return 1
    rq_watch_size "Write the replayed database" 0 "$replayed_database" run_replaying_etcd
    case $? in
        0) ;;
        124)
            echo "the sandbox etcd did not finish within $limit s" >&2
            return 1
            ;;
        137)
            echo "the sandbox etcd was killed, for lack of memory or after $limit s" >&2
            return 1
            ;;
        *)
            # Without a log, etcd has not even started.
            [ -f "$scratch/log" ] || return 1
            # Newer versions exit with an error even after a complete replay. So the error is only
            # passed on, and the control node judges the database.
            grep -E -m 5 'panic|fatal|C \|' "$scratch/log" >&2 || tail -n 3 "$scratch/log" >&2
            ;;
    esac
    mv "$replayed_database" "$result_path" || return
    stat -c %s "$result_path"
}
