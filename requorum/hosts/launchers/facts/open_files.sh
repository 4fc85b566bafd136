# shellcheck shell=bash
# Find the files that etcd has open although they are no longer in its configured directories.
# A process is given as /proc/PID. Inodes are compared, because a container has its own mounts.

: "${etcd_data_dir=}" "${etcd_wal_dir=}"

has_open() {
    local process=$1 file=$2 digits descriptor
    # Try the low descriptors first, because the many others are mostly sockets.
    for digits in '?' '??' '*'; do
        # shellcheck disable=SC2231  # `digits` is a pattern.
        for descriptor in "$process"/fd/$digits; do
            [ "$descriptor" -ef "$file" ] && return 0
        done
    done
    return 1
}

# Set `held` to "DESCRIPTOR PATH//" for each such file, and succeed if there is one.
find_displaced_files() {
    local process=$1 database=${etcd_data_dir%/}/member/snap/db descriptor path expected
    local segments=("$etcd_wal_dir"/*.wal)
    held=
    # etcd deletes old segments itself, so check the newest. A healthy host returns here, without
    # starting a process.
    if has_open "$process" "$database" && has_open "$process" "${segments[@]: -1}"; then
        return 1
    fi
    while read -r descriptor path; do
        expected=${path%' (deleted)'}
        case $expected in
            */db) expected=$database ;;
            *) expected=$etcd_wal_dir/${expected##*/} ;;
        esac
        [ "$process/fd/$descriptor" -ef "$expected" ] && continue
        # If the kernel's path does not lead to the file, its disk was unmounted or mounted over.
        if [[ $path != *' (deleted)' && ! $process/fd/$descriptor -ef $path ]]; then
            path+=' (not seen from the host)'
        fi
        held+="$descriptor $path//"
    done < <(find "$process/fd" -type l -printf '%f %l\n' 2> /dev/null |
        grep -E '/(snap/db|[0-9a-f-]+\.wal)( \(deleted\))?$')
    [ -n "$held" ]
}

# Set `held` for `parse_open_files` in process.py.
only_open() {
    local process=$1
    held=
    # Until the settings have been read, there is nothing to compare with.
    [ -n "$etcd_data_dir" ] || return 0
    # Check twice: etcd briefly looks like this when it receives a snapshot or opens a new segment.
    if find_displaced_files "$process"; then
        sleep 0.3
        find_displaced_files "$process"
    fi
    return 0
}
