# shellcheck shell=bash
# Fill a backup of the configuration: a directory, and files from elsewhere. It needs copy_tree.sh.

# This is a command for `copy_tree`. After the two directories, three arguments describe each file:
# `required`, `optional` or `withheld`, its usual path, and its location. The location differs from
# the path if the file is the manifest of a stopped pod. Withheld files come last.
fill_configuration_copy() {
    local source=$1 other_files_dir=$2
    shift 2
    if [ -d "$source" ]; then
        copy_until_equal || return 1
    else
        create_empty_copy || return 1
    fi
    while (($# > 0)); do
        local need=$1 path=$2 location=$3
        shift 3
        if [ "$need" = withheld ]; then
            # It is found by its content, because a symlink may have brought it in.
            find "${other_files_dir%/*}" -type f -exec cmp -s "$location" {} \; -delete || return 1
        elif [ "$need" = required ] || [ -f "$path" ]; then
            copy_other_file "$location" "$other_files_dir$path" || return 1
        fi
    done
    keep_closed_directories "$source" "$other_files_dir"
}

copy_other_file() {
    local original=$1 copy=$2
    mkdir -p "${copy%/*}" && cp -aL -T "$original" "$copy" && cmp "$original" "$copy" >&2
}

# A key may be readable by all, and protected only by a directory above it. So the copy of a closed
# directory gets the original's owner and mode. The copy of the source is always private, and an
# empty directory among the other files stands in for it.
keep_closed_directories() {
    local source=$1 other_files_dir=$2
    local copy original
    mkdir -p "$other_files_dir$source" || return 1
    while IFS= read -r -d '' copy; do
        original=${copy#"$other_files_dir"}
        [ -n "$(find -H "$original" -maxdepth 0 -type d ! -perm -o=rx 2> /dev/null)" ] || continue
        # With another owner, the mode would lock etcd out.
        if chown --reference="$original" "$copy"; then
            chmod --reference="$original" "$copy" || return 1
        fi
    done < <(find "$other_files_dir" -mindepth 1 -depth -type d -print0)
}
