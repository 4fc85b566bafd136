# shellcheck shell=bash
# Request /version from a peer port, and print only errors. Needs `valid` and `vouch_for_same_subject`.
# Arguments: SECONDS CA_FILE ip|hostname NAME S_CLIENT_OPTION...
seconds=$1
ca_file=$2
checks=("-verify_$3" "$4" -verify_return_error -verify 8 -partial_chain)
connection=("${@:5}")

# Set `output` to the response or the error, trusting the certificates in $1.
request_version() {
    # `2>&1` covers the whole substitution: an open stderr would keep SSH waiting for s_client.
    exec 3< <(
        exec 2>&1
        exec timeout "$seconds" openssl s_client "${connection[@]}" "${checks[@]}" -CAfile <(printf '%s\n' "$1") -quiet \
            < <(printf 'GET /version HTTP/1.0\r\n\r\n')
    )
    IFS= read -r -d '}' -t $((seconds + 1)) output <&3
    # s_client does not always exit when its connection closes, so it is killed once the response has been read.
    # The kill goes to timeout's process group, because timeout alone can leave a just-started s_client behind.
    kill -- -$! 2> /dev/null
    exec 3<&-
}

request_version "$(valid "$ca_file")"
if [[ $output == *'verify error'* ]]; then
    shown=$(timeout "$seconds" openssl s_client "${connection[@]}" < /dev/null 2> /dev/null)
    certificate=$(vouch_for_same_subject "$ca_file" <<< "$shown") && request_version "$certificate"
fi
[[ $output == *etcdserver* ]] || printf '%s\n' "${output:-no response}" | tail -n 4
