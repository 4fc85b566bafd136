# shellcheck shell=bash
# Print a member's TLS files, which certificates.py parses. Of a key, only the public part is printed.
# It needs `show_unit` and `without_keys`.

: "${etcd_credentials=}" "${etcd_client_cert=}"
: "${etcd_cert_file=}" "${etcd_key_file=}" "${etcd_trusted_ca_file=}"
: "${etcd_peer_cert_file=}" "${etcd_peer_key_file=}" "${etcd_peer_trusted_ca_file=}"

# The arguments are names such as ETCD_CERT_FILE. The variable of that name in lower case has the path.
print_tls_files() {
    local variable holder paths=() readable public_keys=
    for variable; do
        holder=${variable,,}
        paths+=("${!holder}")
    done
    find_readable_tls_files "${paths[@]}"
    for variable; do
        holder=${variable,,}
        if [ -n "${!holder}" ]; then
            print_tls_file "$variable" "${!holder}"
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

# Succeed if a port has no certificate, or if its key belongs to that and its bundle begins with a CA.
tls_files_fit() {
    local cert=$1 key=$2 bundle=$3 public
    [ -n "$cert" ] || return 0
    type -P openssl > /dev/null || return 0
    public=$(openssl x509 -in "$cert" -noout -pubkey 2> /dev/null | base64 -w0)
    [[ -n $public && $public_keys == *"$key=$public;"* ]] || return 1
    [[ -z $bundle || $(openssl x509 -in "$bundle" -noout -text 2> /dev/null) == *CA:TRUE* ]]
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
    local user as_user=()
    user=$(show_unit -p User | sed -n 's/^User=//p')
    [ -z "$user" ] || as_user=(runuser -u "$user" --)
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
    local variable=$1 path=$2 public access target
    case $variable in
        *KEY_FILE)
            public=$(print_public_key "$path")
            public_keys+="$path=$public;"
            ;;
        *) public=$(without_keys "$path" | base64 -w0) ;;
    esac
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
    target=$(readlink -m -- "$path")
    [ "$target" = "$path" ] || echo "link=$variable=$target"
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
