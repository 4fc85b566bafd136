# shellcheck shell=bash
# Look for etcd's data on a host whose data directory may be unknown. This changes nothing.

# Print each database and WAL segment below the directories $2..., and `searched=yes` if that took at most $1 seconds.
# The layers of images are skipped. A member whose data is inside its container is refused once its settings are known.
find_data() {
    timeout -k 1 "$1" find -H "${@:2}" \
        \( -path /proc -o -path /sys -o -path /snap -o -path /usr/share -o -path /usr/src -o -path /usr/lib/modules \
        -o -path '/var/lib/*/overlay*' -o -path '/var/lib/containerd' -o -path /run/containerd \
        -o -name 'openshift-backup*' -o -name wal.tmp \) -prune \
        -o \( -path '*/snap/db' -o -name '????????????????-????????????????.wal' \) -size +0 -printf 'file=%p\n' \
        -o \( -name member -o -name 'etcd' -o -name '*.etcd' \) -xtype l -printf 'dangling=%p\n' 2> /dev/null
    (($? > 1)) || echo searched=yes
}

find_unmounted() {
    local place options
    while read -r _ place _ options _; do
        [[ $place == /* && $options != *noauto* ]] || continue
        printf -v place %b "$place"
        mountpoint -q "$place" || echo "unmounted=$place"
    done < <(grep -sv '^\s*#' /etc/fstab)
    systemctl list-unit-files --no-legend --type=mount 2> /dev/null | while read -r place options _; do
        [ "$options" != enabled ] || systemctl is-active --quiet -- "$place" ||
            systemctl show -p Where -- "$place" | sed 's/^Where=/unmounted=/'
    done
}
