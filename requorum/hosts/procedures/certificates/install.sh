# shellcheck shell=bash
# The functions of `InstallCertificates`. Every file is prepared and verified before the first one
# is replaced. They need `is_signed`, and `has_selinux_labels` for SELinux.

# The new files are here. They are called KIND.crt, KIND.key and ca-NUMBER.crt.
: "${requests_folder=}"
# Replaced files are saved here, under their full paths.
: "${originals_folder=}"
# The first file tells an abort what to roll back. The second exists once everything is installed.
: "${targets_file=}" "${placed_note=}"
# These are etcd's user, and the suffix of temporary files.
: "${certificates_owner=}" "${unfinished_glob=}"
# `is_signed` leaves openssl's output here.
: "${verified=}"

public_key_of() {
    local file=$1
    # With the empty passphrase, openssl fails on an encrypted key instead of prompting.
    openssl pkey -in "$file" -passin pass: -pubout 2> /dev/null
}

certified_key_of() {
    local file=$1
    openssl x509 -in "$file" -noout -pubkey 2> /dev/null
}

certificate_blocks_of() {
    local file=$1
    sed -n '/^-----BEGIN CERTIFICATE-/,/^-----END/p' "$file"
}

# Check that the new chain of a kind leads to a CA in a file, and matches its key.
verify_new_certificate() {
    local kind=$1 ca_file=$2
    local stem=$requests_folder/$kind
    if ! is_signed "$ca_file" "$stem.crt"; then
        # OpenSSL 1.0.2 may print OK after an error.
        printf '%s\n' "${verified%OK}" >&2
        return 1
    fi
    if [ "$(public_key_of "$stem.key")" != "$(certified_key_of "$stem.crt")" ]; then
        echo "$stem.key is not the key of $kind.crt" >&2
        return 1
    fi
}

# Remove what an interrupted attempt has prepared. `stage_tls_file` would build on it.
remove_staged_tls_files() {
    rm -f "$requests_folder"/staged-* "$targets_file.new"
}

# Print where the new content of a path is prepared. Paths that lead to one file share it.
staged_path() {
    local path=$1
    echo "$requests_folder/staged-$(readlink -m -- "$path" | sha256sum | head -c 16)"
}

# Print a file with the new key and certificates of a kind in the places of the old ones. Other
# blocks and comments stay. `replaced` says which certificates are replaced: all, first or none.
# If the role is "key", a file without a key gets one.
replace_blocks() {
    local file=$1 kind=$2 replaced=$3 role=$4
    awk -v stem="$requests_folder/$kind" -v replaced="$replaced" -v role="$role" '
        # Read the new key, and each certificate of the new chain.
        BEGIN {
            while ((getline line < (stem ".key")) > 0) key = key line "\n"
            while ((getline line < (stem ".crt")) > 0) {
                if (line ~ /^-----BEGIN/) inside = ++count
                if (inside) certificate[count] = certificate[count] line "\n"
                if (line ~ /^-----END/) inside = 0
            }
        }
        # Decide whether this block is replaced. If so, print the new one in its place.
        /^-----BEGIN/ {
            inside = 1
            is_old = 0
            if (/BEGIN CERTIFICATE-/) {
                seen++
                is_old = (replaced == "all" || (replaced == "first" && seen == 1))
            }
            if (/PRIV.* KEY-/) {
                keys++
                is_old = (keys == 1)
            }
            if (!is_old) printf "%s", description
            else if (/PRIV.* KEY-/) printf "%s", key
            else printf "%s", certificate[seen]
            description = ""
        }
        # Other text describes the block after it, and would be wrong for a new one.
        !inside && !/^#/ { description = description $0 "\n"; next }
        !inside || !is_old { print }
        /^-----END/ { inside = 0 }
        # Append what had no counterpart in the old file.
        END {
            while (replaced == "all" && seen < count) printf "%s", certificate[++seen]
            if (role == "key" && !keys) printf "%s", key
        }' "$file"
}

# Prepare the content of a path, which gets the new file of this name.
stage_tls_file() {
    local name=$1 path=$2
    local kind=${name%.*} role=${name##*.} old=$path replaced=all staged
    staged=$(staged_path "$path")
    # A CA bundle is copied whole.
    if [[ $name == ca-* ]]; then
        cat "$requests_folder/$name" > "$staged"
        return
    fi
    # One file may get both a certificate and a key. The second must not undo the first.
    if [ -e "$staged" ]; then
        old=$staged
    fi
    # A missing or damaged file has no layout to keep.
    if [ -z "$(certified_key_of "$old")$(public_key_of "$old")" ]; then
        old=/dev/null
    fi
    if [ "$role" = key ]; then
        replaced=none
        # A copy of the old certificate in the key's file would not match the new key.
        if [ "$(certified_key_of "$old")" = "$(public_key_of "$old")" ]; then
            replaced=first
        fi
    fi
    replace_blocks "$old" "$kind" "$replaced" "$role" > "$staged.new" || return 1
    mv -fT "$staged.new" "$staged"
}

# Check that the prepared content of a path has the key, or the whole chain, of the new file.
verify_staged_tls_file() {
    local name=$1 path=$2
    local new=$requests_folder/$name staged
    staged=$(staged_path "$path")
    if [[ $name == *.key ]]; then
        [ "$(public_key_of "$staged")" = "$(public_key_of "$new")" ] && return 0
    else
        [ "$(certificate_blocks_of "$staged")" = "$(certificate_blocks_of "$new")" ] && return 0
    fi
    echo "The new $name does not fit into the layout of $path. No file was replaced." >&2
    return 1
}

# Note a path for an abort, with the checksum of the content that it is going to have.
add_tls_target() {
    local name=$1 path=$2 checksum
    checksum=$(sha256sum < "$(staged_path "$path")" | head -c 64)
    printf '%s %s %s\n' "$checksum" "$name" "$path" >> "$targets_file.new"
}

save_tls_targets() {
    local new=$targets_file.new
    # An abort must also roll back the files that an interrupted attempt has installed.
    if [ -e "$targets_file" ]; then
        # The path begins at field 3. For a path that both files list, the new line is kept.
        sort -u -k 3 -o "$new" "$new" "$targets_file" || return 1
    fi
    sync "$new" || return 1
    mv -fT "$new" "$targets_file" || return 1
    sync "$requests_folder"
}

save_original_tls_file() {
    local path=$1
    local saved=$originals_folder$path
    # After an earlier attempt, the file in place may no longer be the original.
    [ ! -e "$saved" ] || return 0
    mkdir -p "$(dirname "$saved")" || return 1
    cp -a -T "$path" "$saved.part" || return 1
    sync "$saved.part" || return 1
    mv -fT "$saved.part" "$saved"
}

# Let only etcd read a new file. If `access` is "keep", it gets the old one's owner, mode and ACL.
set_tls_file_access() {
    local new=$1 old=$2 access=$3
    chown "$certificates_owner:" "$new" || return 1
    chmod 0600 "$new" || return 1
    if [[ $access == keep && -f $old ]]; then
        cp --attributes-only --preserve=mode,ownership -T "$old" "$new" || return 1
    fi
    has_selinux_labels || return 0
    if [ -e "$old" ]; then
        chcon --reference="$old" "$new"
    else
        chcon --reference="$(dirname "$old")" "$new"
    fi
    # A label that cannot be set does not stop the installation.
    return 0
}

# Replace the file at a path with its prepared content.
install_tls_file() {
    local path=$1 access=$2 staged target new
    staged=$(staged_path "$path")
    # A symbolic link stays, unless it leads to something other than a file, such as a device.
    if [ -L "$path" ] && target=$(readlink -f "$path") && [[ -f $target || ! -e $target ]]; then
        path=$target
    fi
    # etcd's user must be able to enter a new directory.
    (umask 022 && mkdir -p "$(dirname "$path")") || return 1
    # What an interrupted attempt has installed must not be saved as the original.
    if [ -e "$path" ] && ! cmp -s "$staged" "$path"; then
        save_original_tls_file "$path" || return 1
    fi
    # A killed attempt may have left a second copy of the key.
    # shellcheck disable=SC2086  # It is a pattern.
    rm -f "$path"$unfinished_glob
    new=$(mktemp "$path${unfinished_glob//\?/X}") || return 1
    if ! {
        cat "$staged" > "$new" &&
            set_tls_file_access "$new" "$path" "$access" &&
            sync "$new" &&
            mv -fT "$new" "$path"
    }; then
        rm -f "$new"
        return 1
    fi
    sync "$(dirname "$path")"
}

mark_certificates_placed() {
    touch "$placed_note" && sync "$requests_folder"
}
