# shellcheck shell=bash
# Query the API server on this host with curl and the administrator's certificate.
# `api_name` is a name in the server's certificate, and `api_address` is where it listens.

: "${api_name=}" "${api_address=}" "${api_port=}"

# Set `api_credentials` to curl's options for the certificates and the key in a kubeconfig.
load_api_credentials() {
    local kubeconfig=$1
    api_credentials=()
    hold_api_credential "$kubeconfig" certificate-authority-data --cacert
    hold_api_credential "$kubeconfig" client-certificate-data --cert
    hold_api_credential "$kubeconfig" client-key-data --key
}

hold_api_credential() {
    local kubeconfig=$1 field=$2 option=$3 file descriptor
    # The file is deleted while it is still empty, so nothing is left if the script is killed.
    file=$(mktemp -p /dev/shm) || exit 1
    exec {descriptor}<> "$file" || exit 1
    rm "$file" || exit 1
    # YAML may have the value in quotes, which are \042 and \047.
    sed -n "s/^[ -]*$field: *//p" "$kubeconfig" | head -n 1 | tr -d '\042\047\r' |
        base64 -d >&"$descriptor"
    api_credentials+=("$option" "/dev/fd/$descriptor")
}

# Request a path. Further arguments are curl's. PATIENCE overrides the timeout.
request() {
    local path=$1
    shift
    # Neither a .curlrc (-q) nor a proxy may redirect the request. With --resolve, it reaches this
    # host's own server under a name that the certificate has.
    curl -q -sS -A requorum --noproxy '*' --connect-timeout 3 --max-time "${PATIENCE:-10}" \
        "${api_credentials[@]}" --resolve "$api_name:$api_port:$api_address" \
        "https://$api_name:$api_port$path" "$@"
}

# Print the response or the error, and fail unless the status is 2xx. Further arguments are curl's.
api() {
    local method=$1 path=$2 response
    shift 2
    response=$(request "$path" -X "$method" -w '\n%{http_code}' "$@" 2>&1)
    printf '%s\n' "${response%$'\n'*}"
    [[ ${response##*$'\n'} = 2?? ]]
}
