# shellcheck shell=bash
# Print a member's TLS files, which certificates.py parses. Of a key, only the public part is printed.
# It needs `show_unit` and `without_keys`.

: "${etcd_credentials=}" "${etcd_client_cert=}"
: "${etcd_cert_file=}" "${etcd_key_file=}" "${etcd_trusted_ca_file=}"
: "${etcd_peer_cert_file=}" "${etcd_peer_key_file=}" "${etcd_peer_trusted_ca_file=}"

# The arguments are names such as ETCD_CERT_FILE. The variable of that name in lower case has the path.
print_tls_files() {
    local variable holder given=() paths=() targets index readable bundle_with_ca=''
    local -A public_keys=() certificates=()
    for variable; do
        holder=${variable,,}
        [ -n "${!holder}" ] || continue
        given+=("$variable")
        paths+=("${!holder}")
    done
    if [ "${#paths[@]}" -gt 0 ]; then
        find_readable_tls_files "${paths[@]}"
        mapfile -t targets < <(readlink -m -- "${paths[@]}")
    fi
    for index in "${!given[@]}"; do
        print_tls_file "${given[index]}" "${paths[index]}"
        # If readlink has skipped a path, the later targets are not in their places.
        if [[ ${#targets[@]} = "${#paths[@]}" && ${targets[index]} != "${paths[index]}" ]]; then
            echo "link=${given[index]}=${targets[index]}"
        fi
    done
    if ! tls_files_fit "$etcd_cert_file" "$etcd_key_file" "$etcd_trusted_ca_file" ||
        ! tls_files_fit "$etcd_peer_cert_file" "$etcd_peer_key_file" "$etcd_peer_trusted_ca_file"; then
        print_nearby_tls_files "${paths[@]}"
    fi
    # The inventory gives Requorum its own client certificate.
    if [ -n "$etcd_client_cert" ]; then
        echo etcd.auth
    fi
}

# With an empty passphrase, openssl fails on an encrypted key instead of asking.
print_public_key() { openssl pkey -in "$1" -passin pass: -pubout 2> /dev/null | base64 -w0; }

# OpenSSL 3 would first load all of the system's CAs, which takes five times as long as the rest.
show_certificate() { SSL_CERT_FILE=/dev/null openssl x509 -in "$1" -noout "$2" 2> /dev/null; }

# Succeed if a port has no certificate, or if its key belongs to that and its bundle begins with a CA.
tls_files_fit() {
    local cert=$1 key=$2 bundle=$3 public
    [ -n "$cert" ] || return 0
    type -P openssl > /dev/null || return 0
    public=$(show_certificate "$cert" -pubkey | base64 -w0)
    [[ -n $public && -n $key && $public == "${public_keys[$key]}" ]] || return 1
    [[ -z $bundle || $bundle == "$bundle_with_ca" ]] && return 0
    [[ $(show_certificate "$bundle" -text) == *CA:TRUE* ]] && bundle_with_ca=$bundle
}

# Print the certificates and keys among these paths and beside them. For a directory that does not
# exist, look in its parent and in its siblings.
print_nearby_tls_files() {
    local path directory file
    for path; do
        [[ $path == /* ]] || continue
        directory=${path%/*}
        printf '%s\n' "$path" "$directory"/*.{pem,crt,cert,cer,key}
        [ -d "$directory" ] || printf '%s\n' "${directory%/*}"{,/*}/"${path##*/}"
    done | awk '!seen[$0]++ && ++count <= 100' | while IFS= read -r file; do
        [ -f "$file" ] || continue
        if grep -qs -e '-BEGIN CERTIFICATE-' "$file"; then
            echo "nearby=ETCD_CERT_FILE yes $file $(sed -n '/-BEGIN CERTIFICATE-/,/-END /p' "$file" |
                without_keys - | head -c 65536 | base64 -w0)"
        fi
        if grep -qs -e '-BEGIN .*PRIV.* KEY-' "$file"; then
            echo "nearby=ETCD_KEY_FILE yes $file $(print_public_key "$file")"
        fi
    done
}

# Set `readable` to a line for each path that etcd's user can read, and a line "closed DIRECTORY"
# for each directory above a path that this user cannot enter.
find_readable_tls_files() {
    local as_user=() pattern=$'(^|\n)User=([^\n]+)'
    if [[ $(show_unit -p User) =~ $pattern ]]; then
        as_user=(runuser -u "${BASH_REMATCH[2]}" --)
    fi
    # One session of runuser checks all the files.
    # shellcheck disable=SC2016  # The inner bash expands these.
    readable=$("${as_user[@]}" bash -c 'for path; do
        [ -r "$path" ] && echo "$path"
        while [[ $path == /*/* ]]; do
            path=${path%/*}
            [[ ! -d $path || -x $path ]] || echo "closed $path"
        done
    done' readable "$@" 2> /dev/null)
    # systemd reads these for etcd, as root.
    readable+=$'\n'$etcd_credentials
}

print_tls_file() {
    local variable=$1 path=$2 public access
    # Both ports often use the same files, which are read once.
    if [[ $variable == *KEY_FILE ]]; then
        public=${public_keys[$path]:-$(print_public_key "$path")}
        public_keys[$path]=$public
    else
        public=${certificates[$path]:-$(without_keys "$path" | base64 -w0)}
        certificates[$path]=$public
    fi
    if [[ ! -e $path && ! -L $path ]]; then
        access=missing
    elif [[ $'\n'$readable$'\n' != *$'\n'"$path"$'\n'* ]]; then
        access=no$(print_why_unreadable "$path")
    elif [[ $variable == *KEY_FILE && $(stat -L -c %a "$path") != *0 ]]; then
        # Every user of the host has access to this private key.
        access=open
    else
        access=yes
    fi
    printf '%s %s %s %s\n' "$variable" "$access" "$path" "$public"
}

# Print ",OWNER:GROUP/MODE,DIRECTORY" for a closed directory above a file. If there is none, print
# ",OWNER:GROUP/MODE" for the file itself.
print_why_unreadable() {
    local path=$1 closed=${1%/*}
    while [[ $closed == /* && $readable != *"closed $closed"$'\n'* ]]; do
        closed=${closed%/*}
    done
    [[ $closed == /* ]] || closed=
    # A space would end the field.
    stat -L --printf ",%U:%G/%a${closed:+,%n}" "${closed:-$path}" 2> /dev/null | tr ' ' _
}
