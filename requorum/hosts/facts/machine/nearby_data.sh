# shellcheck shell=bash
# Find a member's data when it is not in the configured place. In a list, // follows each path.
#
# `near_by` and `unused_data_in` need `is_open_in_etcd`. `near_by` also needs `is_own_etcd`.

: "${nearby_seconds=}" "${nearby_levels=}" "${backup_stem=}" "${unwanted_mark=}"

# Succeed if the operator has decided against a `member` directory, and no etcd has used it since.
is_unwanted() {
    [[ $1/$unwanted_mark -nt $1/snap/db ]]
}

# Print the first dangling link on the way to the data or the WAL, as "LINK -> TARGET".
# Call it only if no WAL segment was found.
led_away() {
    local data=$1 wal=$2 link
    for link in "$data" "$data/member" "$data/member/snap" "$wal"; do
        [ -L "$link" ] || continue
        # If a database exists, a WAL link to an empty directory also counts, because its disk may
        # not be mounted.
        if [ ! -e "$link" ] || [[ $link == "$data/member/wal" && -s $data/member/snap/db ]]; then
            echo "$link -> $(readlink -m "$link")"
            return
        fi
    done
}

# List the mount points in the data directory, and at or in a separate WAL directory. A recovery
# cannot move them. Each is given as a path below the configured directory.
mounted_within() {
    local data=$1 wal=$2 real_data real_wal line mount_point listed='' lines=()
    {
        read -r real_data
        read -r real_wal
    } < <(readlink -m -- "$data" "$wal")
    # etcd replaces the link itself, so what is mounted at its target does not matter.
    if [ -L "$wal" ]; then
        real_wal=$real_data
    fi
    # If it were read line by line, the kernel would regenerate the list for each read.
    mapfile -t lines < /proc/self/mountinfo
    for line in "${lines[@]}"; do
        # The mount point is the fifth field, in which a space is written as \040.
        line=${line#* * * * }
        printf -v mount_point %b "${line%% *}"
        case $mount_point/ in
            # Neither the data directory itself nor data that is already aside has to move.
            "$real_data"/ | "$real_data/$backup_stem"*) continue ;;
            "$real_data"/*) mount_point=$data${mount_point#"$real_data"} ;;
            "$real_wal"/*) mount_point=$wal${mount_point#"$real_wal"} ;;
            *) continue ;;
        esac
        [[ //$listed == *"//$mount_point//"* ]] || listed+=$mount_point//
    done
    printf %s "$listed"
}

# List the other `member` directories near the data directory.
# Add the line `near_cut=yes` if the search timed out.
near_by() {
    local data=$1 wal=$2 backup=$3 file member listed='' timeout_note=''
    # There may be a WAL in the default place, although `wal-dir` points elsewhere.
    if [[ ! $data/member/wal -ef $wal ]] && compgen -G "$data/member/wal/*.wal" > /dev/null; then
        listed=$data/member/wal//
    fi
    while read -r file; do
        if [ "$file" = cut ]; then
            timeout_note=$'\nnear_cut=yes'
            continue
        fi
        member=${file%/snap/db}
        member=${member%/wal/*}
        # These are the member's own files. Any of the three directories may be a link.
        [[ ${file%/*} -ef $data/member/snap || ${file%/*} -ef $wal ]] && continue
        [[ $member -ef $data/member ]] && continue
        [[ //$listed == *"//$member//"* ]] && continue
        # Data that another application's etcd has open is not this member's.
        is_open_in_etcd "$member/snap/db" is_own_etcd && continue
        # If the member has lost its own data, unwanted data may be all that is left.
        [[ -s $data/member/snap/db ]] && is_unwanted "$member" && continue
        listed+=$member//
    done < <(search_nearby_files "$data" "$backup" | sort)
    printf %s "$listed$timeout_note"
}

# List the `member` directories that no etcd uses, directly in these directories or one level below.
# Unlike `near_by`, this is quick enough for every survey.
unused_data_in() {
    local database member
    # shellcheck disable=SC2016  # The inner bash expands these. A directory may be a mount that hangs.
    timeout -k 1 2 bash -c 'for root; do
        printf "%s\n" "$root"/{,*/}member*/snap/db
    done' list "$@" | sort -u | while IFS= read -r database; do
        member=${database%/snap/db}
        [[ -s $database && $member != */"$backup_stem"* && $member != */openshift-backup-restore-* ]] || continue
        if ! is_unwanted "$member" && ! is_open_in_etcd "$database"; then
            printf '%s//' "$member"
        fi
    done
}

# Print the databases and WAL segments, and then `cut` if the time ran out.
# Skip data that was moved aside, backups, and the stores of container engines.
search_nearby_files() {
    local data=$1 backup=$2 parent=${1%/*}
    # The last pattern finds /var/lib/etcd.old for /var/lib/etcd/default.
    timeout "$nearby_seconds" find -H "$data" /var/lib/etcd "${parent:-/}" "${parent:-$data}"[._-]* \
        -xdev -mindepth 1 -maxdepth "$nearby_levels" \
        \( -name "$backup_stem*" -o -path "$backup" \
        -o -name docker -o -name containers -o -name kubelet \) -prune \
        -o -type f -size +0 \( -path '*/snap/db' -o -path '*/wal/*.wal' \) -print 2> /dev/null
    if [ $? -eq 124 ]; then
        echo cut
    fi
}
