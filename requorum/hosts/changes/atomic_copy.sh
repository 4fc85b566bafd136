# shellcheck shell=bash
# Replace a file atomically with a copy of another. It needs `has_selinux_labels`.

# After a failure, the caller removes the temporary file.
copy_into_place() {
    local source=$1 temporary=$2 target=$3
    cp -a -L -T "$source" "$temporary" || return 1
    # A backup on NFS has NFS's label, so the copy gets that of the file that it replaces.
    if [ -e "$target" ] && has_selinux_labels; then
        chcon --reference="$target" "$temporary" || true
    fi
    sync "$temporary" && mv -fT "$temporary" "$target" && sync "$(dirname "$target")"
}
