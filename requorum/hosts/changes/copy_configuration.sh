# shellcheck shell=bash
# Fill a backup of the configuration: a directory, and files from elsewhere. It needs copy_tree.sh.

: "${copy_source=}" "${other_files_dir=}"

copy_directory_if_present() {
    if [ -d "$copy_source" ]; then
        copy_until_equal
    else
        create_empty_copy
    fi
}

# Save a file under its usual path. Its location differs if it is the manifest of a stopped pod.
add_required_file() {
    local path=$1 location=$2
    local copy=$other_files_dir$path
    mkdir -p "${copy%/*}" && cp -aL -T "$location" "$copy" && cmp "$location" "$copy" >&2
}

add_optional_file() {
    local path=$1 location=$2
    [ -f "$path" ] || return 0
    add_required_file "$path" "$location"
}
