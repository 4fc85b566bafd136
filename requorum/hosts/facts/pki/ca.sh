# shellcheck shell=bash
# Print what a host has of a CA, which ca.py parses. Of a key, only the public part is printed.
# It needs `without_keys`.

: "${etcd_peer_trusted_ca_file=}" "${etcd_trusted_ca_file=}"
: "${ca_directory=}" "${ca_key=}" "${ca_certificate=}" "${ca_config=}" "${ca_section=}"

# Print each key that lies where kubeadm, Kubespray or cfssl leave that of a trusted CA.
print_ca_keys() {
    local line_prefix=$1 trusted stem key public seen=$'\n'
    type -P openssl > /dev/null || echo "${line_prefix}no-openssl"
    for trusted in "$etcd_peer_trusted_ca_file" "$etcd_trusted_ca_file"; do
        # A port without TLS has no CA.
        [[ $trusted == /* ]] || continue
        for stem in "${trusted%.*}" "${trusted%/*}"{,/ca}/ca /etc/etcd{,/ca,/pki,/ssl}/ca; do
            for key in "$stem"{.key,-key.pem,.key.pem}; do
                [[ -s $key && $seen != *$'\n'"$key"$'\n'* ]] || continue
                seen+=$key$'\n'
                # With an empty passphrase, openssl fails on an encrypted key instead of asking.
                public=$(openssl pkey -in "$key" -passin pass: -pubout 2> /dev/null | base64 -w0)
                echo "${line_prefix}key $public $key"
            done
        done
    done
}

# Print the CA of openshift-ansible. The arguments are the paths that `openssl ca` needs.
print_installer_ca() {
    local path
    [ -d "$ca_directory" ] || return 0
    echo folder
    if [ -s "$ca_key" ]; then
        echo "key $(openssl pkey -in "$ca_key" -pubout 2> /dev/null | base64 -w0)"
    fi
    if [ -s "$ca_certificate" ]; then
        echo "certificate $(without_keys "$ca_certificate" | base64 -w0)"
    fi
    for path; do
        [ -e "$path" ] && continue
        # openssl was interrupted between its two renames, so the content is not lost.
        [[ -e $path.old && -s $path.new ]] && continue
        echo "missing $path"
    done
    if [ -f "$ca_config" ]; then
        print_ca_config
    fi
}

# Print the name of each section of openssl.cnf, and the settings in the CA's own section.
print_ca_config() {
    awk -v wanted="$ca_section" '
        {sub(/#.*/, "")}
        /^[ \t]*\[/ {
            gsub(/[][ \t]/, "")
            section = $0
            print "section " section
            next
        }
        section == wanted && /=/ {
            equals = index($0, "=")
            name = substr($0, 1, equals - 1)
            value = substr($0, equals + 1)
            gsub(/[ \t]/, "", name)
            gsub(/^[ \t]+|[ \t]+$/, "", value)
            print "setting " name " " value
        }' "$ca_config"
}
