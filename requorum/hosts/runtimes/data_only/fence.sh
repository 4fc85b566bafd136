# shellcheck shell=bash
# Place and remove the fence, and notice a launcher that removes it or the member's data.
# changes.py explains how the fence works. This needs launcher.sh.

# These come from facts/preamble.py.
: "${etcd_fence=}" "${etcd_data_dir=}" "${etcd_wal_dir=}" "${etcd_user=}"
: "${etcd_engine=}" "${etcd_container=}" "${etcd_definition_files=}"
# The first comes from launcher.sh, and the others from changes.py.
: "${stopped_note=}" "${fence_text=}" "${deletion_note=}"

# Change to the directory that a mount hides. This must run in a mount namespace of its own.
enter_hidden_directory() {
    local mount_point=$1
    # The next mount would otherwise propagate to the host.
    mount -n --make-rprivate / || return
    # A bind mount of the parent leaves out the mounts below it.
    mount -n --bind "${mount_point%/*}/" /mnt || return
    cd "/mnt/${mount_point##*/}" || return
}

# If the data is on a disk of its own, call a function in the directory that its mount hides. A
# launcher would start etcd in that directory after a boot without the disk. The function runs in
# another bash, and gets the fence's path from there.
beneath_mount() {
    local action=$1 fence mount_point functions
    fence=$(readlink -m "$etcd_fence")
    mount_point=$(findmnt -n -o TARGET -T "${fence%/*}" | tail -n 1)
    # The root file system hides no directory.
    [[ $mount_point == /?* ]] || return 0
    functions=$(declare -f enter_hidden_directory "$action")
    # shellcheck disable=SC2016  # The other bash expands its arguments.
    unshare --mount -- bash -c "$functions"'; enter_hidden_directory "$1" && "$2" "$3"' \
        - "$mount_point" "$action" "${fence#"$mount_point"/}"
}

place_hidden_fence() {
    local path=$1
    mkdir -p "$(dirname "$path")" && dd if=/dev/null of="$path" conv=notrunc,fsync status=none
}

remove_hidden_fence() {
    local path=$1
    rm "$path" && rmdir -p "$(dirname "$path")"
}

place_fence() {
    rm -f "$stopped_note"
    # A failure is ignored, because the hidden directory may be read-only.
    beneath_mount place_hidden_fence
    (set -o noclobber && echo "$fence_text" > "$etcd_fence")
    # On a full disk the text cannot be written, but an empty file is enough.
    [ -f "$etcd_fence" ] && sync "$etcd_fence" "$etcd_data_dir"
}

remove_fence() {
    [ -f "$etcd_fence" ] || return 0
    beneath_mount remove_hidden_fence 2> /dev/null
    rm -f "$etcd_fence" && sync "$etcd_data_dir"
}

name_scripts() {
    if [ -n "$etcd_engine" ]; then
        timeout 10 "$etcd_engine" container inspect \
            -f '{{.Path}} in the container {{.Name}}' "$etcd_container"
    else
        echo "${etcd_definition_files//$'\n'/, }"
    fi 2> /dev/null
}

# Fence the stopped member again, because its launcher has removed something, and fail.
# The caller names the launcher's scripts if it knows them.
report_deletion() {
    local removed=$1 scripts=${2:-$(name_scripts)}
    local finding="etcd's launcher has removed $removed."
    finding+=" Look at ${scripts:-what the start command runs}."
    # The launcher may have removed the whole directory, in which the fence has to be.
    [ -d "$etcd_data_dir" ] || install -d -m 700 -o "${etcd_user:-root}" "$etcd_data_dir"
    place_fence
    mkdir -p "${deletion_note%/*}" && echo "$finding" > "$deletion_note" && sync "$deletion_note"
    echo "$finding"
    echo "The launcher was stopped, and the fence is back. Do not start it." \
        "Change it so that it removes nothing there."
    echo "Requorum does not continue until you have also removed $deletion_note."
    return 1
} >&2

# Open the WAL's directory for `is_data_kept`, if the member has a WAL. An open directory keeps its
# inode, so a new one cannot be taken for the old one.
watch_data() {
    watched_wal=''
    if compgen -G "$etcd_wal_dir/*.wal" > /dev/null; then
        exec {watched_wal}< "$etcd_wal_dir"
    fi
}

is_data_kept() {
    [[ -z $watched_wal || $etcd_wal_dir -ef /proc/$BASHPID/fd/$watched_wal ]]
}

# Call `stop_member` with these arguments, and fail if the stop has removed the data or the fence.
stop_fenced_member() {
    watch_data
    stop_member "$@" || return 1
    if ! is_data_kept; then
        report_deletion "the member's data in $etcd_data_dir when etcd stopped"
    elif [ ! -f "$etcd_fence" ]; then
        report_deletion "the fence $etcd_fence"
    fi
}
