# shellcheck shell=bash
# Say what the addresses present: "served" for the first certificate of a file, and "other" for each that has another.
# Print "untrusted" instead of "served" if a client that trusts only the root would reject the presented chain.
# A server sends its chain before it asks for the client's, so this needs no certificate. It needs `is_signed`.
# Arguments: SECONDS CERTIFICATE_FILE ROOT_IN_PEM HOST:PORT...
seconds=$1
wanted=$(openssl x509 -in "$2") || exit 0
work=$(mktemp -d) || exit
trap 'rm -rf "$work"' EXIT
printf '%s' "$3" > "$work/root"

for address in "${@:4}"; do
    timeout "$seconds" openssl s_client -showcerts -connect "$address" < /dev/null 2> /dev/null |
        sed -n '/^-----BEGIN CERTIFICATE-/,/^-----END/p' > "$work/chain"
    if [ "$(openssl x509 -in "$work/chain" 2> /dev/null)" = "$wanted" ]; then
        if [ -z "$3" ] || is_signed "$work/root" "$work/chain"; then echo served; else echo untrusted; fi
        break
    elif [ -s "$work/chain" ]; then
        echo other
    fi
done
