# shellcheck shell=bash
# Move a member's files without overwriting any. It needs `needed_in` and `has_selinux_labels`.
#
# Each move aside is a pass, with a numbered directory N. It is named N.part while some of its
# contents are in their original location. So an interrupted move is resumed, in either direction,
# and is never mistaken for a complete one.

: "${data_backup_glob=}" "${etcd_fence=}" "${sync_program=}"

# List the passes in a directory, in order.
passes() {
    local directory=$1
    # shellcheck disable=SC2010  # The wanted names are numbers, which ls prints as they are.
    ls "$directory" 2> /dev/null | grep -xE '[0-9]+(\.part)?' | sort -n
}

next_pass() {
    local directory=$1
    local last
    last=$(passes "$directory" | tail -n 1)
    echo $((${last%.part} + 1))
}

# List a directory, except for the entries that always stay. Further arguments are passed to find.
contents() {
    local directory=$1
    find -H "$directory" -mindepth 1 -maxdepth 1 \
        ! -name "$data_backup_glob" ! -name lost+found ! -name "${etcd_fence##*/}" "${@:2}"
}

# A wrong setting, such as a data directory of /var/lib, must not take the host's own files away.
is_movable() {
    local directory=$1
    local needed
    needed=$(needed_in "$directory")
    if [ -n "$needed" ]; then
        # shellcheck disable=SC2086  # Word splitting joins the directories into one line.
        echo "$directory is or contains a system directory:" $needed >&2
        return 1
    fi
}

# Create the missing directories with the owner, mode and label of the first argument.
mkdir_like() {
    local like=$1
    local directory
    for directory in "${@:2}"; do
        [ ! -d "$directory" ] || continue
        mkdir "$directory" || return 1
        chown --reference="$like" "$directory" || return 1
        chmod --reference="$like" "$directory" || return 1
        has_selinux_labels && chcon --reference="$like" "$directory"
    done
    return 0
}

# Move each NUL-terminated path on the standard input into a directory, completely or not at all.
move_into() {
    local directory=$1
    local entry target
    while IFS= read -r -d '' entry; do
        target=$directory/${entry##*/}
        if needs_copy_to_move "$entry" "$directory"; then
            move_across_file_systems "$entry" "$directory" || return 1
        elif [[ -e $target || -L $target ]]; then
            # `mv -n` may skip such an entry and still succeed.
            echo "$target already exists" >&2
            return 1
        else
            mv -nT "$entry" "$target" || return 1
        fi
    done
}

needs_copy_to_move() {
    local entry=$1 directory=$2
    # A symlink or a special file has no content that could arrive in part.
    [ ! -L "$entry" ] || return 1
    [[ -f $entry || -d $entry ]] || return 1
    [ "$(stat -L -c %d "${entry%/*}")" != "$(stat -L -c %d "$directory")" ]
}

# Copy, rename the complete copy, and then delete the source. A kill may come in between.
move_across_file_systems() {
    local entry=$1 directory=$2
    local target=$directory/${entry##*/} new=$directory/requorum.tmp
    # The target may be the copy of an interrupted move. The comparison below decides that.
    if [ ! -e "$target" ]; then
        rm -rf "$new" || return 1
        cp -a -T "$entry" "$new" || return 1
        find "$new" \( -type f -o -type d \) -exec "${sync_program[@]}" {} + || return 1
        mv -nT "$new" "$target" || return 1
    fi
    # A directory may be partly deleted already. Whatever is left of it must be in the copy.
    if ! is_entry_copied "$entry" "$directory"; then
        echo "$target already exists" >&2
        return 1
    fi
    sync "$directory" && rm -rf "$entry"
}

is_entry_copied() {
    local entry=$1 directory=$2
    local differing
    differing=$(
        cd "${entry%/*}" &&
            find "./${entry##*/}" -type f ! -exec cmp -s {} "$directory/{}" \; -print -quit
    ) || return 1
    [ -z "$differing" ]
}
