# shellcheck shell=bash
# Install a file that is assembled from parts of other files. It needs `has_selinux_labels`.

# Create the file's directory. `AssembleFile` describes the arguments.
prepare_assembled_path() {
    local path=$1 reader=$2 reader_of=$3
    local folder
    folder=$(dirname "$path")
    mkdir -p "$folder" || return 1
    # Docker creates a directory in place of a missing file that it is to mount.
    rmdir "$path" 2> /dev/null
    [ -n "$reader_of" ] || return 0

    # The original may be protected by its directory alone, so the copy must be as well.
    chmod 700 "$folder" || return 1
    if [ -n "$reader" ] && chown "$reader" "$folder" 2> /dev/null; then
        return 0
    fi
    chown --reference="$reader_of" "$folder"
}

# Verify the temporary file, and rename it. After a failure, the caller removes it.
install_assembled_file() {
    local path=$1 sha256=$2 like=$3 temporary=$4
    if [ "$(sha256sum < "$temporary")" != "$sha256  -" ]; then
        echo "$path was not written:" \
            "a file of etcd's settings has changed since it was read, or /run is full" >&2
        return 1
    fi
    chown --reference="$like" "$temporary" || return 1
    chmod --reference="$like" "$temporary" || return 1
    if has_selinux_labels; then
        chcon --reference="$like" "$temporary" || return 1
    fi
    mv -fT "$temporary" "$path"
}
