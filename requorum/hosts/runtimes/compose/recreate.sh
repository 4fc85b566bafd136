# shellcheck shell=bash
# Replace the container of etcd's Compose service by one with the current settings.
# This needs containers/docker.sh, and `run_compose` and `run_forced_compose` from changes.py.

# The first comes from facts/preamble.py, and the others from changes.py.
: "${etcd_image=}" "${compose_force=}" "${recreated_service=}"

# An interrupted replacement leaves a second container, whose name Compose needs.
remove_unfinished_container() {
    local ids newest
    ids=$(service_ids) || return 1
    newest=${ids%%$'\n'*}
    # The only container must stay, because Compose hands its anonymous volumes on.
    [ "$ids" = "$newest" ] && return 0
    # The leftover has never run.
    [[ $(service_ids -f status=created) == "$newest"* ]] || return 0
    ask_docker rm "$newest"
}

# The mode is `-d` or `--no-start`. The new container is forced if the force's file exists.
recreate() {
    local mode=$1
    # Compose must leave the project's other services alone, and must not build another image.
    local options=("$mode" --no-deps --no-build --force-recreate)
    remove_unfinished_container || return 1
    # With `pull_policy: always`, Compose would upgrade etcd, or fail without its registry.
    if ask_docker image inspect "$etcd_image" &> /dev/null; then
        # Old versions of Compose lack the option.
        if [[ $(docker compose up --help) == *'--pull '* ]]; then
            options+=(--pull=never)
        fi
    fi
    if [ -e "$compose_force" ]; then
        run_forced_compose up "${options[@]}" "$recreated_service" < /dev/null
    else
        run_compose up "${options[@]}" "$recreated_service" < /dev/null
    fi
}
