# shellcheck shell=bash
# Move etcd's manifest between its three places, which `PodProfile` describes.

# These come from `define_move` in changes.py.
: "${manifest_home=}" "${manifest_parked=}" "${manifest_aside=}"

rename_manifest() {
    local from=$1 to=$2
    local from_folder=${from%/*} to_folder=${to%/*}
    if [ -e "$to" ]; then
        echo "There are two etcd manifests: $from and $to. Compare them and remove one." >&2
        return 1
    fi
    # Between file systems, mv would copy, and an interruption could leave half a manifest.
    if ! mkdir -p "$to_folder" || [ "$(stat -c %d "$from")" != "$(stat -c %d "$to_folder")" ]; then
        echo "Cannot move $from atomically: $to_folder must be on the same file system." >&2
        return 1
    fi
    mv -T "$from" "$to" || return 1
    sync "$to_folder" "$from_folder" || return 1
    # The kubelet's own directory stays even if it is empty.
    if [ "$from" != "$manifest_home" ]; then
        rmdir "$from_folder" 2> /dev/null
    fi
    return 0
}

# Move the manifest to a path from wherever it is. Another manifest is never overwritten.
move_manifest() {
    local to=$1 from
    for from in "$manifest_home" "$manifest_parked" "$manifest_aside"; do
        [[ -f $from && $from != "$to" ]] || continue
        # If the manifest has already arrived, then this is an old copy that an operator has left.
        [[ $from == "$manifest_aside" && -f $to ]] && continue
        rename_manifest "$from" "$to" || return 1
        return 0
    done
    if [ ! -f "$to" ]; then
        echo "There is no etcd manifest at $manifest_home or $to." >&2
        return 1
    fi
}
