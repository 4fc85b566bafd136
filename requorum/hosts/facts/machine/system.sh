# shellcheck shell=bash
# Inspect the machine under a member. `Machine` in system.py explains the KEY=VALUE lines.
#
# In a list, // follows each path, and / follows each name. Builtins are used wherever possible,
# because starting a process is slow on a busy host. `command` in system.py loads what this needs.

: "${etcd_data_dir=}" "${etcd_wal_dir=}" "${etcd_fence=}" "${etcd_image=}"
: "${backup=}" "${backup_stem=}" "${aside_prefix=}" "${master_config=}"

# `data` is empty if the data directory is unknown, and also if it is the root directory.
data=${etcd_data_dir%/}
data_or_root=${data:-${etcd_data_dir:+/}}
wal=${etcd_wal_dir:-$data/member/wal}

# Set `near` to a directory, or to its nearest existing parent.
nearest() {
    near=$1
    while [ ! -d "$near" ]; do
        if [[ $near == */* ]]; then
            near=${near%/*}
            near=${near:-/}
        else
            near=.
        fi
    done
}

print_machine_identity() {
    local machine='' boot='' name='' uptime
    {
        read -r machine < /etc/machine-id
        read -r boot < /proc/sys/kernel/random/boot_id
        read -r name < /proc/sys/kernel/hostname
    } 2> /dev/null
    echo "uid=$EUID"
    echo "hostname=$name"
    echo "machine=$machine"
    echo "boot=$boot"
    echo "clock=$(date +%s.%N)"
    read -r uptime _ < /proc/uptime && echo "uptime=$uptime"
}

# Set `shown` to the unit's properties, each after a newline, and `user` to its user.
read_unit_user() {
    # systemd 219 has no DynamicUser. It then fails, but prints the other properties.
    shown=$'\n'$(show_unit -p ExecStart -p User -p LoadState -p Group -p SupplementaryGroups -p DynamicUser)
    user=
    if [[ $shown == *$'\n'User=* ]]; then
        user=${shown#*$'\n'User=}
        user=${user%%$'\n'*}
    fi
}

print_machine_directories() {
    local segment_count dangling_link='' disk_source disk_mount_point
    if [ -e "$master_config" ]; then
        echo master=yes
    fi
    print_free_space data_free "${data:-/var/lib/etcd}"
    print_data_size
    print_data_entries
    print_wal_times "$wal"
    print_foreign_owner
    print_backup_place
    print_partial_copies
    print_listing_error
    print_data_elsewhere
    if [ -s "$data/member/snap/db" ]; then
        echo database=yes
    else
        echo database=
    fi
    print_unwritable "$dangling_link"
    print_saved_segments
}

# It also sets `disk_source` and `disk_mount_point`.
print_free_space() {
    local key=$1 directory=$2 bytes=''
    nearest "$directory"
    {
        read -r _
        read -r disk_source _ _ bytes _ disk_mount_point
    } < <(df -P -B1 "$near")
    echo "$key=$bytes"
}

# It also sets `wal_needed` to the system directories in a separate WAL directory.
print_data_size() {
    local data_needed='' used=0 size
    wal_needed=
    if [ -n "$data_or_root" ]; then
        data_needed=$(needed_in "$data_or_root")
    fi
    if [[ $wal/ != "$data"/* ]]; then
        wal_needed=$(needed_in "$wal" ${data:+"$data"})
    fi
    echo "data_needed=${data_needed//$'\n'///}"
    echo "wal_needed=${wal_needed//$'\n'///}"
    # With system directories inside, du would walk through much of the host.
    if [ -z "$data_needed$wal_needed" ]; then
        # Each of these directories is named, because each may be a link. du counts none twice.
        while read -r size _; do
            used=$((used + size))
        done < <(du -s -D -B1 --exclude="$backup_stem*" \
            "$data" "$data"/member{,/snap} "$wal" 2> /dev/null)
    fi
    echo "data_used=$used"
}

# It also sets `segment_count`.
print_data_entries() {
    local path segments entries='' aside='' wal_entries=''
    if [ -d "$data_or_root" ]; then
        echo data_there=yes
    else
        echo data_there=
    fi
    shopt -s nullglob dotglob
    segments=("$wal"/*wal)
    segment_count=${#segments[@]}
    if [ -n "$data" ]; then
        for path in "$data"/*; do
            # A directory that has only the fence counts as empty.
            [ "$path" = "$etcd_fence" ] || entries+=${path##*/}/
        done
        # Each pass of a move has a numbered directory. Those of a separate WAL are in `log`.
        for path in "$data/$aside_prefix"*/{,log/}[0-9]*; do
            path=${path#"$data/$aside_prefix"}
            aside+=${path%/*}//
        done
    fi
    if [[ $wal/ != "$data"/* ]]; then
        for path in "$wal"/*; do
            wal_entries+=${path##*/}/
        done
    fi
    shopt -u nullglob dotglob
    echo "data_entries=$entries"
    echo "wal_entries=$wal_entries"
    echo "data_aside=$aside"
    echo "data_wal=$segment_count"
}

print_foreign_owner() {
    local path
    # Apart from `member`, what is in the data directory need not be etcd's.
    path=$(find_foreign_file "$data" -maxdepth 0)
    path=${path:-$(find_foreign_file "$data/member" "$data/member/snap" "$wal")}
    echo "data_foreign=$path"
    if [ -n "$path" ]; then
        stat -Lc 'data_access=owner %U:%G, mode %a' "$path"
    fi
}

# Print the first path that etcd's user does not own, or that its owner cannot use.
find_foreign_file() {
    local other_owner=()
    # A masked or missing unit does not report its user, so the expected owner is unknown.
    if [[ $shown == *$'\n'LoadState=loaded* ]]; then
        other_owner=('!' -user "${user:-root}" -o)
    fi
    # requorum.tmp is left by an interrupted change, and is not etcd's file.
    # The owner of a symlink does not matter, only that of its target.
    find -H "$@" ! -name requorum.tmp ! -type l \
        \( "${other_owner[@]}" ! -perm -u=rw -o -type d ! -perm -u=x \) -print -quit 2> /dev/null
}

print_backup_place() {
    local real_backup directory enclosing=''
    print_free_space backup_free "$backup"
    # Several hosts may share a directory on SMB or NFS.
    case $disk_source in
        # This server has the same name everywhere, but is local to each host.
        localhost:* | 127.*) ;;
        //* | [!/]*:/*)
            real_backup=$(readlink -m -- "$backup")
            echo "backup_remote=$disk_source${real_backup#"${disk_mount_point%/}"}"
            ;;
    esac
    # A backup inside one of etcd's directories would be copied or moved with that directory.
    if [ -n "$data" ]; then
        {
            read -r real_backup
            while read -r directory; do
                [[ $real_backup/ != "$directory"/* ]] || enclosing=$directory
            done
        } < <(readlink -m -- "$backup" "$wal" "$data" /etc/etcd)
    fi
    echo "backup_inside=$enclosing"
}

print_partial_copies() {
    local path listed=''
    for path in "$backup"/etcd-*.part "$backup"/etcd-snapshot-*/*.part "$backup"/etcd-scratch-*; do
        [ ! -e "$path" ] || listed+=$path//
    done
    echo "half_copies=$listed"
}

# A directory that cannot be listed must not be taken for an empty one. A missing one is no error.
print_listing_error() {
    local line error=''
    while read -r line; do
        if [[ -n $line && $line != *'No such file or directory'* ]]; then
            error=$line
            break
        fi
    done < <(ls -A "$data/" "$wal/" 2>&1 > /dev/null)
    echo "data_error=$error"
}

# Print the signs that the member's data is not what its directory shows. Set `dangling_link`.
print_data_elsewhere() {
    local nearby='' may_be_new=''
    # Each of these is named, because `member` and its entries may be links to other disks.
    echo "unmounted=$(unmounted "$data" "$data/member/snap" "$wal")"
    if [ -n "$data" ]; then
        echo "mounted_within=$(mounted_within "$data" "$wal")"
        if [ "$segment_count" -eq 0 ]; then
            dangling_link=$(led_away "$data" "$wal")
        fi
        # etcd creates one segment when it starts empty. A second one means that it was written to.
        if [ "$segment_count" -le 1 ]; then
            may_be_new=yes
            nearby=$(near_by "$data" "$wal" "$backup")
        else
            echo "sibling_data=$(unused_data_in "$data" "${data%/*}" /var/lib/etcd)"
        fi
    fi
    echo "led_away=$dangling_link"
    echo "near_by=$nearby"
    if [[ -n $may_be_new && -n $etcd_image ]]; then
        echo "volume_data=$(unused_volume_data "$data")"
    fi
}
