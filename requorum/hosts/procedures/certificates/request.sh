# shellcheck shell=bash
# The functions of `MakeRequest`. A request has three files: KIND.key, KIND.cnf and KIND.csr.

# Succeed if a request was made with this configuration, and its key is still there.
has_signing_request() {
    local stem=$1 config=$2 public_key
    [ "$(cat "$stem.cnf" 2> /dev/null)" = "$config" ] || return 1
    public_key=$(openssl pkey -in "$stem.key" -pubout 2> /dev/null) || return 1
    # An empty key would match a missing or damaged request.
    [ -n "$public_key" ] || return 1
    [ "$public_key" = "$(openssl req -in "$stem.csr" -noout -pubkey 2> /dev/null)" ]
}

# Create a key and its request. The remaining arguments are options of `openssl req`.
make_signing_request() {
    local folder=$1 kind=$2 placed_note=$3 config=$4
    local stem=$folder/$kind new=$folder/new output
    shift 4
    umask 077
    mkdir -p "$folder" || return 1
    chmod 0700 "$folder" || return 1
    # The note of an earlier installation would keep the new key from being installed.
    rm -f "$placed_note" "$stem".* "$new".* || return 1
    printf %s "$config" > "$new.cnf" || return 1
    if ! output=$(openssl req -new "$@" -sha256 -nodes -batch -config "$new.cnf" \
        -keyout "$new.key" -out "$new.csr" 2>&1); then
        rm -f "$new".*
        # Leave out the dots that openssl prints while it generates a key.
        printf '%s\n' "$output" | grep -v '^[.+*-]*$' >&2
        return 1
    fi
    sync "$new.key" "$new.csr" "$new.cnf" || return 1
    mv -fT "$new.key" "$stem.key" || return 1
    mv -fT "$new.cnf" "$stem.cnf" || return 1
    # The request comes last, so that it never exists without its key.
    mv -fT "$new.csr" "$stem.csr" || return 1
    sync "$folder"
}
