# shellcheck shell=bash
# Print the resolved path of each given directory, and the type and mount point of its file system.
# volatile.py parses that. A directory that does not exist is on the file system of its nearest parent.
print_mounts() {
    local real existing type mount_point
    while read -r real; do
        existing=$real
        while [ ! -d "$existing/" ]; do
            existing=${existing%/*}
        done
        {
            read -r _
            read -r _ type _ _ _ _ mount_point
        } < <(df -PT "$existing/" 2> /dev/null) || continue
        echo "mount=$real//$type $mount_point"
    done < <(readlink -m -- "$@")
}
