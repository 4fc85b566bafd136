# shellcheck shell=bash
# Print the paths that a recovery must write to but cannot, each followed by //.
# It needs system.sh and read_only.sh, after `find_runtime`.

: "${data=}" "${wal=}" "${backup=}" "${near=}" "${master_config=}" "${pod_dir=}"
: "${etcd_config_files=}"

# The argument is the output of `led_away`.
print_unwritable() {
    local dangling_link=$1 unwritable='' config_files places=() place file
    mapfile -t config_files <<< "$etcd_config_files"
    find_places_to_write
    for place in "${places[@]}"; do
        is_listed_as_unwritable "$place" && continue
        # A dangling link in `member` is moved aside with it before anything is written there.
        [[ $place == "$data/member/wal" && $dangling_link == "$place -> "* ]] && continue
        check_place_to_write "$place"
    done
    # Not even root can replace an immutable file. On a joining host, that would only show after
    # its member was added.
    for file in "${config_files[@]}"; do
        is_listed_as_unwritable "${file%/*}" && continue
        is_packaged_file "$file" && continue
        if [[ -e $file && ! -w $file ]]; then
            unwritable+=$file//
            print_read_only_cause "$file" "$file"
        fi
    done
    echo "unwritable=$unwritable"
}

# Add the directories that a recovery writes in to `places`.
find_places_to_write() {
    local file
    for file in "${config_files[@]}"; do
        if [[ $file == /* ]] && ! is_packaged_file "$file"; then
            places+=("${file%/*}")
        fi
    done
    # A recovery also edits the endpoints of etcd's clients.
    for file in "$master_config" /etc/sysconfig/flanneld \
        /etc/kubernetes/manifests/kube-apiserver.yaml; do
        [ ! -e "$file" ] || places+=("${file%/*}")
    done
    # If it is missing, the run creates it.
    if [[ -e /run/lock || -L /run/lock ]]; then
        places+=(/run/lock)
    fi
    # A manifest is parked beside the kubelet's directory.
    if is_run_by_kubelet; then
        places+=("${pod_dir%/*}")
    fi
    if needs_unit_directory; then
        places+=(/etc/systemd/system)
    fi
    # The WAL is checked even inside the data directory, because `member` may be a link.
    places+=(/run /var/lib "${data:-/var/lib/etcd}" "$wal" "$backup")
}

needs_unit_directory() {
    # The fence is a drop-in there.
    has_own_unit && return 0
    edits_settings || return 1
    # Docker or the kubelet may have to be enabled, but an immutable system decides that itself.
    [ -w /etc/systemd/system ] || ! is_read_only_by_design /etc/systemd/system
}

# Add a place to `unwritable` if it is, and print the cause.
check_place_to_write() {
    local place=$1
    nearest "$place"
    if [ ! -w "$near" ]; then
        list_as_unwritable "$place"
        print_read_only_cause "$place" "$near"
    elif [[ ! -d $place && (-e $place || -L $place) ]]; then
        # A missing directory can be created, but not if a file or a dangling link has its name.
        list_as_unwritable "$place"
    fi
}

# Print that a place is read-only by design, or else its mount point if that is read-only.
print_read_only_cause() {
    local place=$1 existing=$2
    # No design keeps etcd from writing its data.
    if [[ $place != "$data" && $place != "$wal" ]] && is_read_only_by_design "$place"; then
        echo "read_only_by_design=$place"
        [ "$place" != "$backup" ] || echo backup_is_read_only=yes
        return
    fi
    findmnt -nro OPTIONS,TARGET -T "$existing" 2> /dev/null | tail -n 1 |
        sed -nE 's/^ro(,[^ ]*)? /read_only=/p'
}

list_as_unwritable() {
    local place=$1
    # If the data directory is listed, its subdirectories would only repeat that problem.
    if [[ -n $data && $place == "$data"/* ]] && is_listed_as_unwritable "$data"; then
        return 0
    fi
    unwritable+=$place//
}

is_listed_as_unwritable() {
    local path=$1
    [[ //$unwritable == *"//$path//"* ]]
}

# A packaged unit is overridden by a drop-in and never edited, so /usr may be read-only.
is_packaged_file() {
    local file=$1
    [[ $file == /usr/lib/* || $file == /lib/* ]]
}
