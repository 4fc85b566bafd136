# shellcheck shell=bash
# Reach Docker. Call `docker_is_up` before asking it anything: docker.socket would start a stopped
# Docker, which would then start etcd.

# These come from facts/preamble.py.
: "${etcd_compose_project=}" "${etcd_compose_service=}"
# These come from docker.py.
: "${docker_service=}" "${compose_label=}"

docker_is_up() {
    case $(systemctl show "$docker_service" -p ActiveState) in
        *=active | *=activating | *=reloading) return 0 ;;
        *) return 1 ;;
    esac
}

ask_docker() {
    timeout -k 1 10 docker "$@"
}

# Print the data root of a Docker that cannot be asked. It may be set in the unit's command, in the
# variables of that command, or in Docker's JSON file.
configured_docker_root() {
    local text files root='' json_file=/etc/docker/daemon.json
    local path="[\"']?(/[^\"'[:space:]]+)"
    text=$(systemctl show "$docker_service" -p ExecStart -p Environment -p EnvironmentFiles \
        2> /dev/null)
    files=$(sed -nE 's/^EnvironmentFiles?=(\S+).*/\1/p' <<< "$text")
    # shellcheck disable=SC2086  # The variable is a list of paths, which may be globs.
    text+=" $(grep -hsv '^\s*#' $files /dev/null)"
    if [[ $text =~ --config-file[=\ ]+$path ]]; then
        json_file=${BASH_REMATCH[1]}
    fi
    text+=" $(cat "$json_file" 2> /dev/null)"
    # `graph` and `-g` are the older names of `data-root`.
    if [[ $text =~ (data-root|--graph|\"graph|[\ \"\'=]-g)\"?[[:space:]=:]+$path ]]; then
        root=${BASH_REMATCH[2]%/}
    fi
    echo "${root:-/var/lib/docker}"
}

docker_root() {
    if docker_is_up; then
        ask_docker info -f '{{.DockerRootDir}}' 2> /dev/null | grep ^/ && return
    fi
    configured_docker_root
}

# Print the containers of etcd's Compose service, newest first.
# shellcheck disable=SC2120  # Other scripts pass further options of `docker ps`.
service_ids() {
    # The last filter leaves out the containers of `docker compose run`, which are not the member.
    ask_docker ps -aq --no-trunc \
        -f "label=$compose_label.project=$etcd_compose_project" \
        -f "label=$compose_label.service=$etcd_compose_service" \
        -f "label=$compose_label.oneoff=False" "$@"
}

# Print the log of the service's newest container. The arguments are options of `docker logs`.
service_log() {
    local ids
    docker_is_up || return
    ids=$(service_ids) || return
    [ -n "$ids" ] || return 1
    ask_docker logs "$@" "${ids%%$'\n'*}" 2>&1
}
