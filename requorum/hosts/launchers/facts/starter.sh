# shellcheck shell=bash
# Ask what should start etcd: systemd, the kubelet, the container engine or another launcher.
# A runtime supplies only these facts. changes/start_log.sh has the rule that judges them.
#
# Each `since` is the Unix time at which the start began. This needs etcd_log.sh.

# `find_runtime` sets the first two, and the others come from preamble.py.
: "${kind=}" "${unit=}" "${etcd_unit=}" "${etcd_operators_commands=}"
# runtimes/data_only/start.sh sets this.
: "${start_command_pid=}"

# Print the matching lines of etcd's service log since a time, each after its own time.
logged_since() {
    local since=$1 pattern=$2
    local at text
    timed_log 2000 2> /dev/null | grep -aE "$pattern" | tail -n 12 | while read -r at text; do
        [ "$(date -d "$at" +%s 2> /dev/null || echo 0)" -lt "$since" ] ||
            printf '%s\n' "$at $text"
    done
}

# Any further arguments are options of journalctl.
read_journal_since() {
    local since=$1
    timeout -k 1 5 journalctl -q --no-pager -o cat --since "$(date -d "@$since" '+%F %T')" \
        "${@:2}" 2> /dev/null
}

# Print the last lines that the starter has logged. Its unit is `$unit`.
starter_log() {
    local since=$1
    find_runtime
    [ -n "$unit" ] || return 0
    if is_run_by_kubelet; then
        print_kubelet_lines "$since"
    else
        print_unmet_requirements "$since"
        read_journal_since "$since" -u "$unit" | tail -n 8
    fi
}

# The unit's own log names neither a dependency that has failed nor, in systemd 219, a condition.
print_unmet_requirements() {
    local since=$1 required
    if systemctl show "$unit" -p ConditionResult | grep -q '=no$'; then
        systemctl status -l -n 0 "$unit" | grep -aoE 'Condition[A-Za-z]+=.* was not met'
    fi
    for required in $(systemctl show "$unit" -p Requires,Requisite,BindsTo |
        sed -nE 's/^(Requires|Requisite|BindsTo)=//p'); do
        systemctl is-active -q -- "$required" && continue
        echo "$unit requires $required, which is not active."
        read_journal_since "$since" -u "$required" | tail -n 3
    done
}

# The kubelet logs much about other things, so its last lines about etcd or a manifest come first.
print_kubelet_lines() {
    local since=$1 lines
    # Left out are the requests that fail for lack of an API server, and dumps of a container's
    # definition, which may have secrets.
    lines=$(read_journal_since "$since" -u "$unit" | grep -avE 'dial tcp|&Container\{|^\s' |
        sed -E 's/^[IWEF][0-9]{4} [^]]*\] //; /.{300}/s/^(.{0,280}) .*/\1 .../')
    {
        grep -aiE 'etcd|manifest|static ?pod' <<< "$lines" | tail -n 2
        grep -aiE 'err=|fail' <<< "$lines" | tail -n 2
        tail -n 1 <<< "$lines"
    } | awk 'NF && !seen[$0]++'
}

# Succeed if the starter has run etcd's command, however briefly.
was_start_attempted() {
    local since=$1 began
    find_runtime
    if has_own_unit; then
        began=$(systemctl show "$unit" -p ExecMainStartTimestamp |
            sed -n 's/^ExecMainStartTimestamp=//p')
        [[ $began == *[0-9]* ]] && (($(date -d "$began" +%s 2> /dev/null || echo 0) >= since))
    else
        logged_since "$since" . | grep -qav ' systemd\[1\]: '
    fi
}

# Succeed if the starter is known not to be working on a start. What is merely slow is not idle.
is_starter_idle() {
    local since=$1
    find_runtime
    case $kind in
        compose) return 1 ;; # Its start command waits for the engine, and reports a failure.
        static-pod) is_kubelet_idle "$since" ;;
        data-only) is_launcher_idle && ! was_start_attempted "$since" ;;
        *) is_unit_idle ;;
    esac
}

is_unit_idle() {
    local shown
    shown=$(systemctl show "$unit" -p ActiveState -p Job)
    # A unit that waits for another one is inactive too, but has a job.
    [[ $shown =~ ActiveState=(inactive|failed) && ! $shown =~ Job=[1-9] ]]
}

is_launcher_idle() {
    if [[ -n $etcd_unit && -z $etcd_operators_commands ]] && is_unit_idle; then
        return 0
    fi
    # Otherwise only a start command that has ended with an error shows it.
    [ -n "$start_command_pid" ] || return 1
    ! kill -0 "$start_command_pid" 2> /dev/null && ! wait "$start_command_pid"
}

is_kubelet_idle() {
    local since=$1 log stage
    log=$(read_journal_since "$since" -u "$unit")
    # It names a pod or its volumes as soon as it has accepted it, before it pulls an image.
    if grep -qaE 'etcd-(certs|data)|kube-system/etcd-|etcd-[^ ]*_kube-system' <<< "$log"; then
        return 1
    fi
    # A kubelet that is still starting has not looked at its directory yet.
    stage=$(grep -aE '^Start(ed|ing) |main sync loop|[Mm]ain process exited' <<< "$log" | tail -n 1)
    [[ -n $stage && ! $stage =~ ^Start(ed|ing) ]]
}
