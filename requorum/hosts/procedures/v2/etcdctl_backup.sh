# shellcheck shell=bash
# Add the output of `etcdctl backup` to a v2 backup, as $part/data. Needs `tool`, and backup.sh,
# which explains the variables. `list_backup` starts a sandbox on that output and saves its keys.
: "${part=}" "${scratch=}" "${v2_earlier_lists=}"
: "${v2_copy_list=}" "${v2_backup_list=}" "${v2_unusable=}"

v2_backup_has_raft_snapshot() {
    compgen -G "$part/data/member/snap/*.snap" > /dev/null
}

# Back up the data that the sandbox has left.
etcdctl_backup() {
    local output
    if ! output=$(ETCDCTL_API=2 "$(tool etcdctl)" backup \
        --data-dir="$scratch/data" --backup-dir="$part/data" 2>&1); then
        if ! grep -iE -m 3 'fatal|panic|fail|error|no space' <<< "$output" >&2; then
            head -n 3 <<< "$output" >&2
        fi
        return 1
    fi
    # etcdctl 3.2 writes no database, and etcd does not start on a Raft snapshot without one.
    if [ ! -e "$part/data/member/snap/db" ] && v2_backup_has_raft_snapshot; then
        mv "$scratch/data/member/snap/db" "$part/data/member/snap/db"
    fi
}

# An etcd that ignores the backup's Raft snapshot starts without the keys in it.
require_raft_snapshot_loaded() {
    v2_backup_has_raft_snapshot || return 0
    grep -qE 'recovered (v2 )?store from snapshot' "$scratch/log" && return 0
    echo 'etcd ignores the Raft snapshot in it (etcd issue 9890)' >&2
    return 1
}

make_and_try_etcdctl_backup() {
    # If the keys were listed earlier, no sandbox has left any data in this script yet.
    if [ -n "$v2_earlier_lists" ]; then
        optional "$v2_unusable" "the sandbox etcd failed" list_copy || return 1
    fi
    optional "$v2_unusable" "etcdctl backup failed" etcdctl_backup || return 1
    optional "$v2_unusable" "its keys could not be listed" list_backup || return 1
    optional "$v2_unusable" "it is incomplete" require_raft_snapshot_loaded
}

add_etcdctl_backup() {
    # Without the keys of the copy, the output could not be verified.
    [ -f "$part/$v2_copy_list" ] || return 0
    if ! make_and_try_etcdctl_backup; then
        rm -rf "$part/data" "${part:?}/$v2_backup_list"
    fi
}
