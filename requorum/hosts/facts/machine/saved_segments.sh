# shellcheck shell=bash
# Find the WAL segments that a recovery saved before it appended a commit record.
#
# A saved segment is named SEGMENT.OFFSET. It can be put back only if etcd has not run since.
# `committed_note` and `ran_suffix` are COMMITTED and RAN of system.py.

: "${data=}" "${wal=}" "${aside_prefix=}" "${committed_note=}" "${ran_suffix=}"

# Print the segment that can be put back, and the recoveries after whose record etcd has run.
print_saved_segments() {
    local saved segment offset recovery restorable='' least_offset='' ran_after=''
    for saved in "$data/$aside_prefix"*/wal{,"$ran_suffix"*}/*.wal.*[0-9]; do
        [ -f "$saved" ] || continue
        offset=${saved##*.}
        segment=$wal/${saved##*/}
        segment=${segment%.*}
        if is_segment_untouched "$saved" "$segment"; then
            # If two records were appended, the shorter saved segment is the one without either.
            [ "${least_offset:-$offset}" -lt "$offset" ] && continue
            restorable=$saved
            least_offset=$offset
        elif [ ! "$saved" -ef "$segment" ]; then
            # If both are links to one file, no record has been appended at all.
            recovery=${saved#"$data/$aside_prefix"}
            ran_after+="${recovery%%/*} "
        fi
    done
    echo "kept_log=$restorable"
    echo "ran_logs=$ran_after"
}

# Succeed if etcd has not written to a segment since the recovery replaced it.
is_segment_untouched() {
    local saved=$1 segment=$2 stamp noted_stamps
    stamp=$(stat -c '%i %y' "$segment" 2> /dev/null)
    noted_stamps=$(cat "${saved%/*}/$committed_note" 2> /dev/null)
    # The segment is gone.
    [ -n "$stamp" ] || return 1
    # A suffix on the directory `wal` records that etcd has run.
    [[ ${saved##*/wal} == /* ]] || return 1
    # It has the inode and the modification time that the recovery noted.
    [[ $'\n'$noted_stamps$'\n' == *$'\n'"$stamp"$'\n'* ]] && return 0
    # It is the file that the recovery wrote, and has been modified since.
    [ "${stamp%% *}" = "${noted_stamps%% *}" ] && return 1
    # If it is another file with the same content, the segment was put back onto a separate WAL
    # disk, and the saved copy remains.
    [ ! "$saved" -ef "$segment" ] && cmp -s "$saved" "$segment"
}
