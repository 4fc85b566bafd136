# shellcheck shell=bash
# Choose the CAs for openssl's -CAfile. Of two CAs with one name and key, OpenSSL 1.0.2 uses the
# first, even if it has expired.

# Print the CAs in a file that have not expired. If there are none, print all of them, so that
# openssl reports the expiry.
valid() {
    local ca_file=$1 line pem='' unexpired=''
    # The file's last line may lack its newline.
    while IFS= read -r line || [ -n "$line" ]; do
        pem+=$line$'\n'
        [[ $line == *-END* ]] || continue
        if openssl x509 -noout -checkend 0 <<< "$pem" > /dev/null 2>&1; then
            unexpired+=$pem
        fi
        pem=
    done 2> /dev/null < "$ca_file"
    printf '%s\n' "${unexpired:-$(cat "$ca_file" 2> /dev/null)}"
}
