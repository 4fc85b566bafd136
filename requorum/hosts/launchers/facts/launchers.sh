# shellcheck shell=bash
# Questions about what starts an etcd whose definition Requorum cannot edit. They change nothing.
# This needs `answer TOPIC TEXT`, `list_containers` and `configured_podman_root`.

shopt -s nullglob

ask_docker_containers() {
    type -P docker > /dev/null || return 0
    answer containers "$(list_containers .)"
}

inspect_podman_containers() {
    local line
    timeout -k 1 10 podman container inspect -f '{{json .}}' "$@" 2> /dev/null |
        while IFS= read -r line; do
            echo "container=$(base64 -w0 <<< "$line")"
        done
}

ask_podman() {
    local listed ids stores=("$(configured_podman_root)"/*-containers/*containers.json /dev/null)
    # Podman's own commands would create its files on a host where it has never run.
    grep -qs '[[:alnum:]]' "${stores[@]}" || return 0
    type -P podman > /dev/null || return 0
    if ! listed=$(timeout -k 1 10 podman ps -a --no-trunc --format '{{.ID}}' 2>&1); then
        # A broken Podman matters only if one of its containers may be etcd's.
        if grep -qsi etcd "${stores[@]}"; then
            answer podman-error "${listed:-no response}"
        fi
        return 0
    fi
    # The output includes any warnings.
    mapfile -t ids < <(grep -oE '^[0-9a-f]{64}' <<< "$listed")
    [ "${#ids[@]}" -gt 0 ] || return 0
    answer podman "$(inspect_podman_containers "${ids[@]}")"
}

# Given /proc/PID/root/PATH, answer whether that process sees the host's file there, or another.
ask_view() {
    local path=$1 view=absent
    if [ "$path" -ef "/${path#*[0-9]/root/}" ]; then
        view=same
    elif [ -e "$path" ]; then
        view=other
    fi
    answer "view $path" "$view"
}

# Answer with the units that have an ExecStart that contains the pattern.
# The other arguments are systemd's directories.
ask_units() {
    local pattern="^ExecStart=.*($1)" folder files=()
    shift
    for folder; do
        files+=("$folder"/*.service "$folder"/*.service.d/*.conf)
    done
    # Without /dev/null, grep would read its standard input if no file matches the globs.
    answer units "$(grep -HsE "$pattern" "${files[@]}" /dev/null)"
}

# Answer with the files that match a glob, newest first.
ask_matches() {
    local glob=$1
    answer "matches $glob" "$(compgen -G "$glob" | xargs -rd '\n' ls -1td --)"
}

ask_contents() {
    local glob=$1 file
    ask_matches "$glob"
    compgen -G "$glob" | while IFS= read -r file; do
        answer "content $file" "$(head -c 262144 -- "$file" 2> /dev/null)"
    done
}

# Answer with the text of a script. The answer is empty for any other file.
ask_script() {
    local path=$1 magic='' text=''
    if [ -f "$path" ]; then
        { read -rn 2 magic < "$path"; } 2> /dev/null
        if [[ $magic == '#!' || $path == *.sh ]]; then
            text=$(head -c 262144 -- "$path" | tr -d '\0')
        fi
    fi
    answer "script $path" "$text"
}
