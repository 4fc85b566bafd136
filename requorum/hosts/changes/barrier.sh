# shellcheck shell=bash
# Keep a launcher from changing the member list while it starts etcd.
#
# Invariant: from the start command until etcd has opened its data, or the launcher has been
# stopped, this host cannot open a connection to another member's client port. etcd itself uses only
# the peer ports. The host's open connections, and all other addresses and ports, are not affected.
# A routing rule also stalls a container's open connection to those ports.
#
# This needs launcher.sh, `read_settings` from process.sh, and `is_running` from the host lock.

# These lists of HOST:PORT come from hosts/facts/cluster_addresses.py.
: "${etcd_client_addresses=}" "${etcd_peer_addresses=}"

# This directory exists while the barrier is raised. Its file `owner` has the ID and start time of
# the process that has raised it last, and `undo` has the commands that lower it.
barrier=/run/requorum-barrier

has_routing_rules_for_ports() {
    local major minor
    IFS=.- read -r major minor _ < /proc/sys/kernel/osrelease
    # A kernel before 4.17 would ignore the port of a routing rule, and cut off the whole address.
    ((major * 100 + minor >= 417)) || return 1
    [[ $(ip rule help 2>&1) == *dport* ]] || return 1
    # ip may know the option although the kernel has no routing rules.
    ip rule list &> /dev/null
}

# Set `filter` to the program that can refuse connections here, and fail if there is none.
choose_filter() {
    local capabilities cap_net_admin=$((1 << 12))
    filter=''
    capabilities=$(awk '$1 == "CapEff:" {print $2}' /proc/self/status)
    # Both programs need this capability, which even root may lack in a container.
    ((16#$capabilities & cap_net_admin)) || return 1
    if has_routing_rules_for_ports; then
        filter=ip
    elif type -P iptables > /dev/null; then
        filter=iptables
    fi
    [ -n "$filter" ]
}

# Note how to remove a rule, and then add it. The program's output is left in `error`.
add_rule() {
    local program=$1 add=$2 remove=$3 rule=$4
    local undo="$program $remove $rule" is_noted=''
    # The rule may be left from an earlier start.
    if grep -qsxF -- "$undo" "$barrier/undo"; then
        is_noted=yes
    fi
    # iptables adds a second copy of a rule, which needs its own removal. ip refuses one.
    if [[ -z $is_noted || $filter != ip ]]; then
        echo "$undo" >> "$barrier/undo"
    fi
    # shellcheck disable=SC2086  # The words are separate arguments.
    error=$($program $add $rule 2>&1) || [ -n "$is_noted" ]
}

# Refuse new connections to an IP address and port, from this host and from its containers.
refuse_connections() {
    local address=$1 port=$2
    local ip_rule='ip -4 rule' iptables='iptables -w' chain
    if [[ $address == *:* ]]; then
        ip_rule='ip -6 rule'
        iptables='ip6tables -w'
    fi
    if [ "$filter" = iptables ]; then
        for chain in OUTPUT FORWARD; do
            add_rule "$iptables" -I -D "$chain -p tcp --syn -d $address --dport $port -j REJECT" ||
                return 1
        done
        return 0
    fi
    # The kernel routes a new connection before it has a source port. An open one has that port, and
    # skips the refusal. 6 is TCP, whose name needs /etc/protocols.
    add_rule "$ip_rule" add del "pref 3 ipproto 6 dport $port nop" &&
        add_rule "$ip_rule" add del "pref 1 iif lo ipproto 6 sport 1-65534 dport $port goto 3" &&
        add_rule "$ip_rule" add del "pref 2 to $address ipproto 6 dport $port prohibit"
}

# Print the IP addresses of a host, which may itself be an address.
list_addresses() {
    local host=$1
    if [[ $host =~ ^[0-9.]+$|: ]]; then
        echo "${host//[][]/}"
    else
        timeout 2 getent ahosts "$host" | awk '$2 == "STREAM" {print $1}'
    fi
}

add_rules() {
    local endpoints endpoint address error
    # Without the lock, the detached process could lower half a barrier and leave the rest for good.
    flock -w 10 9 || return 1
    # If that process has already lowered the barrier, nothing would remove new rules.
    owns_barrier || return 0
    read -ra endpoints <<< "$etcd_client_addresses"
    for endpoint in "${endpoints[@]}"; do
        for address in $(list_addresses "${endpoint%:*}"); do
            # A host without IPv6 cannot reach such an address anyway.
            [[ $address == *:* && ! -e /proc/net/if_inet6 ]] && continue
            if ! refuse_connections "$address" "${endpoint##*:}"; then
                echo "The launcher was not started," \
                    "because $filter could not keep it from reaching $endpoint: $error" >&2
                return 1
            fi
        done
    done
} 9< /run

# Fail if the barrier has been lowered, or a later start has taken it over.
owns_barrier() {
    local owner
    read -r owner 2> /dev/null < "$barrier/owner" && [ "$owner" = "$barrier_owner" ]
}

is_owner_alive() {
    is_running "${barrier_owner% *}" "${barrier_owner#* }"
}

# Set `identity` to this process's ID and start time.
identify_process() {
    local stat fields
    read -r stat < "/proc/$BASHPID/stat"
    read -ra fields <<< "${stat##*) }"
    identity="$BASHPID ${fields[19]}"
}

# Run shell code in a process that outlasts the session. It gets every function, but only the
# variables that are listed here, and so no credentials.
run_detached() {
    local code=$1 definitions
    local names=(
        etcd_{client_addresses,peer_addresses,comm,data_dir,directory,fence}
        etcd_{image,launcher,neighbours,operators_commands,ports,unit}
        barrier barrier_owner stopped_note
    )
    definitions=$(
        declare -p "${names[@]}" 2> /dev/null
        declare -f
    )
    # With these values, the code gets a systemd scope if possible, and etcd's unit is left alone.
    etcd_unit='' etcd_operators_commands=yes run_start_command "$definitions; $code" /dev/null
}

claim_barrier() {
    flock -w 10 9 || return 1
    mkdir -p "$barrier" || return 1
    rm -f "$barrier/failed" || return 1
    echo "$barrier_owner" > "$barrier/owner"
} 9< /run

# The arguments are a detached command that lowers the barrier even if this script is killed.
raise_barrier() {
    local filter identity
    identify_process
    barrier_owner=$identity
    claim_barrier || return 1
    run_detached "$(printf '%q ' "$@")"
    # Without a filter, the preconditions have refused a joiner whose launcher is more than a call
    # of etcd.
    choose_filter || return 0
    if ! add_rules; then
        lower_barrier
        return 1
    fi
}

lower_barrier() {
    local command
    flock -w 10 9 || return 0
    owns_barrier || return 0
    while read -ra command; do
        "${command[@]}"
    done < <(tac "$barrier/undo")
    rm -rf "$barrier"
} 9< /run 2> /dev/null

# Succeed if a text has any HOST:PORT of a list.
names_any() {
    local text=" ${1,,} " list=$2 addresses address
    read -ra addresses <<< "$list"
    for address in "${addresses[@]}"; do
        # A part of a longer name or port does not count.
        [[ $text == *[!a-z0-9.-]"$address"[!0-9]* ]] && return 0
    done
    return 1
}

# Succeed if a process (/proc/PID) is a client that adds or removes a member of this cluster.
changes_members() {
    local process=$1 settings pattern=$'[\n/]member[\n/](add|remove)\n|/v2/members'
    read_settings "$process"
    [[ $settings =~ $pattern ]] || return 1
    names_any "$settings" "$etcd_client_addresses $etcd_peer_addresses"
}

is_changing_members() {
    local file
    # shellcheck disable=SC2013  # The paths have no spaces.
    for file in $(grep -lsxE 'etcdctl|curl|wget' /proc/[0-9]*/comm); do
        changes_members "${file%/comm}" && return 0
    done
    return 1
}

# A trial is a start that is stopped again. Whatever descends from its start command has this
# variable.
trial_variable() {
    echo "REQUORUM_TRIAL=${barrier_owner/ /-}"
}

list_trial_processes() {
    grep -lszxF "$(trial_variable)" /proc/[0-9]*/environ | cut -d / -f 3
}

# Run the start command behind the barrier.
start_trial() {
    local start_command=$1 stop_command=$2 output_file=$3
    raise_barrier watch_trial "$stop_command" || return 1
    run_start_command "$start_command" "$output_file" "$(trial_variable)"
}

# End what the stop command has left of a trial, and lower the barrier. A client may still be
# retrying its request.
end_trial() {
    local begun=$SECONDS signal=TERM pids
    while pids=$(list_trial_processes) && [ -n "$pids" ]; do
        ((SECONDS - begun < 6)) || break
        if ((SECONDS - begun >= 3)); then
            signal=KILL
        fi
        # shellcheck disable=SC2086  # Each ID is an argument.
        kill -s "$signal" $pids 2> /dev/null
        sleep 0.05
    done
    await_clients
    lower_barrier
}

# Succeed if a process (/proc/PID) has started behind the barrier, and has lost its parent. A
# supervisor may signal only the script, whose client then keeps retrying. Its name and arguments
# need not show what it does.
is_new_orphan() {
    local process=$1
    local pid=${process##*/} stat fields state parent session started
    read -r stat 2> /dev/null < "$process/stat" || return 1
    read -ra fields <<< "${stat##*) }"
    state=${fields[0]}
    parent=${fields[1]}
    session=${fields[3]}
    started=${fields[19]}
    [[ $parent == 1 && $state != Z ]] || return 1
    # A service is a child of systemd too, but leads its session.
    [[ $session != "$pid" ]] || return 1
    # A process that is older than the barrier's owner does not come from this start.
    ((started >= ${barrier_owner#* })) || return 1
    # A container's processes end with it, so one with its own network is not from this script.
    [[ $process/ns/net -ef /proc/self/ns/net ]]
}

has_new_orphan() {
    local process
    for process in /proc/[0-9]*; do
        is_new_orphan "$process" && return 0
    done
    return 1
}

# Wait for the clients that the launcher has left. Those of a supervised script do not descend from
# the start command.
await_clients() {
    local end=$((SECONDS + 15))
    while is_changing_members || has_new_orphan; do
        ((SECONDS < end)) || return 0
        sleep 0.1
    done
}

# End a trial if its script is killed. This runs detached.
watch_trial() {
    local stop_command=$1
    while owns_barrier && is_owner_alive; do
        sleep 0.2
    done
    owns_barrier || return 0
    run_stop_command "$stop_command"
    end_trial
}

give_up_start() {
    local stop_command=$1
    owns_barrier || return 0
    # A launcher that is still waiting would reach the cluster once the barrier is lowered.
    if ! is_data_served; then
        run_stop_command "$stop_command"
        await_clients
    fi
    lower_barrier
}

# Lower the barrier once etcd has opened its data. This runs detached. If the script has ended
# before that, the launcher gets another minute, in which the run can roll back a join.
watch_start() {
    local stop_command=$1 end=$((SECONDS + 60))
    while owns_barrier && ! runs_on_own_data; do
        if is_owner_alive; then
            end=$((SECONDS + 60))
        elif is_stopped; then
            await_clients
            break
        elif ((SECONDS >= end)); then
            # `explain_start` leaves this file if the launcher is not waiting, but etcd exits.
            [ -e "$barrier/failed" ] || give_up_start "$stop_command"
            break
        fi
        sleep 0.2
    done
    lower_barrier
}
