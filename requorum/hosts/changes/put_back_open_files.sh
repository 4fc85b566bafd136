# shellcheck shell=bash
# Freeze etcd, put back the files that it has open, and kill it.
#
# It needs put_back.sh, and `is_running` from the host lock.

# The ID and the start time of etcd's process.
: "${frozen_pid=}" "${frozen_started=}"
: "${put_snap=}" "${put_wal=}" "${put_staged=}"

is_frozen_etcd_alive() {
    is_running "$frozen_pid" "$frozen_started"
}

put_back_open_files() {
    # For each file's name, the path of this shell's own descriptor.
    local -A held=()
    # The directory with the Raft snapshots that belong to those files, if there is one.
    local raft_snapshots=''
    if ! is_frozen_etcd_alive; then
        echo "etcd (process $frozen_pid) has exited, so its open files cannot be saved" >&2
        return 1
    fi
    freeze_etcd || return 1
    hold_open_files || return 1
    # Without the database and at least one WAL segment, the copy could not replace the data.
    if [[ -z ${held[db]} || ${#held[@]} -lt 2 ]]; then
        echo "etcd has no database and WAL open" >&2
        return 1
    fi
    stage_data "${held[db]}" stage_held_files || return 1
    # Another etcd may have been started in its place, and be using the directories.
    if ! is_frozen_etcd_alive; then
        echo "etcd (process $frozen_pid) was killed meanwhile. Its files are saved in $put_staged" >&2
        return 1
    fi
    exchange_staged_data || return
    # Even during a clean stop, etcd could acknowledge writes that the copy lacks.
    kill -KILL "$frozen_pid" || return
    while is_frozen_etcd_alive; do
        sleep 0.02
    done
}

freeze_etcd() {
    # After a failure, etcd continues to run.
    trap '! is_frozen_etcd_alive || kill -CONT "$frozen_pid"' EXIT
    kill -STOP "$frozen_pid" || return 1
    # A thread that has not stopped yet may still be writing.
    while grep -qs '^State:.[RSD]' "/proc/$frozen_pid"/task/*/status; do
        sleep 0.02
    done
    return 0
}

# Print the descriptor and the path of the database, and of each open WAL segment.
list_open_data_files() {
    find "/proc/$frozen_pid/fd" -type l -printf '%f %l\n' |
        grep -E '/(db|[0-9a-f-]+\.wal)( \(deleted\))?$' | sort -rk 2
}

# Open etcd's files in this shell too, so that they outlive a kill by a liveness probe.
# This sets `held` and `raft_snapshots`.
hold_open_files() {
    local fd path name own_fd
    while read -r fd path; do
        name=${path%' (deleted)'}
        name=${name##*/}
        # Only one file can get this name in the copy, and nothing shows which is the right one.
        if [[ -n ${held[$name]} && ! ${held[$name]} -ef /proc/$frozen_pid/fd/$fd ]]; then
            echo "etcd has two files named $name open" >&2
            return 1
        fi
        exec {own_fd}< "/proc/$frozen_pid/fd/$fd" || return 1
        held[$name]=/proc/$$/fd/$own_fd

        # etcd does not keep its Raft snapshots open. They count only if they are next to a file
        # that it uses: either where that file is now, or in the configured directories.
        if [[ $path -ef ${held[$name]} && -d ${path%/*/*}/snap ]]; then
            raft_snapshots=${path%/*/*}/snap
        fi
        if [[ $put_snap/$name -ef ${held[$name]} || $put_wal/$name -ef ${held[$name]} ]]; then
            raft_snapshots=${raft_snapshots:-$put_snap}
        fi
    done < <(list_open_data_files)
}

stage_held_files() (
    local name kind
    shopt -s nullglob
    for name in "${!held[@]}"; do
        kind=wal
        [ "$name" != db ] || kind=snap
        stage_files "$kind" "${held[$name]}" || return 1
        # The copy is named after the descriptor's number.
        mv -T "$put_staged/$kind/${held[$name]##*/}" "$put_staged/$kind/$name" || return 1
    done
    [ -z "$raft_snapshots" ] || stage_files snap "$raft_snapshots"/*.snap
)
