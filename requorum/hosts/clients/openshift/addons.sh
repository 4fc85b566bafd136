# shellcheck shell=bash
# Read OpenShift's add-ons and the API servers' leases from etcd, for addons.py. It needs `ctl`.

set -o pipefail

# Print whether an add-on is installed, and the URLs in it. The rest of its value may be secret.
print_addon_urls() {
    local number=$1 addon_key=$2 listed
    local url_pattern='https?://(\[[0-9A-Fa-f:]+\]|[A-Za-z0-9._-]+)(:[0-9]+)?'
    # Skip the annotation that `oc apply` leaves, because `oc edit` does not update it.
    # It is a string in JSON, and one line in protobuf.
    local last_applied='last-applied-configuration(":"[^"\\]*(\\.[^"\\]*)*"|\x12[^{]*\{[^\n]*)'
    listed=$(ctl get "$addon_key" --keys-only) || return
    [ -n "$listed" ] || return 0
    echo "there $number"
    # An encrypted value shows no URL. That is a finding, so grep may exit with 1.
    ctl get "$addon_key" --print-value-only |
        LC_ALL=C sed -zE "s/$last_applied//g" |
        { grep -aoE "$url_pattern" || [ $? -eq 1 ]; } |
        sed "s/^/url $number /"
}

# The last part of each key is the address of an API server.
print_master_leases() {
    local directory=$1
    ctl get "$directory" --prefix --keys-only | sed -n 's!.*/!lease !p'
}
