# shellcheck shell=bash disable=SC2154  # `etcd_client_addresses` comes from facts/cluster_addresses.py.
# Keep a launcher from changing the member list while it starts etcd.
#
# Invariant: from the start command until etcd has opened its data, or the launcher has been stopped, this host cannot open
# a connection to another member's client port. etcd itself uses only the peer ports. The host's open connections, and
# all other addresses and ports, are not affected. A routing rule also stalls a container's open connection to those ports.
#
# It needs launcher.sh, `read_settings` from process.sh, and `is_running` from the host lock.

barrier=/run/requorum-barrier  # This directory has the process that has raised it, and the commands that lower it.

choose_filter() {  # sets `filter` to the program that can refuse connections here, and fails if there is none
    local capabilities major minor
    filter=''
    capabilities=$(awk '$1 == "CapEff:" {print $2}' /proc/self/status)
    ((16#$capabilities & 1 << 12)) || return 1  # CAP_NET_ADMIN
    IFS=.- read -r major minor _ < /proc/sys/kernel/osrelease
    # An older kernel would ignore the port of a routing rule, and cut off the whole address.
    if ((major * 100 + minor >= 417)) && [[ $(ip rule help 2>&1) == *dport* ]] && ip rule list &> /dev/null; then
        filter=ip
    elif type -P iptables > /dev/null; then
        filter=iptables
    fi
    [ -n "$filter" ]
}

add_rule() {  # Program $1 adds rule $4 with the word $2, and removes it with $3. A rule may be left from an earlier start.
    local is_left=''
    ! grep -qsxF -- "$1 $3 $4" "$barrier/undo" || is_left=yes
    [[ -n $is_left && $filter == ip ]] || echo "$1 $3 $4" >> "$barrier/undo"
    # shellcheck disable=SC2086  # The words are separate arguments.
    error=$($1 $2 $4 2>&1) || [ -n "$is_left" ]
}

refuse_connections() {  # to IP address $1 and port $2, from this host and from its containers
    local family=4 program=iptables chain
    [[ $1 != *:* ]] || family=6 program=ip6tables
    if [ "$filter" = iptables ]; then
        for chain in OUTPUT FORWARD; do
            add_rule "$program -w" -I -D "$chain -p tcp --syn -d $1 --dport $2 -j REJECT" || return 1
        done
        return 0
    fi
    # The kernel routes a new connection before it has a source port. An open one has that port, and skips the refusal.
    # 6 is TCP, whose name needs /etc/protocols.
    add_rule "ip -$family rule" add del "pref 3 ipproto 6 dport $2 nop" &&
        add_rule "ip -$family rule" add del "pref 1 iif lo ipproto 6 sport 1-65534 dport $2 goto 3" &&
        add_rule "ip -$family rule" add del "pref 2 to $1 ipproto 6 dport $2 prohibit"
}

list_addresses() {  # prints the IP addresses of host $1
    if [[ $1 =~ ^[0-9.]+$|: ]]; then
        echo "${1//[][]/}"
    else
        timeout 2 getent ahosts "$1" | awk '$2 == "STREAM" {print $1}'
    fi
}

add_rules() {  # The lock keeps the detached process from lowering half a barrier, which would leave the rest for good.
    local endpoints endpoint address error
    flock -w 10 9 || return 1
    owns_barrier || return 0
    read -ra endpoints <<< "$etcd_client_addresses"
    for endpoint in "${endpoints[@]}"; do
        for address in $(list_addresses "${endpoint%:*}"); do
            [[ $address != *:* || -e /proc/net/if_inet6 ]] || continue
            refuse_connections "$address" "${endpoint##*:}" && continue
            echo "The launcher was not started, because $filter could not keep it from reaching $endpoint: $error" >&2
            return 1
        done
    done
} 9< /run

owns_barrier() {
    local owner
    read -r owner 2> /dev/null < "$barrier/owner" && [ "$owner" = "$barrier_owner" ]
}

is_owner_alive() {
    is_running "${barrier_owner% *}" "${barrier_owner#* }"
}

identify_process() {  # sets `identity` to this process's ID and start time
    local stat fields
    read -r stat < "/proc/$BASHPID/stat"
    read -ra fields <<< "${stat##*) }"
    identity="$BASHPID ${fields[19]}"
}

run_detached() {  # Run the shell code $1 in a process that outlasts the session. It gets no credentials.
    local code names=(etcd_{client_addresses,peer_addresses,comm,data_dir,directory,fence,image,launcher,neighbours,ports,unit})
    code="$(declare -p "${names[@]}" barrier barrier_owner stopped_note 2> /dev/null; declare -f); $1"
    etcd_unit='' etcd_launcher=commands run_start_command "$code" /dev/null
}

# Raise the barrier. The arguments are a detached command that lowers it even if this script is killed.
raise_barrier() {
    local filter identity
    identify_process
    barrier_owner=$identity
    {
        flock -w 10 9 && mkdir -p "$barrier" && rm -f "$barrier/failed" && echo "$barrier_owner" > "$barrier/owner"
    } 9< /run || return 1
    run_detached "$(printf '%q ' "$@")"
    # Without a filter, the preconditions have refused a joiner whose launcher is more than a call of etcd.
    if choose_filter && ! add_rules; then
        lower_barrier
        return 1
    fi
}

lower_barrier() {
    local command
    flock -w 10 9 && owns_barrier || return 0
    while read -ra command; do
        "${command[@]}"
    done < <(tac "$barrier/undo")
    rm -rf "$barrier"
} 9< /run 2> /dev/null

names_any() {  # succeeds if text $1 has one of the HOST:PORT in $2
    local addresses address
    read -ra addresses <<< "$2"
    for address in "${addresses[@]}"; do
        [[ " ${1,,} " != *[!a-z0-9.-]"$address"[!0-9]* ]] || return 0
    done
    return 1
}

changes_members() {  # succeeds if process $1 (/proc/PID) is a client that adds or removes a member of this cluster
    local settings pattern=$'[\n/]member[\n/](add|remove)\n|/v2/members'
    read_settings "$1"
    [[ $settings =~ $pattern ]] && names_any "$settings" "$etcd_client_addresses $etcd_peer_addresses"
}

is_changing_members() {
    local file
    # shellcheck disable=SC2013  # The paths have no spaces.
    for file in $(grep -lsxE 'etcdctl|curl|wget' /proc/[0-9]*/comm); do
        ! changes_members "${file%/comm}" || return 0
    done
    return 1
}

# A trial is a start that is stopped again. Whatever descends from its start command has this variable.
trial_variable() {
    echo "REQUORUM_TRIAL=${barrier_owner/ /-}"
}

list_trial_processes() {
    grep -lszxF "$(trial_variable)" /proc/[0-9]*/environ | cut -d / -f 3
}

start_trial() {  # Run the start command $1 behind the barrier. $2 is the stop command, and file $3 gets the output.
    raise_barrier watch_trial "$2" && run_start_command "$1" "$3" "$(trial_variable)"
}

# End what the stop command has left of a trial, and lower the barrier. A client may still be retrying its request.
end_trial() {
    local end=$((SECONDS + 3)) signal=TERM processes
    while processes=$(list_trial_processes) && [ -n "$processes" ] && ((SECONDS < end + 3)); do
        ((SECONDS < end)) || signal=KILL
        # shellcheck disable=SC2086
        kill -s "$signal" $processes 2> /dev/null
        sleep 0.05
    done
    await_clients
    lower_barrier
}

# Succeed if process $1 (/proc/PID) has started behind the barrier, and has lost its parent. A supervisor may signal only
# the script, whose client then keeps retrying. Its name and arguments need not show what it does.
is_new_orphan() {
    local pid=${1##*/} stat fields state parent session started
    read -r stat 2> /dev/null < "$1/stat" || return 1
    read -ra fields <<< "${stat##*) }"
    state=${fields[0]}
    parent=${fields[1]}
    session=${fields[3]}
    started=${fields[19]}
    [[ $parent == 1 && $state != Z ]] || return 1
    [[ $session != "$pid" ]] || return 1  # A service is a child of systemd too, but leads its session.
    ((started >= ${barrier_owner#* })) && [[ $1/ns/net -ef /proc/self/ns/net ]]
}

has_new_orphan() {
    local process
    for process in /proc/[0-9]*; do
        ! is_new_orphan "$process" || return 0
    done
    return 1
}

await_clients() {  # Those of a supervised script do not descend from the start command.
    local end=$((SECONDS + 15))
    while is_changing_members || has_new_orphan; do
        ((SECONDS < end)) || return 0
        sleep 0.1
    done
}

watch_trial() {  # End the trial with the stop command $1 if its script is killed.
    while owns_barrier && is_owner_alive; do sleep 0.2; done
    owns_barrier || return 0
    run_stop_command "$1"
    end_trial
}

give_up_start() {  # Run the stop command $1. A launcher that is still waiting would reach the cluster afterwards.
    owns_barrier || return 0
    run_stop_command "$1"
    await_clients
    lower_barrier
}

# Lower the barrier once etcd has opened its data. $1 is the stop command. If the script has ended before that, the
# launcher gets another minute, in which the run can roll back a join.
watch_start() {
    local end=$((SECONDS + 60))
    while owns_barrier && ! runs_on_own_data; do
        if is_owner_alive; then
            end=$((SECONDS + 60))
        elif is_stopped; then
            await_clients
            break
        elif ((SECONDS >= end)); then
            [ -e "$barrier/failed" ] || give_up_start "$1"
            break
        fi
        sleep 0.2
    done
    lower_barrier
}
