# shellcheck shell=bash
# Tell a path that is read-only by design from one on a file system that has failed.

# Succeed if nobody is meant to write to a path, which need not exist.
is_read_only_by_design() {
    local path=$1 real mount_options system_options type mount_point
    # This is the usual case, which needs no program.
    [[ -w $path && ! -e /nix/store && ! -e /gnu/store ]] && return 1
    real=$(readlink -m -- "$path")
    # A store is verified by its hashes, so it must not change even where root could write to it.
    [[ $real == /nix/store/* || $real == /gnu/store/* ]] && return 0
    while [[ ! -e $real && $real == /?*/* ]]; do
        real=${real%/*}
    done
    [ -e "$real" ] || real=/
    [ ! -w "$real" ] || return 1
    # Every system has a place for its state. If that is read-only too, something has failed.
    [ -w /var/lib ] || return 1
    read -r mount_options system_options type mount_point < <(
        findmnt -nro VFS-OPTIONS,FS-OPTIONS,FSTYPE,TARGET -T "$real" 2> /dev/null | tail -n 1
    )
    # After a disk error, the kernel changes the file system's options, but not those of its mounts.
    [[ $mount_options, == ro,* ]] || return 1
    # Only a deliberate mount is read-only while its file system is not.
    [[ $system_options, == rw,* ]] && return 0
    [[ $type =~ ^(squashfs|erofs|iso9660|overlay)$ || $mount_point == /usr ]] && return 0
    # A boot leaves a damaged file system read-only, although fstab does not ask for that.
    [[ ,$(findmnt -snro OPTIONS "$mount_point" 2> /dev/null), == *,ro,* ]]
}

# Print a line for `parse_files` about each of these paths that is read-only by design.
print_read_only_by_design() {
    local path
    for path; do
        if is_read_only_by_design "$path"; then
            echo "answer= read-only $path"
        fi
    done
}
