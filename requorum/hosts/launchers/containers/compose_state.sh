# shellcheck shell=bash
# Print the state of etcd's Compose service, as `systemctl show` would for a unit.
# This needs docker.sh and `etcd_lives`.

# These come from facts/preamble.py.
: "${etcd_compose_project=}" "${etcd_compose_service=}" "${etcd_compose_directory=}"
# `find_runtime` sets the unit, which is Docker's. The others come from Python.
: "${unit=}" "${compose_label=}" "${compose_fence=}" "${compose_force=}"

# Print the status, process ID, exit code and restart policy of each container of the service.
# Fail if Docker cannot be asked.
reported_containers() {
    local ids
    local format='{{.State.Status}} {{.State.Pid}} {{.State.ExitCode}}'
    format+=' {{.HostConfig.RestartPolicy.Name}}'
    docker_is_up || return 1
    ids=$(service_ids 2> /dev/null) || return 1
    [ -n "$ids" ] || return 0
    # shellcheck disable=SC2086  # Each ID is an argument.
    ask_docker container inspect -f "$format" $ids
}

# Print the same from the files of a stopped Docker, followed by the file that has the policy.
stored_containers() {
    local file policy
    grep -lsF "\"$compose_label.project\":\"$etcd_compose_project\"" \
        "$(configured_docker_root)"/containers/*/config.v2.json |
        while IFS= read -r file; do
            grep -qF "\"$compose_label.service\":\"$etcd_compose_service\"" "$file" || continue
            file=${file%/*}/hostconfig.json
            policy=$(sed -nE 's/.*"RestartPolicy":\{"Name":"([a-z-]*)".*/\1/p' "$file")
            echo "exited 0 0 ${policy:-no} $file"
        done
}

# Print the units whose files mention Compose or the project's directory.
list_units_near_compose() {
    grep -lsF -e compose -e "$etcd_compose_directory" \
        /etc/systemd/system/*.service{,.d/*.conf} /usr/lib/systemd/system/*.service < /dev/null |
        sed -E 's,.*/([^/]*\.service).*,\1,' | sort -u
}

# Print the units that run `compose up` on the project, and are enabled or still attached to it.
launchers() {
    local name shown program
    local starts=$'compose[^\n]* (up|start)([^[:alnum:]_]|$)' edge='[^[:alnum:]_.-]'
    for name in $(list_units_near_compose); do
        # For a template, ask about the instance that is named after the project's directory.
        name=${name/@./@${etcd_compose_directory##*/}.}
        shown=$(systemctl show "$name" -p ExecStart -p WorkingDirectory -p UnitFileState -p MainPID)
        shown+=$'\n'
        # Unless the unit calls Docker itself, its script may do so. Search that text too.
        if [[ $shown =~ argv\[\]=([^\ ]*/(ba)?sh\ )?(/[^\ ]+) ]]; then
            program=${BASH_REMATCH[3]}
            if [[ $program != */docker* || $program == *.sh ]]; then
                shown+=$(grep -Isv -m 500 '^ *#' "$program")$'\n'
            fi
        fi
        [[ $shown =~ $starts ]] || continue
        # The edges keep /srv/db from matching another project in /srv/db2.
        [[ $shown =~ $edge"$etcd_compose_directory"$edge ]] || continue
        # This unit must not be reported as a second etcd, whatever its name.
        etcd_neighbours+=" $name"
        if [[ $shown == *UnitFileState=enabled* ]]; then
            echo "Launcher=$name"
        fi
        if [[ $shown != *MainPID=0* ]]; then
            echo "Attached=$name"
        fi
    done
}

compose_service() {
    local containers status pid code policy file
    local active=inactive sub=dead main_pid=0 restart=no drop_ins=''
    if containers=$(reported_containers); then
        echo Engine=up
    else
        containers=$(stored_containers)
        # With live-restore, containers outlast Docker.
        if etcd_lives; then
            active=active
            sub=running
        fi
    fi
    # There are two containers while Compose replaces one. A policy or a process of either counts.
    while read -r status pid code policy file; do
        if [ "${policy:-no}" != no ]; then
            restart=$policy
        fi
        if [ -n "$file" ]; then
            echo "PolicyFile=$file"
        fi
        [ "$active" = active ] && continue
        case $status-$code in
            running-* | paused-*)
                active=active
                sub=$status
                main_pid=$pid
                ;;
            restarting-*)
                active=activating
                sub=auto-restart
                ;;
            # There is no container, or it was stopped. 137 and 143 stand for SIGKILL and SIGTERM.
            - | *-0 | *-137 | *-143) ;;
            *)
                active=failed
                sub=failed
                ;;
        esac
    done <<< "$containers"
    if [ -e "$compose_fence" ]; then
        echo OurFence=yes
        # The fence is in effect only once Docker no longer restarts the container.
        if [ "$restart" = no ]; then
            drop_ins=$compose_fence
        fi
    fi
    if [ -e "$compose_force" ]; then
        echo OurForce=yes
        drop_ins+=" $compose_force"
    fi
    printf '%s\n' LoadState=loaded "ActiveState=$active" "SubState=$sub" "MainPID=$main_pid" \
        FragmentPath= "DropInPaths=$drop_ins" "Policy=$restart"
    systemctl show "$unit" -p UnitFileState
    launchers
}
