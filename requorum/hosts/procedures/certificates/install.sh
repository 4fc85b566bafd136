# shellcheck shell=bash
# The functions of `InstallCertificates`. Every file is prepared and verified in $folder before the first one is replaced.
# They need `is_signed`, and `is_labelled` for SELinux.
# Arguments: FOLDER ASIDE_DIRECTORY OWNER SUFFIX_OF_TEMPORARY_FILES
folder=$1
aside=$2
owner=$3
unfinished=$4

public_key_of() {
    openssl pkey -in "$1" -passin pass: -pubout 2> /dev/null
}

certified_key_of() {
    openssl x509 -in "$1" -noout -pubkey 2> /dev/null
}

# Check that the new chain of kind $1 leads to a CA in file $2, and matches its key.
verify() {
    if ! is_signed "$2" "$folder/$1.crt"; then
        # shellcheck disable=SC2154  # `is_signed` sets it.
        printf '%s\n' "${verified%OK}" >&2
        return 1
    fi
    if [ "$(public_key_of "$folder/$1.key")" != "$(certified_key_of "$folder/$1.crt")" ]; then
        echo "$folder/$1.key is not the key of $1.crt" >&2
        return 1
    fi
}

# Print where the new content of path $1 is prepared. Paths that lead to one file share it.
staged_path() {
    echo "$folder/staged-$(readlink -m -- "$1" | sha256sum | head -c 16)"
}

# Print file $1 with the new key and certificates of kind $2 in the places of the old ones. Other blocks and comments stay.
# $3 says which certificates are replaced: all, first or none. With "key" as $4, a file without a key gets one.
replace_blocks() {
    awk -v stem="$folder/$2" -v replaced="$3" -v role="$4" '
        BEGIN {
            while ((getline line < (stem ".key")) > 0) key = key line "\n"
            while ((getline line < (stem ".crt")) > 0) {
                if (line ~ /^-----BEGIN/) inside = ++count
                if (inside) certificate[count] = certificate[count] line "\n"
                if (line ~ /^-----END/) inside = 0
            }
        }
        /^-----BEGIN/ {
            inside = 1
            is_old = 0
            if (/BEGIN CERTIFICATE-/) is_old = ++seen == 1 ? replaced != "none" : replaced == "all"
            if (/PRIV.* KEY-/) is_old = !keys++
            if (!is_old) printf "%s", description
            else if (/PRIV.* KEY-/) printf "%s", key
            else printf "%s", certificate[seen]
            description = ""
        }
        # Other text describes the block after it, and would be wrong for a new one.
        !inside && !/^#/ { description = description $0 "\n"; next }
        !inside || !is_old { print }
        /^-----END/ { inside = 0 }
        END {
            while (replaced == "all" && seen < count) printf "%s", certificate[++seen]
            if (role == "key" && !keys) printf "%s", key
        }' "$1"
}

# Prepare the content of path $2, which gets the file $1 of $folder.
stage() {
    local kind=${1%.*} role=${1##*.} old=$2 replaced=all staged
    staged=$(staged_path "$2")
    if [[ $1 == ca-* ]]; then
        cat "$folder/$1" > "$staged"
        return
    fi
    [ ! -e "$staged" ] || old=$staged
    [ -n "$(certified_key_of "$old")$(public_key_of "$old")" ] || old=/dev/null # It is missing or damaged.
    if [ "$role" = key ]; then
        replaced=none
        [ "$(certified_key_of "$old")" != "$(public_key_of "$old")" ] || replaced=first
    fi
    replace_blocks "$old" "$kind" "$replaced" "$role" > "$staged.new" && mv -fT "$staged.new" "$staged"
}

# Check that the prepared content of path $2 has the key, or the whole chain, of the file $1.
verify_staged() {
    local staged certificates='/^-----BEGIN CERTIFICATE-/,/^-----END/p'
    staged=$(staged_path "$2")
    if [[ $1 == *.key ]]; then
        [ "$(public_key_of "$staged")" != "$(public_key_of "$folder/$1")" ] || return 0
    else
        [ "$(sed -n "$certificates" "$staged")" != "$(sed -n "$certificates" "$folder/$1")" ] || return 0
    fi
    echo "The new $1 does not fit into the layout of $2. No file was replaced." >&2
    return 1
}

# Print the line with which an abort finds the path $2 of file $1.
print_target() {
    printf '%s %s %s\n' "$(sha256sum < "$(staged_path "$2")" | head -c 64)" "$1" "$2"
}

# Save file $1, unless an earlier attempt has saved the original.
save_original() {
    [ ! -e "$aside$1" ] || return 0
    mkdir -p "$(dirname "$aside$1")" && cp -a -T "$1" "$aside$1.part" && sync "$aside$1.part" &&
        mv -fT "$aside$1.part" "$aside$1"
}

# Set the access to the temporary file $1. With "keep" as $3, it gets the owner, mode and ACL of the file $2.
set_access() {
    chown "$owner:" "$1" && chmod 0600 "$1" || return 1
    if [[ $3 == keep && -f $2 ]]; then
        cp --attributes-only --preserve=mode,ownership -T "$2" "$1" || return 1
    fi
    if is_labelled; then
        if [ -e "$2" ]; then chcon --reference="$2" "$1"; else chcon --reference="$(dirname "$2")" "$1"; fi
    fi
    return 0
}

# Replace the file at path $1 with its prepared content. A symbolic link stays. $2 is passed to `set_access`.
put() {
    local to=$1 staged target new
    staged=$(staged_path "$1")
    if [ -L "$to" ] && target=$(readlink -f "$to") && [[ -f $target || ! -e $target ]]; then
        to=$target
    fi
    (umask 022 && mkdir -p "$(dirname "$to")") || return 1 # etcd's user must be able to enter it
    if [ -e "$to" ] && ! cmp -s "$staged" "$to"; then
        save_original "$to" || return 1
    fi
    # shellcheck disable=SC2086  # It is a pattern.
    rm -f "$to"$unfinished
    new=$(mktemp "$to${unfinished//\?/X}") || return 1
    if ! { cat "$staged" > "$new" && set_access "$new" "$to" "$2" && sync "$new" && mv -fT "$new" "$to"; }; then
        rm -f "$new"
        return 1
    fi
    sync "$(dirname "$to")"
}
