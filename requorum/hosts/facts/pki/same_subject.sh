# shellcheck shell=bash
# OpenSSL takes a certificate for self-signed if it has its CA's subject and no authority key ID. etcd accepts it.

# Succeed if the key of a CA has signed a certificate. Both are in PEM.
has_signature_of() {
    local ca=$1 certificate=$2 digest offset
    [[ $(openssl x509 -noout -text <<< "$certificate") =~ Signature\ Algorithm:\ (sha|ecdsa-with-SHA)([0-9]+) ]] ||
        return 1
    digest=sha${BASH_REMATCH[2]}
    # The signed part follows a header of four bytes, and the signature is the last element.
    offset=$(openssl asn1parse <<< "$certificate" | awk -F : 'END {print $1 + 0}')
    openssl dgst "-$digest" -verify <(openssl x509 -noout -pubkey <<< "$ca") \
        -signature <(openssl asn1parse -strparse "$offset" -noout -out /dev/stdout <<< "$certificate") \
        <(openssl asn1parse -strparse 4 -noout -out /dev/stdout <<< "$certificate") > /dev/null
}

# Print the first certificate of the input if an unexpired CA in a file has the same subject and has signed it.
# Otherwise fail. Given that output as -CAfile, OpenSSL still checks the certificate's dates, names and usages.
vouch_for_same_subject() {
    local ca_file=$1 certificate subject line ca=
    certificate=$(openssl x509) || return 1
    subject=$(openssl x509 -noout -subject_hash <<< "$certificate")
    # OpenSSL judges any other certificate correctly, so its rejection stands.
    [ "$(openssl x509 -noout -issuer_hash <<< "$certificate")" = "$subject" ] || return 1
    while IFS= read -r line || [ -n "$line" ]; do
        ca+=$line$'\n'
        [[ $line == *-END* ]] || continue
        if [ "$(openssl x509 -noout -subject_hash <<< "$ca")" = "$subject" ] &&
            openssl x509 -noout -checkend 0 <<< "$ca" > /dev/null &&
            has_signature_of "$ca" "$certificate"; then
            printf '%s\n' "$certificate"
            return 0
        fi
        ca=
    done < "$ca_file"
    return 1
} 2> /dev/null
