# shellcheck shell=bash
# The functions of `BackUpV2`. Needs optional.sh, `ctl2`, `read2` and the sandbox's `clean`.
# changes.py defines `list_copy`, which starts a sandbox on a copy of the data and saves its keys.

# The backup is made in $part, and renamed to $v2_destination. $scratch is the sandbox's directory.
: "${part=}" "${v2_destination=}" "${scratch=}"
# If the keys were listed before the forced start, this is the directory with those lists.
: "${v2_earlier_lists=}"
# These are the names of the files in the backup. changes.py says what each contains.
: "${v2_copy_list=}" "${v2_before_list=}" "${v2_after_list=}" "${v2_unread=}" "${v2_checksums=}"
# This array is a command that flushes files, and that `xargs` can run.
: "${sync_program=}"
set -o pipefail

# Remove the unfinished backup, and fail.
drop() {
    rm -rf "$part"
    return 1
}

write_member_v2_keys() {
    local list=$part/$1
    read2 > "$list" && return 0
    # A list that exists is taken to be complete.
    rm -f "$list"
    return 1
}

try_listing_v2_member() {
    local name=$1
    optional "$v2_unread" "the member did not list its v2 keys" write_member_v2_keys "$name"
}

has_v2_sandbox_crashed() {
    grep -qsE 'panic|"level":"fatal"| C \|' "$scratch/log"
}

# List the keys of the member and of its copy. Fail if the run must not go on without a list.
collect_v2_lists() {
    local has_quorum=$1 serves_v2=$2
    if [ -n "$v2_earlier_lists" ]; then
        cp "$v2_earlier_lists"/* "$part"
        return
    fi
    if [ -n "$serves_v2" ]; then
        try_listing_v2_member "$v2_before_list"
    fi
    if [[ -n $serves_v2 && -n $has_quorum ]]; then
        # A commit index reaches the disk with the next entry. Both of these reads are such entries.
        # That of v3 comes first, because etcd 3.6 panics on a v2 request in the WAL.
        ctl alarm list > /dev/null 2>&1 || ctl2 ls --quorum / > /dev/null || return 1
    fi
    optional "$v2_unread" "the v2 keys of the copy could not be listed" list_copy
    # The forced start would crash in the same way, after the point of no return.
    if [[ -z $has_quorum && ! -f $part/$v2_copy_list ]] && has_v2_sandbox_crashed; then
        cat "$part/$v2_unread" >&2
        return 1
    fi
    if [ -n "$serves_v2" ]; then
        try_listing_v2_member "$v2_after_list"
    fi
    # With quorum, there is no copy of the data directory to fall back on.
    if [[ -n $has_quorum && ! -f $part/$v2_copy_list && ! -f $part/$v2_after_list ]]; then
        cat "$part/$v2_unread" >&2
        return 1
    fi
}

begin_v2_backup() {
    local has_quorum=$1 serves_v2=$2
    rm -rf "$part" || return 1
    mkdir -p "$(dirname "$v2_destination")" || return 1
    mkdir -m 0700 "$part" || return 1
    collect_v2_lists "$has_quorum" "$serves_v2" || drop
}

# Remove the sandbox, and give the backup its checksums and its name.
finish_v2_backup() {
    clean || return 1
    (
        cd "$part" || exit
        # shellcheck disable=SC2094  # `find` only leaves out that name.
        find . -type f ! -name "$v2_checksums" -print0 | sort -z |
            xargs -0 -r sha256sum > "$v2_checksums"
    ) || return 1
    find "$part" -type f -print0 | xargs -0 -r "${sync_program[@]}" || return 1
    mv -T "$part" "$v2_destination" || return 1
    sync "$(dirname "$v2_destination")" || return 1
    # Until now, a resumed run would have needed them.
    if [ -n "$v2_earlier_lists" ]; then
        rm -rf "$v2_earlier_lists"
    fi
}
