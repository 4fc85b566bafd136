# shellcheck shell=bash
# Print what etcdctl supports and what the member reports over the v2 API, which v2_api.py parses.
# It needs ctl.sh, ctl2.sh, `find_runtime` and `etcd_lives`.

: "${unit=}" "${with_health=}"

print_v2_api() {
    local etcdctl help subcommand
    # An image's etcdctl is available only while etcd is running.
    etcdctl=$(tool etcdctl) || return 0
    # If its container has just exited, the failure says nothing about what etcdctl supports.
    if ! help=$(ETCDCTL_API=2 "$etcdctl" --help 2>&1) && [ ! -e "$etcdctl" ]; then
        return 0
    fi
    echo there=yes
    for subcommand in backup cluster-health; do
        is_listed_in "$help" "$subcommand" && echo "knows=$subcommand"
    done

    may_answer_v2 || return 0
    echo asked=yes
    # Only an etcdctl with the v2 API has this subcommand.
    if is_listed_in "$help" cluster-health; then
        print_v2_responses
    fi
    return 0
}

is_listed_in() {
    local help=$1 pattern=$'\n[[:blank:]]*'"${2}[[:blank:]]"
    [[ $'\n'$help =~ $pattern ]]
}

# A member serves no client until it has had a leader, so every query would time out.
may_answer_v2() {
    find_runtime
    if has_own_unit; then
        [ "$(systemctl show "$unit" -p ActiveState)" = ActiveState=active ]
    else
        etcd_lives
    fi
}

# `cluster-health` leaves a v2 request in the WAL, on which etcd 3.6 panics. So 3.5 gets it only if the v3 API fails.
print_v2_health() {
    local status health
    status=$(PATIENCE=1s ctl endpoint status -w json 2> /dev/null)
    if [[ $status == *'"version":"3.5.'* && $status == *'"leader":'[1-9]* ]] &&
        health=$(PATIENCE=1s ctl endpoint health 2>&1); then
        echo "not run, because the v3 API reports: $health"
    else
        ctl2_within 2 --timeout 1s cluster-health
    fi
}

print_v2_responses() {
    local listing members
    # A read comes first, because it works without a leader. The member list does not.
    if ! listing=$(ctl2 --timeout 1s --total-timeout 2s ls / 2>&1); then
        echo "error=${listing##*$'\n'}"
        return
    fi
    echo served=yes
    [ -z "$listing" ] || echo keys=yes
    if [ -n "$with_health" ]; then
        print_v2_health 2>&1 | sed 's/^/health=/' &
    fi
    if members=$(ctl2 --timeout 1s --total-timeout 2s member list 2> /dev/null); then
        # shellcheck disable=SC2001  # Each line gets the prefix.
        sed 's/^/member=/' <<< "$members"
    fi
    wait
}
