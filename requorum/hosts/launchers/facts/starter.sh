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
        read_journal_since "$since" -u "$unit" | tail -n 8
    fi
}

# Succeed if a timestamp of the unit is not before a time.
is_stamped_since() {
    local property=$1 since=$2 stamp
    stamp=$(systemctl show "$unit" -p ExecMainStartTimestamp,ConditionTimestamp,InactiveExitTimestamp |
        sed -n "s/^$property=//p")
    [[ $stamp == *[0-9]* ]] && (($(date -d "$stamp" +%s 2> /dev/null || echo 0) >= since))
}

# This and the next two print why systemd has not run etcd. systemd 219 does not log the condition.
print_unmet_conditions() {
    is_stamped_since ConditionTimestamp "$1" || return 1
    LC_ALL=C systemctl status -l -n 0 "$unit" | grep -aoE '(Condition|Assert)[A-Za-z]+=.* was not met' |
        sed 's/.*/systemd did not start etcd, because &./'
}

# The command's arguments are left out, because they may contain secrets.
print_failed_preparation() {
    local failed='.*\{ path=([^;]*) ; .*ignore_errors=no ;.* status=([1-9][^ ]*) .*'
    is_stamped_since InactiveExitTimestamp "$1" || return 1
    systemctl show "$unit" -p ExecStartPre |
        sed -nE "s|$failed|systemd did not start etcd, because its ExecStartPre command \1 failed with status \2.|p"
}

# The unit's own log does not name the dependency. One that is inactive may just have done its work.
print_failed_dependencies() {
    local since=$1 required state faulty='=(failed|not-found|masked)'
    read_journal_since "$since" -u "$unit" | grep -qa '^Dependency failed for ' && faulty+='|=inactive'
    for required in $(systemctl show "$unit" -p Requires,Requisite,BindsTo |
        sed -nE 's/^(Requires|Requisite|BindsTo)=//p'); do
        state=$(systemctl show -p LoadState -p ActiveState -p ExecMainCode -p Result -- "$required")
        [[ $state =~ $faulty && ! ($state == *ExecMainCode=1* && $state == *Result=success*) ]] || continue
        echo "systemd did not start etcd. It requires $required, which is not active."
        read_journal_since "$since" -u "$required" | tail -n 3 | sed 's/^/  /'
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
    local since=$1
    find_runtime
    if has_own_unit; then
        is_stamped_since ExecMainStartTimestamp "$since"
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
