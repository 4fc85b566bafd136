# shellcheck shell=bash
# The functions of `RestoreCertificates`, which undo install.sh. That file explains the variables.
: "${requests_folder=}" "${originals_folder=}" "${targets_file=}" "${placed_note=}"
: "${unfinished_glob=}"

roll_back_certificate_file() {
    local path=$1 installed_sum=$2
    # The installation has kept a symbolic link, and replaced its target.
    if [[ -L $path && -f $path ]]; then
        path=$(readlink -f "$path")
    fi
    # A killed installation may have left a second copy of the key.
    # shellcheck disable=SC2086  # It is a pattern.
    rm -f "$path"$unfinished_glob
    if [ -e "$originals_folder$path" ]; then
        cp -a -T "$originals_folder$path" "$path.requorum.back" || return 1
        sync "$path.requorum.back" || return 1
        mv -fT "$path.requorum.back" "$path" || return 1
    elif [ -e "$path" ]; then
        # No original was saved. Content that is not ours would be lost for good.
        if [ "$(sha256sum < "$path" | head -c 64)" != "$installed_sum" ]; then
            echo "$path has changed since it was installed, so it is kept" >&2
            return 0
        fi
        rm -f "$path" || return 1
    fi
    # The installation may have ended before it created the directory.
    [ -d "$(dirname "$path")" ] || return 0
    sync "$(dirname "$path")"
}

roll_back_certificates() {
    local installed_sum path
    while read -r installed_sum _ path; do
        roll_back_certificate_file "$path" "$installed_sum" || return 1
    done < "$targets_file"
    rm -rf --one-file-system -- "$originals_folder" || return 1
    rm -f "$targets_file" "$placed_note" || return 1
    sync "$requests_folder"
}
