# shellcheck shell=bash
# Print a member's TLS files, which certificates.py parses. Of a key, only the public part is printed.
# It needs `show_unit` and `without_keys`.

: "${etcd_credentials=}" "${etcd_client_cert=}"

# The arguments are names such as ETCD_CERT_FILE. The variable of that name in lower case has the path.
print_tls_files() {
    local variable holder paths=() readable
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
    # The inventory gives Requorum its own client certificate.
    if [ -n "$etcd_client_cert" ]; then
        echo etcd.auth
    fi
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
        *KEY_FILE) public=$(openssl pkey -in "$path" -pubout 2> /dev/null | base64 -w0) ;;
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
