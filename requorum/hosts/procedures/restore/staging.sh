# shellcheck shell=bash
# The staging directory, in which a restore or a bump prepares a member's new data.
# It is inside the data directory, and its name shows its stage (see hosts/facts/restore.py).
# Needs `has_selinux_labels` for SELinux.

# These are its paths while it is incomplete, and once it is complete.
: "${part=}" "${staged=}"
# This array is a command that flushes files, and that `find` can run.
: "${sync_program=}"

# Wait for a command that an earlier run has left working on $part. In the background it has no
# host lock. The turn lasts until this script ends.
take_staging_turn() {
    exec {staging_turn}< "${part%/*}" && flock "$staging_turn" 2> /dev/null
}

# Print something that every start of etcd on a data directory changes.
database_state() {
    local directory=$1
    stat -c '%s %y' "$directory/member/snap/db"
}

remove_earlier_staging() {
    rm -rf "$part" || return 1
    # It is renamed first, so that half-deleted data never counts as staged.
    if [ -e "$staged" ]; then
        mv -T "$staged" "$part" || return 1
    fi
    rm -rf "$part"
}

# Print UID:GID for etcd's files in a directory. The user is a name, an ID, or empty.
print_staging_owner() {
    local directory=$1 user=$2 user_id=
    if [ -n "$user" ]; then
        user_id=$(id -u "$user" 2> /dev/null)
    fi
    if [[ -n $user_id && $user_id != "$(stat -L -c %u "$directory")" ]]; then
        # etcd could not read files that belong to the directory's owner.
        echo "$user_id:$(id -g "$user")"
    elif [[ -z $user_id && $user =~ ^[0-9]+$ ]]; then
        # A container's user may have no account on the host, and so no known group.
        echo "$user:$(stat -L -c %g "$directory")"
    else
        stat -L -c %u:%g "$directory"
    fi
}

# Give $part etcd's owner, mode and SELinux label, flush it, and rename it to $staged.
finish_staging() {
    local user=$1 data_dir=${part%/*}
    chown -R "$(print_staging_owner "$data_dir" "$user")" "$part" || return 1
    chmod -R u+rwX,go= "$part" || return 1
    if has_selinux_labels; then
        chcon -R --reference="$data_dir/." "$part"
    fi
    find "$part" -exec "${sync_program[@]}" {} + || return
    mv -T "$part" "$staged" || return
    sync "$data_dir"
}
