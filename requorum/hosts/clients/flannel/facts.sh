# shellcheck shell=bash
# Print the state of Flannel on this host, which facts.py parses.
# It needs keys.sh, and `has_flannel_restart_begun` from facts.py.

: "${flannel_config=}" "${flannel_unit=}" "${flannel_docker_unit=}" "${flannel_note=}"

print_flannel_notes() {
    local heading=$1
    echo "$heading"
    systemctl show "$flannel_unit" -p LoadState -p ActiveState -p UnitFileState -p Job
    command -v curl > /dev/null || echo 'missing=curl'
    [ ! -e "$flannel_note" ] || echo 'owes=yes'
    if has_flannel_restart_begun; then
        echo 'began=yes'
    fi
    print_whether_docker_waits
    # The checksum shows whether the text has reached the control node unchanged.
    echo "sum=$(sha256sum < "$flannel_config")"
}

# In RHEL's package, Docker requires flanneld, which needs etcd. An etcd container then cannot start.
print_whether_docker_waits() {
    local docker
    docker=$(systemctl show "$flannel_docker_unit" -p Requires -p ActiveState)
    if [[ $docker == *"$flannel_unit"* && $docker != *ActiveState=active* ]]; then
        echo 'docker=waits'
    fi
}

print_flannel_config() {
    local heading=$1
    echo "$heading"
    cat "$flannel_config" || exit 1
}

# Print a file that exists only during a recovery.
print_saved_flannel_file() {
    local heading=$1 file=$2
    printf '\n%s\n' "$heading"
    cat "$file" 2> /dev/null
}

# Print the keys under everything that may be the prefix, which saves a round trip. Python parses
# the configuration properly, and uses only the response for the real prefix.
print_keys_of_likely_prefixes() {
    local heading=$1 prefix_heading=$2 default_prefix=$3 prefix
    printf '\n%s\n' "$heading"
    for prefix in $(guess_flannel_prefixes) "$default_prefix"; do
        # shellcheck disable=SC2059  # This heading has a %s for the prefix.
        printf "\n$prefix_heading\n" "$prefix"
        # If the member does not respond, each further query would wait as long.
        print_flannel_keys "$prefix" || break
    done
}

# Join continued lines, drop quotes and blanks, and print the values of the variable's two spellings.
guess_flannel_prefixes() {
    sed -e :a -e '/^[^#;].*\\$/{N;s/\\\n//;ba}' "$flannel_config" |
        tr -d '"\047\\ \t\r' |
        sed -nE 's,^FLANNEL_ETCD_(PREFIX|KEY)=/*([A-Za-z0-9._/-]*[A-Za-z0-9._-])/*$,/\2,p' |
        sort -u
}
