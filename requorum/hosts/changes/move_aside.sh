# shellcheck shell=bash
# Move a member's files into a pass. It needs data_dir.sh, and `movable`, which lists those files.

move_data_aside() {
    local data_dir=$1 aside=$2
    local part
    if [ ! -d "$data_dir" ]; then
        echo "$data_dir does not exist" >&2
        return 1
    fi
    is_movable "$data_dir" || return 1
    # An interrupted pass is continued, so that the member's files stay together.
    part=$(passes "$aside" | grep -m 1 part) || part=$(next_pass "$aside").part
    mkdir_like "$data_dir" "$(dirname "$aside")" "$aside" "$aside/$part" || return 1
    movable "$data_dir" -print0 |
        rq_watch_size "Move the data aside" 0 "$aside/$part" move_into "$aside/$part" || return 1
    for part in $(passes "$aside" | grep part); do
        mv -nT "$aside/$part" "$aside/${part%.part}" || return 1
    done
    sync "$data_dir"
}
