# shellcheck shell=bash
# Move the first pass, which is the original data, back into the data directory.
#
# It needs data_dir.sh, `etcd_lives`, and `movable`, which lists a member's files.

# Whatever is in the way goes to passes in `displaced`. The functions below use these variables.
move_data_back() {
    local data_dir=$1 aside=$2 displaced=$3 backup_prefix=$4
    local original
    ! etcd_lives || {
        echo "etcd is running, so its data was not moved" >&2
        return 1
    }
    original=$aside/$(passes "$aside" | head -n 1)
    # Later passes go first. Otherwise a resumed move would take one of them for the original.
    displace_later_passes || return 1
    # If the pass is partial, the files in the data directory are the rest of it, and must stay.
    if [[ $original != *.part ]]; then
        displace_current_data || return 1
        mv -nT "$original" "$original.part" || return 1
        original=$original.part
    fi
    mkdir_like "$original" "$data_dir" || return 1
    displace_superseded_files || return 1

    # requorum.tmp is the incomplete copy that an interrupted move across file systems leaves.
    find "$original" -mindepth 1 -maxdepth 1 ! -name requorum.tmp -print0 |
        rq_watch_size "Move the data back" 0 "$data_dir" move_into "$data_dir" || return 1
    sync "$data_dir"
    rm -rf "$original/requorum.tmp"
    rmdir "$original" || return 1
    remove_empty_aside_directories
}

displace_later_passes() {
    local later
    for later in $(passes "$aside" | tail -n +2); do
        mkdir_like "$original" "$(dirname "$displaced")" "$displaced" || return 1
        mv -nT "$aside/$later" "$displaced/$(next_pass "$displaced")" || return 1
    done
}

displace_current_data() {
    local pass
    [ -d "$data_dir" ] || return 0
    [ -n "$(movable "$data_dir")" ] || return 0
    is_movable "$data_dir" || return 1
    pass=$displaced/$(next_pass "$displaced")
    mkdir_like "$original" "$(dirname "$displaced")" "$displaced" "$pass" || return 1
    movable "$data_dir" -print0 | rq_watch_size "Move the data aside" 0 "$pass" move_into "$pass"
}

# A pass of release 0.6.0 or earlier also has other programs' files. If such a file has been created
# again, the new one stays, and the old one is taken out of the pass.
displace_superseded_files() {
    local name pass
    while IFS= read -r -d '' name; do
        [[ -e $data_dir/$name || -L $data_dir/$name ]] || continue
        # etcd's own files are the data that has to go back.
        [ -z "$(movable "$original" -name "$name")" ] || continue
        pass=$displaced/$(next_pass "$displaced")
        mkdir_like "$original" "$(dirname "$displaced")" "$displaced" "$pass" || return 1
        mv -nT "$original/$name" "$pass/$name" || return 1
    done < <(contents "$original" ! -name requorum.tmp -printf '%f\0')
}

remove_empty_aside_directories() {
    local directory
    for directory in "$aside" "$(dirname "$aside")"; do
        # The parent may be the data directory itself.
        if [[ $directory == */"$backup_prefix"* ]]; then
            rmdir "$directory" 2> /dev/null
        fi
    done
    # It is no error if they contain other files of this recovery.
    return 0
}
