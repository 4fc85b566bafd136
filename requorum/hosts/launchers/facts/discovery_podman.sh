# shellcheck shell=bash
# Print the files with which Podman runs etcd. This needs discovery_units.sh and `print_file`.

# These come from discovery.py.
: "${containers_storage_conf=}" "${quadlet_folders=}"

is_storage_conf_printed=''

print_storage_conf_once() {
    if [[ -z $is_storage_conf_printed && -f $containers_storage_conf ]]; then
        is_storage_conf_printed=yes
        print_file "$containers_storage_conf"
    fi
}

# If Quadlet has generated this unit file, print the files from which it did so.
fetch_quadlet_files() {
    local unit_file=$1
    local text source name folder file folders stems drop_ins=()
    [[ $unit_file == */systemd/generator/* ]] || return 0
    { IFS= read -rd '' text < "$unit_file"; } 2> /dev/null
    [[ $text =~ $'\nSourcePath='([^$'\n']+\.container)$'\n' ]] || return 0
    source=${BASH_REMATCH[1]}
    # shellcheck disable=SC2206  # The variable is a list of paths.
    folders=($quadlet_folders "${source%/*}")
    echo "quadlet=$source"
    fetch_file "$source"

    # a-b@c.container also gets the drop-ins of a-b@.container, a-.container and container.
    name=${source##*/}
    stems=("$name" "${name/@*./@.}")
    while [[ $name == *-* ]]; do
        name=${name%-*}
        stems+=("$name-.container")
    done
    for name in "${stems[@]}" container; do
        for folder in "${folders[@]}"; do
            drop_ins+=("$folder/$name".d/*.conf)
        done
    done
    for file in "${drop_ins[@]}"; do
        echo "quadlet_drop_in=$file"
        fetch_file "$file"
    done

    # These files may name other files of Quadlet. Those below `users` are not root's.
    while read -r name; do
        while IFS= read -r file; do
            fetch_file "$file"
        done < <(find -H "${folders[@]}" -name users -prune \
            -o \( -name "$name" -o -path "*/$name.d/*.conf" \) -print 2> /dev/null)
    done < <(grep -hsoE '[[:alnum:]_.@-]+\.(volume|image|build|pod)\b' "$source" "${drop_ins[@]}")
}

# Print the paths of the users' own files that run etcd with Podman.
list_rootless_files() {
    local files=(/etc/containers/systemd/users/{,*/}*.container) user home
    # These are the users whose services start at boot.
    for user in /var/lib/systemd/linger/*; do
        IFS=: read -r _ _ _ _ _ home _ < <(getent passwd "${user##*/}") || continue
        files+=("$home"/.config/{containers/systemd/{,*/}*.container,systemd/user/*.service})
    done
    grep -lszE '(Image=[^[:space:]]*|podman (run|start) .*)etcd' "${files[@]}"
}

discover_rootless_podman() {
    type -P podman > /dev/null || return 0
    # `timeout` cannot call a function, so another bash does.
    timeout 2 bash -c "$(declare -f list_rootless_files); list_rootless_files" |
        sed 's/^/rootless=/'
}
