# shellcheck shell=bash
# Replace the file at `path` atomically. It needs `has_selinux_labels`.

: "${path=}"

prepare_replaced_path() {
    # The rename would turn a symlink into a plain file, so its target is replaced instead.
    if [ -L "$path" ] && [ -f "$path" ]; then
        path=$(readlink -f "$path")
    fi
    mkdir -p "$(dirname "$path")"
}

# Rename a complete temporary file to `path`. After a failure, the caller removes that file.
install_replacement() {
    local temporary=$1 mode_if_new=$2
    # With the temporary file's owner, mode and label, etcd might no longer be able to read it.
    if [ -f "$path" ]; then
        chown --reference="$path" "$temporary" || return 1
        chmod --reference="$path" "$temporary" || return 1
        if has_selinux_labels && [ "$(stat -c %C "$path")" != "$(stat -c %C "$temporary")" ]; then
            chcon --reference="$path" "$temporary" || return 1
        fi
    else
        chmod "$mode_if_new" "$temporary" || return 1
    fi
    sync "$temporary" && mv -fT "$temporary" "$path" && sync "$(dirname "$path")"
}
