# shellcheck shell=bash
# Verify a certificate as etcd would. It needs valid.sh and same_subject.sh.

# Succeed if a CA in the first file has signed the chain in the second.
# Set `verified` to openssl's output.
is_signed() {
    local ca_file=$1 chain=$2 certificate
    # Without -partial_chain, openssl would demand a root. etcd trusts any CA in the file.
    verified=$(openssl verify -partial_chain -CAfile "$ca_file" -untrusted "$chain" "$chain" 2>&1)
    # An expired CA may hide its renewed version, which is later in the file.
    if [[ $verified == *expired* ]]; then
        verified=$(openssl verify -partial_chain -CAfile <(valid "$ca_file") \
            -untrusted "$chain" "$chain" 2>&1)
    fi
    # OpenSSL may reject a certificate only because it has its CA's subject. etcd accepts that.
    if [[ $verified != *"$chain: OK" && -r $chain ]] &&
        certificate=$(vouch_for_same_subject "$ca_file" < "$chain"); then
        verified=$(openssl verify -partial_chain -CAfile <(echo "$certificate") "$chain" 2>&1)
    fi
    # The output decides, because OpenSSL 1.0.2 exits with 0 for any self-signed certificate.
    [[ $verified == *"$chain: OK" ]]
}
