# shellcheck shell=bash
# Print what runs etcd and its state, as KEY=VALUE lines that service.py parses.
#
# This needs find_runtime.sh, `forced_by_us` and the script of each runtime: unit_state.sh,
# launcher_state.sh, containers/pod.sh and containers/compose_state.sh.

# These come from preamble.py.
: "${etcd_image=}" "${etcd_container=}" "${etcd_neighbours=}"
: "${etcd_forced_in=}" "${etcd_config_files=}"
# These come with find_runtime.sh.
: "${kind=}" "${unit=}" "${usual_service=}" "${container_service=}"
# These come from service.py. In a format, %s stands for the unit.
: "${force_path_format=}" "${fence_path_format=}" "${force_environment=}" "${usual_conf=}"
: "${force_lines_bytes=}" "${force_turned_off=}" "${force_mentioned=}"

is_our_force_file() {
    local file=$1
    [[ $file == "$force_drop_in" || $file == "$force_environment" ]]
}

# Print a file without the lines that Requorum has put at its top for a forced start.
print_without_our_force() {
    local file=$1
    if [[ -n $is_forced_in_conf && $file == "$usual_conf" ]]; then
        tail -c +$((force_lines_bytes + 1)) "$file"
    else
        cat "$file"
    fi
}

# Print which of the given files force a new cluster or select a YAML configuration.
inspect_files() {
    local suspects file settings
    # One grep rules out most files cheaply.
    mapfile -t suspects < <(grep -lsiE 'force[-_]new[-_]cluster|config[-_]file' "$@" < /dev/null)
    for file in "${suspects[@]}"; do
        [ -f "$file" ] || continue
        # Requorum's own force is reported as `OurForce`.
        is_our_force_file "$file" && continue
        [[ $file == /run/requorum-force.d/* ]] && continue
        # `print_runtime_state` has already reported this file.
        [ "$file" -ef "$etcd_forced_in" ] && continue
        # For a unit that Quadlet has generated, its source counts.
        [[ $file == */systemd/generator/* && $etcd_config_files == *.container* ]] && continue
        settings=$(print_without_our_force "$file" |
            grep -vE '^[[:space:]]*([#;]|$)' |
            sed -E "s/$force_turned_off//Ig")
        if grep -qiE "$force_mentioned" <<< "$settings"; then
            echo "Forces=$file"
        fi
        if grep -qE -- "--?config-file|ETCD_CONFIG_FILE=[\"']?[^\"' ]" <<< "$settings"; then
            echo "ConfigFile=$file"
        fi
    done
}

# Print the other etcd units that are active or enabled. systemctl is slow, so it is called once.
print_other_etcd_units() {
    local line index=0 units=("$usual_service")
    if [ "$kind" != container ]; then
        units+=("$container_service")
    fi
    while IFS= read -r line; do
        case $line in
            # An empty line ends a unit.
            '') index=$((index + 1)) ;;
            ActiveState=active | ActiveState=activating | UnitFileState=enabled*)
                # A neighbour is known not to run this member.
                [[ " $etcd_neighbours " == *" ${units[index]} "* ]] && continue
                echo "Beside=${units[index]}"
                ;;
        esac
    done < <(systemctl show "${units[@]}" --no-pager -p ActiveState -p UnitFileState)
}

print_runtime_state() {
    local force_drop_in fence_drop_in is_forced_in_conf=''
    find_runtime
    # shellcheck disable=SC2059  # The variable is a format.
    printf -v force_drop_in "$force_path_format" "$unit"
    # shellcheck disable=SC2059  # The variable is a format.
    printf -v fence_drop_in "$fence_path_format" "$unit"
    # Requorum forces containers and pods through etcd.conf or the manifest, but never a service.
    if [ "$kind" != service ] && forced_by_us; then
        is_forced_in_conf=yes
    fi
    echo "Runtime=$kind $unit"
    if [ -n "$etcd_image" ]; then
        printf '%s\n' "Image=$etcd_image" "Container=$etcd_container"
    fi
    if [ -n "$etcd_forced_in" ]; then
        echo "Forces=$etcd_forced_in"
    fi
    case $kind in
        static-pod) static_pod ;;
        compose) compose_service ;;
        data-only)
            launcher_state
            return 0
            ;;
        *) print_etcd_unit_state "$force_drop_in" "$fence_drop_in" ;;
    esac
    if [ "$kind" != service ]; then
        print_other_etcd_units
    fi
    if [ -n "$is_forced_in_conf" ]; then
        echo OurForce=yes
    fi
}
