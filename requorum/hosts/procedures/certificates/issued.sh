# shellcheck shell=bash
# Look up what a CA has signed. Only its database counts: a killed openssl may leave other files.
: "${ca_database=}" "${ca_issued_directory=}"

# Print the serials of the valid certificates whose subject contains a text.
list_valid_serials() {
    local text=$1
    awk -F'\t' -v text="$text" '$1 == "V" && index($6, text) {print $4}' "$ca_database"
}

# Print, in PEM, the certificate that the database lists for a name and for the key of a request.
issued() {
    local common_name=$1 request=$2
    local subject=/CN=$common_name requested_key certified_key serial file
    # The database escapes other characters. Then every subject is tried, and the key decides.
    if [[ -z $common_name || $common_name == *[^[:alnum:].:_-]* ]]; then
        subject=/
    fi
    requested_key=$(openssl req -noout -pubkey <<< "$request" 2> /dev/null) || return 1
    # An empty key would match any damaged certificate.
    [ -n "$requested_key" ] || return 1
    while read -r serial; do
        file=$ca_issued_directory/$serial.pem
        [ -s "$file" ] || continue
        certified_key=$(openssl x509 -noout -pubkey -in "$file" 2> /dev/null)
        [ "$certified_key" = "$requested_key" ] || continue
        openssl x509 -in "$file" && return
    done < <(list_valid_serials "$subject")
    return 1
}
