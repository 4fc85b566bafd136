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

# Answer with the units that start supervisord or an existing container.
# The arguments are systemd's directories.
ask_units() {
    local folder files=() pattern='^ExecStart=.*(supervisord|(docker|podman) +(container +)?start)'
    for folder; do
        files+=("$folder"/*.service "$folder"/*.service.d/*.conf)
    done
    # Without /dev/null, grep would read its standard input if no file matches the globs.
    answer units "$(grep -HsE "$pattern" "${files[@]}" /dev/null)"
}

# Answer with the name that supervisord has for each of these process IDs.
ask_processes() {
    local pid name
    for pid; do
        name=$(grep -zs '^SUPERVISOR_PROCESS_NAME=' "/proc/$pid/environ" |
            tr -d '\0' | cut -d = -f 2-)
        answer "program $pid" "$name"
    done
}

# Print the working directory, the unit and the arguments of a process, one on each line.
describe_supervisor() {
    local process=$1
    readlink "$process/cwd" || echo /
    grep -oE '[^/]+\.service$' "$process/cgroup" | grep -m 1 . || echo
    tr '\0' '\n' < "$process/cmdline"
}

ask_supervisors() {
    local file process
    grep -lszE '^(\S*/)?supervisord$' /proc/[0-9]*/cmdline /dev/null | while read -r file; do
        process=${file%/cmdline}
        # The paths of a supervisord in a container mean nothing here, unless it shares our root.
        if grep -qsE '/(docker[-/]|libpod-|kubepods)' "$process/cgroup"; then
            [ "$process/root" -ef / ] || continue
        fi
        answer "supervisord ${process##*/}" "$(describe_supervisor "$process")"
    done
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
