# shellcheck shell=bash
# Find out which certificate a member presents. Needs `is_signed`.

# A server sends its chain before it asks for the client's, so this needs no certificate.
print_presented_chain() {
    local seconds=$1 address=$2
    timeout "$seconds" openssl s_client -showcerts -connect "$address" < /dev/null 2> /dev/null |
        sed -n '/^-----BEGIN CERTIFICATE-/,/^-----END/p'
}

# Try each HOST:PORT in the remaining arguments, until one presents the first certificate of a file.
# Print a word for each address that responds:
#   other      It presents another certificate.
#   served     It presents this one.
#   untrusted  It presents this one, but a client that trusts only the root would reject the chain.
# The root is in PEM, or empty if it is unknown.
report_served_certificate() {
    local seconds=$1 certificate_file=$2 root=$3 wanted address
    shift 3
    wanted=$(openssl x509 -in "$certificate_file") || return 0
    # This variable is global, because the trap runs after the function has returned.
    served_work=$(mktemp -d) || return
    trap 'rm -rf "$served_work"' EXIT
    local chain_file=$served_work/chain root_file=$served_work/root
    printf '%s' "$root" > "$root_file"

    for address; do
        print_presented_chain "$seconds" "$address" > "$chain_file"
        if [ "$(openssl x509 -in "$chain_file" 2> /dev/null)" = "$wanted" ]; then
            if [ -z "$root" ] || is_signed "$root_file" "$chain_file"; then
                echo served
            else
                echo untrusted
            fi
            break
        elif [ -s "$chain_file" ]; then
            echo other
        fi
    done
}
