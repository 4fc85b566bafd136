# shellcheck shell=bash
# Send a request as the etcd process `pid` would: from its network, and with its names.
#
# `pid` is 0 if etcd is stopped. `limit` is the timeout of each step, in seconds.
# It needs `addresses_for`, pki/valid.sh and pki/same_subject.sh.

: "${pid=}" "${limit=}"

# `inside` runs a program in etcd's network. It is empty if that is the host's or cannot be entered.
inside=()
if [[ -e /proc/$pid/ns/net && ! /proc/$pid/ns/net -ef /proc/self/ns/net ]] &&
    nsenter -t "$pid" -n true 2> /dev/null; then
    inside=(nsenter -t "$pid" -n)
fi

# Request /version, and print the name of an `Outcome` in peers.py, and then the reason.
# The functions below read and set the local variables of this one.
ask() {
    local peer_url=$1 ca_file=$2 cert_file=$3 key_file=$4
    local endpoint host port addresses address response code
    local request='GET /version HTTP/1.0\r\n\r\n' name_check=-verify_ip tls_options=()
    endpoint=${peer_url#*://}
    endpoint=${endpoint%%/*}
    port=${endpoint##*:}
    host=${endpoint%:*}
    host=${host//[][]/}
    addresses=$host
    # What is neither an IPv6 nor an IPv4 address is a name.
    if [[ $host != *:* && $host == *[!0-9.]* ]]; then
        name_check=-verify_hostname
        tls_options=(-servername "$host")
        addresses_for "$host" || addresses=$(look_up_peer "$host")
        if [ -z "$addresses" ]; then
            echo UNRESOLVED
            return
        fi
    fi
    connect_to_peer || return 0

    if [[ $peer_url != https:* ]]; then
        ask_peer_without_tls
    elif type -P openssl > /dev/null && [[ -z $key_file || -r $key_file ]]; then
        ask_peer_with_tls
    else
        # The handshake cannot be tried from here, which says nothing against the peer.
        echo CONNECTED
        return
    fi
    print_peer_outcome
}

# Print up to four addresses of a name, resolved with the files that etcd sees.
look_up_peer() {
    local name=$1 etc=/proc/$pid/root/etc
    if [[ -e $etc/hosts && ! $etc/hosts -ef /etc/hosts ]] && unshare --mount true; then
        # A container's files replace the host's, in a private mount namespace.
        # shellcheck disable=SC2016  # The inner bash expands these.
        timeout 6 "${inside[@]}" unshare --mount -- bash -c '
            mount -n --make-rprivate / && mount -n -t tmpfs requorum /tmp || exit
            cp "$0/hosts" "$0/resolv.conf" /tmp
            echo "hosts: files dns" > /tmp/nsswitch.conf
            for file in hosts resolv.conf nsswitch.conf; do
                mount -n --bind /tmp/$file /etc/$file
            done
            exec getent ahosts "$1"' "$etc" "$name"
    else
        timeout 6 "${inside[@]}" getent ahosts "$name"
    fi 2> /dev/null | awk '!seen[$1]++ && ++count <= 4 {print $1}'
}

# Set `address` to the first one that accepts a connection. Otherwise print the outcome, and fail.
connect_to_peer() {
    local error=''
    for address in $addresses; do
        # shellcheck disable=SC2016  # The inner bash expands these.
        error=$(LC_ALL=C timeout "$limit" "${inside[@]}" \
            bash -c ': < "/dev/tcp/$0/$1"' "$address" "$port" 2>&1)
        code=$?
        [ "$code" != 0 ] || return 0
    done
    case $code:$error in
        124:*) echo "UNREACHABLE timed out" ;;
        *refused*) echo REFUSED ;;
        *'Invalid argument') echo "UNREACHABLE a route discards it" ;;
        *) echo "UNREACHABLE ${error##*: }" ;;
    esac
    return 1
}

# Set `response` and `code`. Twelve bytes are enough for "HTTP/1.1 200".
ask_peer_without_tls() {
    # shellcheck disable=SC2016  # The inner bash expands these.
    response=$(timeout "$limit" "${inside[@]}" \
        bash -c 'exec 3<> "/dev/tcp/$0/$1" && printf "$2" >&3 && head -c 12 <&3' \
        "$address" "$port" "$request" 2>&1)
    code=$?
}

# Set `response` and `code`.
ask_peer_with_tls() {
    local checks=() identity=(-cert "$cert_file" -key "$key_file") read_cas=valid trusted
    # OpenSSL 1.0.2 ignores verification errors without -verify.
    if [ -n "$ca_file" ]; then
        checks=(-CAfile /dev/fd/3 -partial_chain -verify 8 -verify_return_error "$name_check" "$host")
    fi
    if [[ $(openssl s_client -help 2>&1) == *-cert_chain* ]]; then
        # This is a later OpenSSL, which also skips expired CAs by itself.
        identity+=(-cert_chain "$cert_file")
        read_cas='cat'
    elif [[ -n $cert_file && $(grep -c 'BEGIN CERTIFICATE' "$cert_file") -gt 1 ]]; then
        # 1.0.2 needs these options to send a chain. With them, it withholds a certificate that is
        # signed with SHA-512, so they are used only for a chain.
        identity=(-xcert "$cert_file" -xkey "$key_file" -xchain "$cert_file")
    fi
    [ -z "$cert_file" ] || tls_options+=("${identity[@]}")
    [[ $address != *:* ]] || address=[$address]
    tls_options+=(-connect "$address:$port")

    trusted=$("$read_cas" "${ca_file:-/dev/null}" 2> /dev/null)
    response=$(request_tls "$trusted" "${tls_options[@]}" "${checks[@]}")
    code=$?

    # OpenSSL may reject a certificate only because it has its CA's subject. etcd accepts that.
    [[ -n $ca_file && $response == *'verify error'* ]] || return 0
    trusted=$(timeout "$limit" "${inside[@]}" openssl s_client "${tls_options[@]}" \
        < /dev/null 2> /dev/null | vouch_for_same_subject "$ca_file") || return 0
    response=$(request_tls "$trusted" "${tls_options[@]}" "${checks[@]}")
    code=$?
}

# Send `request` through s_client, and return its exit code. The first argument has the trusted
# certificates, which s_client can read from descriptor 3. The others are its options.
request_tls() {
    local trusted=$1
    shift
    printf %b "$request" | {
        echo "$BASHPID"
        exec timeout "$limit" "${inside[@]}" openssl s_client -quiet "$@" \
            2>&1 3< <(printf '%s\n' "$trusted")
    } | until_status
    return "${PIPESTATUS[1]}"
} 2> /dev/null

# Read the process ID of a client, print its output, and end it at the status line.
# etcd would keep a peer connection open for 5 s after its response.
until_status() {
    local client line
    read -r client
    while IFS= read -r line || [ -n "$line" ]; do
        printf '%s\n' "$line"
        if [[ $line == *HTTP/1.* ]]; then
            kill "$client"
            return
        fi
    done
}

print_peer_outcome() {
    local tls_error
    case $code:$response in
        *HTTP/1.?\ 200*) echo ANSWERED ;;
        # Neither another status nor an openssl that lacks an option shows that the link is broken.
        *HTTP/1.* | *[Uu]'nknown option'*) echo CONNECTED ;;
        124:*) echo SILENT ;;
        *)
            tls_error=$(sed -nE 's/^verify error:num=[0-9]+://p; s/.*:SSL routines:[^:]*:([^:]+).*/\1/p' \
                <<< "$response" | head -n 1)
            echo "REJECTED ${tls_error:+TLS: }${tls_error:-the peer closes the connection}"
            ;;
    esac
}
