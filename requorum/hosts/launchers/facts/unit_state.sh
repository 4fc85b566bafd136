# shellcheck shell=bash
# Print the state of a systemd unit that runs etcd or its container.
# This needs service.sh and `must`.

# These come with find_runtime.sh.
: "${kind=}" "${unit=}" "${openshift_pods=}"
# These come from service.py.
: "${usual_conf=}" "${master_config=}" "${recovery_marker=}"
: "${false_spellings=}" "${manager_environment=}"

# Print the variables with which an environment file after etcd.conf sets the member's name,
# directories, URLs or certificates. systemd loads the files in order, and the last one wins.
print_conf_overrides() {
    local file is_after_conf=''
    local names='NAME|DATA_DIR|WAL_DIR|INITIAL_[A-Z_]*|[A-Z_]*URLS|[A-Z_]*FILE'
    for file; do
        if [ "$file" = "$usual_conf" ]; then
            is_after_conf=yes
        elif [[ -n $is_after_conf && -f $file ]] && ! is_our_force_file "$file"; then
            sed -nE "s!^[[:space:]]*ETCD_($names)=.*!Overrides=ETCD_\1 in $file!p" "$file"
        fi
    done
}

# Inspect the files that the unit loads, given the output of `systemctl show`.
inspect_unit_files() {
    local shown=$1 line loaded='' environment_files=() matches on_disk files
    while IFS= read -r line; do
        case $line in
            FragmentPath=* | DropInPaths=*) loaded+=" ${line#*=}" ;;
            # systemd 219 uses the singular. The path is followed by "(ignore_errors=...)".
            EnvironmentFile=*' ('* | EnvironmentFiles=*' ('*)
                line=${line#*=}
                # It may be a glob, and may have spaces.
                matches=()
                if [[ ${line% (*} == *[*?[\\]* ]]; then
                    mapfile -t matches < <(compgen -G "${line% (*}" | sort)
                fi
                [ "${#matches[@]}" -gt 0 ] || matches=("${line% (*}")
                environment_files+=("${matches[@]}")
                ;;
        esac
    done <<< "$shown"
    # Include the files that systemd has not loaded yet, because the next daemon-reload will.
    printf -v on_disk '%s ' {/etc,/run,/usr/lib}/systemd/{system/"$unit",system.conf}{,.d/*.conf}
    # shellcheck disable=SC2086  # These are lists of paths, which may be globs.
    mapfile -t files < <(readlink -e $loaded "${environment_files[@]}" $on_disk | sort -u)
    inspect_files "${files[@]}"
    print_conf_overrides "${environment_files[@]}"
}

# systemd hands its own environment to every service, so that can force etcd too.
inspect_manager_environment() {
    systemctl show-environment | sed -nE \
        -e "/^ETCD_FORCE_NEW_CLUSTER=($false_spellings)?\$/d" \
        -e "s/^ETCD_FORCE_NEW_CLUSTER=.*/Forces=$manager_environment/p"
}

# Succeed if this host only looks as if etcd were a service, because its manifest is gone.
is_manifest_missing() {
    local shown=$1 fence=$2
    [ "$kind" = service ] || return 1
    # An OpenShift master with the manifest directory (3.10 and later) runs etcd as a static pod.
    [[ -d $openshift_pods && -f $master_config ]] || return 1
    [[ $shown =~ LoadState=(masked|not-found) ]] && return 0
    # A unit may have been installed together with etcdctl. If it is in use, it is the real etcd.
    [[ $shown =~ UnitFileState=disabled && $shown =~ ActiveState=(inactive|failed) ]] || return 1
    # So is a unit that a recovery has stopped.
    [[ -e $fence || -e $recovery_marker ]] && return 1
    # An interrupted upgrade from 3.9, or an operator's own pods, also create the directory.
    # The API server is then a unit too.
    ! systemctl show {atomic-openshift,origin}-master-api.service -p LoadState | grep -q '=loaded$'
}

# The arguments are the paths of Requorum's drop-ins. The script ends if systemd cannot be asked.
print_etcd_unit_state() {
    local force=$1 fence=$2 shown
    # systemd 219 has no BindPaths, and exits with 1 if it is asked for an unknown property.
    # The lists are written out, so that test_systemd_properties.py can check them.
    shown=$(systemctl show "$unit" --no-pager -p \
        LoadState,ActiveState,SubState,UnitFileState,MainPID,Result,FragmentPath,DropInPaths,ExecStart,EnvironmentFiles,User,BindPaths) ||
        shown=$(must systemctl show "$unit" --no-pager -p \
            LoadState,ActiveState,SubState,UnitFileState,MainPID,Result,FragmentPath,DropInPaths,ExecStart,EnvironmentFiles,User) ||
        exit
    printf '%s\n' "$shown"
    inspect_unit_files "$shown"
    inspect_manager_environment
    if [ -e "$force" ]; then
        echo OurForce=yes
    fi
    if [ -e "$fence" ]; then
        echo OurFence=yes
    fi
    if is_manifest_missing "$shown" "$fence"; then
        echo Astray=yes
    fi
}
