# shellcheck shell=bash
# List the ports that other processes than etcd listen on. It needs `etcd_lives` and `print_host_ports`.

# A regular expression for the ports that the member's container publishes, in hexadecimal.
: "${etcd_published=}"

# Print nothing if etcd is running, because its own ports would be among them.
other_ports() {
    local ports deadline=$((SECONDS + 6))
    until etcd_lives; do
        ports=$(print_host_ports)
        # An etcd in a crash loop may have started meanwhile.
        ! etcd_lives || return 0
        # A container engine opens a published port before etcd starts, and closes it after etcd
        # exits. Such a port counts only if it stays open without etcd until the deadline.
        if [[ -n $etcd_published && $ports =~ $etcd_published && $SECONDS -lt $deadline ]]; then
            sleep 0.05
        else
            echo "$ports"
            return
        fi
    done
}
