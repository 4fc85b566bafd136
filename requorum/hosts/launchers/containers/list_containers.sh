# shellcheck shell=bash
# Print Docker's containers for `parse` in docker.py. The lines contain secrets.
# This needs docker.sh.

# Inspect the containers whose line in a listing of `docker ps` matches a pattern.
inspect_listed_containers() {
    local pattern=$1 listing=$2 ids line
    # A name that begins with k8s_ is that of a pod's container. The kubelet manages it, so it must
    # not be taken for a member that Compose or `docker run` has started.
    ids=$(grep -i "$pattern" <<< "$listing" | grep -v ' k8s_' | cut -d ' ' -f 1)
    [ -n "$ids" ] || return 0
    # shellcheck disable=SC2086  # Each ID is an argument.
    ask_docker container inspect -f '{{json .}}' $ids 2> /dev/null |
        while IFS= read -r line; do
            echo "container=$(base64 -w0 <<< "$line")"
        done
}

# Print the matching containers from Docker's own files.
read_container_files() {
    local pattern=$1 root=$2 file
    grep -lsi "$pattern" "$root"/containers/*/config.v2.json < /dev/null |
        while IFS= read -r file; do
            echo "container=$(base64 -w0 "$file") $(base64 -w0 "${file%/*}/hostconfig.json")"
        done
}

# Print the containers that match a pattern, and set `listed_docker_root` to Docker's data root.
list_containers() {
    local pattern=$1 listing format='{{.ID}} {{.Image}} {{.Names}} {{.Command}}'
    # Asking a stopped Docker would start it through docker.socket, and it would then start etcd.
    # Its files are read instead, as they are if it does not answer.
    if docker_is_up && listing=$(ask_docker ps -a --no-trunc --format "$format" 2> /dev/null); then
        listed_docker_root=$(docker_root)
        inspect_listed_containers "$pattern" "$listing"
    else
        listed_docker_root=$(configured_docker_root)
        read_container_files "$pattern" "$listed_docker_root"
    fi
}
