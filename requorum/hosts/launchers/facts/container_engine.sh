# shellcheck shell=bash
# Ask Docker or Podman about named volumes. This needs containers/docker.sh and `answer`.

# These come from container_engine.py and containers/docker.py.
: "${engine=}" "${containers_storage_conf=}" "${docker_service=}"

is_engine_hanging=''

# Run the engine's program with these arguments.
ask_engine() {
    # Every further question would wait for the same timeout.
    [ -z "$is_engine_hanging" ] || return 1
    if [ "$engine" != podman ] && ! docker_is_up; then
        # Asking a stopped Docker would start it. But if it has no unit, then `docker` comes from
        # a snap or is Podman.
        [[ $(systemctl show "$docker_service" -p LoadState) == *=not-found ]] || return 1
    fi
    timeout -k 1 10 "$engine" "$@" 2> /dev/null
}

configured_podman_root() {
    local setting="^\s*graphroot\s*=\s*[\"']([^\"']+).*" root
    root=$(sed -nE "s/$setting/\1/p" "$containers_storage_conf" 2> /dev/null)
    echo "${root:-/var/lib/containers/storage}"
}

# Answer with three lines: a volume's state, its default path and its description. The states are:
#   reported  The engine has described the volume.
#   absent    The engine responds, but has not described it.
#   stored    The engine does not respond, and the volume is under its configured data root.
#   unknown   The engine does not respond, and the volume is not there.
ask_volume() {
    local name=$1
    local state=reported root='' description status
    description=$(ask_engine volume inspect -f '{{json .}}' -- "$name")
    status=$?
    # The statuses from 124 on are those of `timeout`, but Podman uses 125 for its own errors.
    if ((status >= 124 && status != 125)); then
        is_engine_hanging=yes
    fi
    if ((status != 0)); then
        state=absent
        description=''
        root=$(ask_engine info -f '{{.DockerRootDir}}/volumes') ||
            root=$(ask_engine info -f '{{.Store.VolumePath}}')
        if [[ $root != /*/* ]]; then
            root=$("configured_${engine}_root")/volumes
            state=unknown
            if [ -d "$root/$name" ]; then
                state=stored
                description=$(cat "$root/$name/opts.json" 2> /dev/null)
            fi
        fi
    fi
    answer "volume $name" "$state"$'\n'"$root/$name/_data"$'\n'"$description"
}
