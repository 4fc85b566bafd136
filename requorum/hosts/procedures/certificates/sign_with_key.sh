# shellcheck shell=bash
# The functions of `SignWithKey`, for a CA that is only a key and a certificate. Needs start_date.sh.
# `openssl ca` runs on a temporary database, because `openssl x509` cannot backdate a certificate
# before release 3.4.

# Write the files of a CA that has signed nothing into the current directory.
write_temporary_ca() {
    local config=$1 issuer=$2
    : > index || return
    printf %s "$config" > config || return
    # The first digit keeps the random serial positive, and its length fixed.
    echo "4$(openssl rand -hex 8 | cut -c 2-)" > serial || return
    printf %s "$issuer" > issuer || return
    # The CAs of old kubeadm releases have no key identifier. OpenSSL 3 fails if asked to copy one.
    if ! openssl x509 -in issuer -noout -text | grep -q 'Subject Key Identifier'; then
        sed -i /^authorityKey/d config
    fi
}

# Sign a request, and save the certificate at `result_path`. The issuer and the request are PEM.
sign_with_key() {
    local key_path=$1 issuer=$2 config=$3 request=$4 result_path=$5
    local directory=${result_path%/*} work status
    mkdir -p "$directory" || return 1
    work=$(mktemp -d "$directory/work.XXXXXX") || return 1
    (
        cd "$work" || exit
        write_temporary_ca "$config" "$issuer" || exit
        printf %s "$request" > request || exit
        # With the empty passphrase, openssl fails on an encrypted key instead of prompting.
        openssl ca -config config -cert issuer -keyfile "$key_path" -passin pass: \
            -batch -notext -preserveDN -days 365 -startdate "$(certificate_start_date)" \
            -in request -out certificate || exit
        mv -fT certificate "$result_path"
    ) > "$work/output" 2>&1
    status=$?
    [ $status -eq 0 ] || tail -n 20 "$work/output" >&2
    rm -rf "$work"
    return $status
}
