# shellcheck shell=bash
# Look for etcd's data on a host whose data directory may be unknown. This changes nothing.

# Print each database and WAL segment below the directories that follow the time limit, and each
# dangling link that may have led to them. Print `searched=yes` if the search was complete.
find_data() {
    local seconds=$1
    shift
    # The layers of images are skipped. A member whose data is inside its container is refused once
    # its settings are known.
    local skipped=(
        -path /proc -o -path /sys -o -path /snap
        -o -path /usr/share -o -path /usr/src -o -path /usr/lib/modules
        -o -path '/var/lib/*/overlay*' -o -path /var/lib/containerd -o -path /run/containerd
        -o -name 'openshift-backup*' -o -name wal.tmp
    )
    local data_files=(-path '*/snap/db' -o -name '????????????????-????????????????.wal')
    local data_directories=(-name member -o -name etcd -o -name '*.etcd')
    timeout -k 1 "$seconds" find -H "$@" \( "${skipped[@]}" \) -prune \
        -o \( "${data_files[@]}" \) -size +0 -printf 'file=%p\n' \
        -o \( "${data_directories[@]}" \) -xtype l -printf 'dangling=%p\n' 2> /dev/null
    # find exits with 1 if any path is missing or unreadable. A higher status comes from `timeout`.
    if (($? <= 1)); then
        echo searched=yes
    fi
}

# Print the file systems that should be mounted but are not. The data may be on one of them.
find_unmounted() {
    local place options unit state
    while read -r _ place _ options _; do
        # Swap has no path, and `noauto` is not mounted at boot.
        [[ $place == /* && $options != *noauto* ]] || continue
        # fstab writes a space as \040.
        printf -v place %b "$place"
        mountpoint -q "$place" || echo "unmounted=$place"
    done < <(grep -sv '^\s*#' /etc/fstab)
    systemctl list-unit-files --no-legend --type=mount 2> /dev/null | while read -r unit state _; do
        if [ "$state" = enabled ] && ! systemctl is-active --quiet -- "$unit"; then
            systemctl show -p Where -- "$unit" | sed 's/^Where=/unmounted=/'
        fi
    done
}
