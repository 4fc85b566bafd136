# shellcheck shell=bash
# Look at the containers of etcd's Compose service, and set their restart policy.
# This needs containers/docker.sh and `update_policy`.
#
# The predicates take options of `docker ps`. Both `has_container` and `has_no_container` fail if
# Docker cannot be asked, because neither is established then.

# This comes from changes.py.
: "${running_container_filters=}"

has_container() {
    local ids
    docker_is_up || return
    ids=$(service_ids "$@") || return
    [ -n "$ids" ]
}

has_no_container() {
    local ids
    docker_is_up || return
    ids=$(service_ids "$@") || return
    [ -z "$ids" ]
}

is_compose_service_stopped() {
    etcd_lives && return 1
    # shellcheck disable=SC2086  # The filters are separate arguments.
    has_no_container $running_container_filters
}

# Print the restart policy of each container, in the form that `docker update` takes.
policies() {
    local ids
    local format='{{with .HostConfig.RestartPolicy}}{{or .Name "no"}}'
    format+='{{if .MaximumRetryCount}}:{{.MaximumRetryCount}}{{end}}{{end}}'
    docker_is_up || return 1
    ids=$(service_ids) || return 1
    [ -n "$ids" ] || return 0
    # shellcheck disable=SC2086  # Each ID is an argument.
    ask_docker container inspect -f "$format" $ids
}

# Set a restart policy. Any further arguments select the containers.
set_policy() {
    local policy=$1 ids
    ids=$(service_ids "${@:2}") || return
    [ -n "$ids" ] || return 0
    # shellcheck disable=SC2086  # Each ID is an argument.
    update_policy "$policy" $ids
}
