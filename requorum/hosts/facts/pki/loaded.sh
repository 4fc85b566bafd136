# shellcheck shell=bash
# Print "rejected=peer" or "rejected=server" if the running etcd does not use that port's TLS files as they are now.
#
# etcd reads its CA files only at its start. It cannot be asked what it has loaded, so this connects to it with the files.
# If they fit each other, have changed since its start, and a certificate is rejected, the process has older ones.
#
# It needs `is_own_etcd`, `own_access`, `is_signed`, and the function `load_ask`, which defines `ask` for process $pid.

declare -a inside

# Set `pid`, and `started` to its start time in 1/100 s since the epoch. That may be a little early.
find_process() {
    local folder stat now own_stat
    for folder in /proc/[0-9]*; do
        is_own_etcd "$folder" || continue
        # An etcd without a database, such as a proxy, is not the member.
        [ -z "$(find "$folder/fd" -lname '*/snap/db' -print -quit)" ] && continue
        read -r stat < "$folder/stat" || continue
        # shellcheck disable=SC2206  # After the program's name, there are only a letter and numbers.
        stat=(${stat##*) })
        # shellcheck disable=SC2034  # `load_ask` reads it.
        pid=${folder#/proc/}
        # stat[19] is a start, in 1/100 s since the boot. The kernel gives the time of the boot only in
        # whole seconds, so count back from a process that starts after `date`.
        now=$(date +%s%N)
        now=${now//[^0-9]/}
        own_stat=$(cat /proc/self/stat)
        # shellcheck disable=SC2206  # As above.
        own_stat=(${own_stat##*) })
        # Both starts and the time of a file are rounded down.
        started=$((now / 10000000 - (own_stat[19] - stat[19]) - 5))
        return 0
    done
    return 1
}

# Succeed if one of these files, or a link to it, has changed since etcd started.
has_changed() {
    local changed
    for changed in $(stat -c %.9Z -- "$@"; stat -L -c %.9Z -- "$@"); do
        # A file system that stores whole seconds, or a stat that prints them, rounds down further.
        [[ $changed == *.*[1-9]* ]] || changed=${changed%.*}.999999999
        [ "${changed/./}" -lt "${started}0000000" ] || return 0
    done
    return 1
}

try_port() {
    local port_kind=$1 url=$2 ca=$3 cert=$4 key=$5
    [[ $url == https:* ]] || return
    # Files that do not fit each other would be rejected even if etcd had loaded them.
    is_signed "$ca" "$cert" || return
    case $(limit=2 ask "$url" "$ca" "$cert" "$key") in
        'REJECTED TLS: '*certificate* | 'REJECTED TLS: '*'unknown ca'* | 'REJECTED TLS: '*mismatch*)
            echo "rejected=$port_kind"
            ;;
    esac
}

try_peer_port() {
    local files=("${etcd_peer_trusted_ca_file:-}" "${etcd_peer_cert_file:-}" "${etcd_peer_key_file:-}")
    has_changed "${files[@]}" || return
    load_ask
    try_port peer "${etcd_peer_url:-}" "${files[@]}"
}

try_client_port() {
    local url ca cert key
    has_changed "${etcd_trusted_ca_file:-}" "${etcd_cert_file:-}" "${etcd_key_file:-}" || return
    load_ask
    # shellcheck disable=SC2034  # This makes `ask` connect from the host's network, as `ctl` does.
    [ -n "${etcd_inner_data_dir:-}" ] || inside=()
    own_access
    # If this CA has not signed the server's certificate, the rejection would be our own.
    is_signed "$ca" "${etcd_cert_file:-}" && try_port server "$url" "$ca" "$cert" "$key"
}

if [ -n "${etcd_cert_file:-}${etcd_peer_cert_file:-}" ] && find_process; then
    try_peer_port &
    try_client_port &
    wait
fi 2> /dev/null
