# shellcheck shell=bash
# Resolve and dial a name as the host's etcd does. It needs container.sh.
#
# `ctl2_within` passes these functions to another bash by name, so a new one must be listed there.

# The names that etcd's container defines, as words of the form NAME=ADDRESS.
: "${etcd_hosts=}"

# Set `addresses` to what the container defines for a host. Otherwise set it to the host, and fail.
addresses_for() {
    local host=$1
    local pair name=${host,,}
    addresses=''
    for pair in $etcd_hosts; do
        if [ "${pair%=*}" = "${name%.}" ]; then
            addresses+=${addresses:+ }${pair##*=}
        fi
    done
    if [ -z "$addresses" ]; then
        # An IPv6 address loses the brackets that it has in a URL.
        addresses=${host//[][]/}
        return 1
    fi
}

# Succeed if a host accepts a connection in time, and set `dialed` to the address that did.
dial() {
    local seconds=$1 host=$2 port=$3
    local addresses candidates
    addresses_for "$host"
    read -ra candidates <<< "$addresses"
    for dialed in "${candidates[@]}"; do
        # shellcheck disable=SC2016  # The inner shell expands its arguments.
        timeout "$seconds" bash -c ': < "/dev/tcp/$0/$1"' "$dialed" "$port" && return
    done
    return 1
}

# Run a program with the container's names in a private /etc/hosts, so that TLS can verify a name.
with_names() {
    if [[ -z $etcd_hosts || $* != *https://* ]]; then
        in_client_network "$@"
        return
    fi
    # shellcheck disable=SC2016  # The inner shell expands the variables, and gets the names as $0.
    in_client_network unshare --mount -- bash -c '
        # The files are written to a private /tmp, so that the host does not change.
        mount -n --make-rprivate / && mount -n -t tmpfs requorum /tmp || exit
        for pair in $0; do
            echo "${pair##*=} ${pair%=*}"
        done > /tmp/hosts
        # The entries of the host follow, without the names that the container defines.
        awk "NR == FNR {own[\$2]; next}
            {for (i = 2; i <= NF; i++) if (tolower(\$i) in own) \$i = \"\"; print}" \
            /tmp/hosts /etc/hosts >> /tmp/hosts
        # That file must take precedence over DNS.
        echo "hosts: files dns" > /tmp/nsswitch.conf
        for file in hosts nsswitch.conf; do
            [ ! -e /etc/$file ] || mount -n --bind /tmp/$file /etc/$file || exit
        done
        umount -n /tmp && exec "$@"' "$etcd_hosts" "$@"
}
