# shellcheck shell=bash
# Reach the files of an image while no container runs. For Docker, this needs containers/docker.sh.
#
# The root of an image is either one directory, or its layers from the top, joined by colons.
# Each `with_` function calls a function with that root, and fails if it cannot find the image.

# These come from preamble.py.
: "${etcd_engine=}" "${etcd_container=}" "${etcd_compose_service=}"
# These come from image_files.py.
: "${kubelet_socket_files=}" "${containerd_config=}" "${image_mount_stem=}"
: "${containers_storage_conf=}" "${image_bin_folders=}"

# Run ctr against the kubelet's containerd. A caller may set `ctr_seconds`.
k8s_ctr() {
    local socket
    # shellcheck disable=SC2086  # The variable is a list of paths.
    socket=$(grep -hsoE 'unix://[^" ]*containerd[^" ]*' $kubelet_socket_files | tail -n 1)
    timeout -k 1 "${ctr_seconds:-10}" \
        ctr ${socket:+--address "${socket#unix://}"} --namespace k8s.io "$@"
}

# Print the name under which containerd stores an image: with a registry, and a digest or a tag.
full_name() {
    local image=$1
    local name=${image%@*} last_part
    [[ $name == */* ]] || name=library/$name
    # The first part is a registry only if it looks like a host.
    [[ ${name%%/*} == *[.:]* || $name == localhost/* ]] || name=docker.io/$name
    last_part=${name##*/}
    if [[ $image == *@* ]]; then
        # A digest replaces the tag.
        echo "${name%/*}/${last_part%:*}@${image#*@}"
    elif [[ $last_part == *:* ]]; then
        echo "$name"
    else
        echo "$name:latest"
    fi
}

# Print the snapshotter of the kubelet's images. With another one, ctr would unpack them again.
snapshotter() {
    local setting="^[[:space:]]*snapshotter *= *[\"']([^\"']+)[\"'].*" name
    name=$(sed -nE "s/$setting/\1/p" "$containerd_config" 2> /dev/null | head -n 1)
    echo "${name:-overlayfs}"
}

# Unmount an image, and remove the snapshot and the lease of that mount.
release_image() {
    local directory=$1
    k8s_ctr images unmount --snapshotter "$(snapshotter)" --rm "$directory" > /dev/null 2>&1
    rmdir "$directory" 2> /dev/null
}

# This is a subshell, so that its trap releases the image however it ends.
with_containerd() (
    local image_name=$1 image_reader=$2
    type -P ctr > /dev/null || exit 1
    # A process that was killed has left its mount behind. The name ends with that process's ID.
    for image_mount in "$image_mount_stem"*; do
        if [[ -d $image_mount && ! -d /proc/${image_mount##*.} ]]; then
            release_image "$image_mount"
        fi
    done
    image_mount=$image_mount_stem$BASHPID
    trap 'release_image "$image_mount"' EXIT
    # shellcheck disable=SC2174  # The mode is meant only for the last directory.
    mkdir -p -m 0700 "$image_mount" || exit
    k8s_ctr images mount --snapshotter "$(snapshotter)" "$(full_name "$image_name")" \
        "$image_mount" > /dev/null 2>&1 || exit
    "$image_reader" "$image_mount"
)

# Print the ID of an image's top layer in the store of CRI-O.
find_top_layer() {
    local store=$1 image=$2
    # Put each image on its own line, and drop the names that it no longer has.
    sed 's/{"id":/\n/g' "$store/overlay-images/images.json" 2> /dev/null |
        sed -E 's/"names-history":\[[^]]*\]//' |
        grep -F "\"$(full_name "$image")\"" |
        sed -nE 's/.*"layer":"([0-9a-f]+)".*/\1/p' |
        head -n 1
}

# crictl cannot mount an image, so the layers are read where they are in the store.
with_crio() {
    local image_name=$1 image_reader=$2
    local store layer lower='' layers
    store=$(sed -nE 's/^ *graphroot *= *"([^"]+)".*/\1/p' "$containers_storage_conf" 2> /dev/null)
    store=${store:-/var/lib/containers/storage}
    layer=$(find_top_layer "$store" "$image_name")
    [ -n "$layer" ] || return 1
    { read -r lower < "$store/overlay/$layer/lower"; } 2> /dev/null
    layers=$layer/diff${lower:+:$lower}
    "$image_reader" "$store/overlay/${layers//:/:$store/overlay/}"
}

# Print the image that the next start uses. A container that is only started again keeps its image
# even if the tag has moved, so that image's ID is printed then.
image_in_use() {
    local image=$1
    if [ -n "$etcd_engine" ]; then
        timeout -k 1 10 "$etcd_engine" container inspect -f '{{.Image}}' "$etcd_container" \
            2> /dev/null | grep . && return
    fi
    echo "$image"
}

with_docker() {
    local image_name=$1 image_reader=$2 layers
    local layers_format='{{with .GraphDriver.Data}}'
    layers_format+='{{index . "UpperDir"}}:{{or (index . "LowerDir") ""}}{{end}}'
    docker_is_up || return
    layers=$(ask_docker image inspect -f "$layers_format" -- "$(image_in_use "$image_name")" \
        2> /dev/null) || return
    # Only an overlay store reports the directories of the layers.
    [[ $layers == /* ]] || return 1
    "$image_reader" "${layers%:}"
}

with_image() {
    local image_name=$1 image_reader=$2
    if [[ -n $etcd_compose_service || $etcd_engine == docker ]]; then
        with_docker "$image_name" "$image_reader"
        return
    fi
    [ -n "$image_name" ] || return 1
    with_containerd "$image_name" "$image_reader" || with_crio "$image_name" "$image_reader"
}

pull_image() {
    local image=$1 name
    # crictl is preferred, because it uses the runtime's mirrors and credentials.
    if type -P crictl > /dev/null; then
        timeout -k 1 120 crictl pull "$image" > /dev/null
        return
    fi
    name=$(full_name "$image")
    type -P ctr > /dev/null || return 1
    # An image that containerd already has is not replaced.
    [ -z "$(k8s_ctr images list --quiet "name==\"$name\"")" ] || return 1
    ctr_seconds=120 k8s_ctr images pull --snapshotter "$(snapshotter)" \
        --hosts-dir /etc/containerd/certs.d "$name" > /dev/null
}

# Print the path of a program in the root of an image.
program_in() {
    local root=$1 program=$2
    local folder path layers layer target
    IFS=: read -ra layers <<< "$root"
    for folder in $image_bin_folders; do
        path=/$folder/$program
        # Links are followed here, because the kernel would follow them to the host's files.
        for _ in 1 2 3 4; do
            for layer in "${layers[@]}"; do
                [[ -e $layer$path || -L $layer$path ]] && break
            done
            target=$(readlink "$layer$path") || break
            if [[ $target == /* ]]; then
                path=$target
            else
                path=${path%/*}/$target
            fi
        done
        [ -f "$layer$path" ] || continue
        # A link among its directories may still lead out of the image.
        [[ $(readlink -f "$layer$path") == "$(readlink -f "$layer")"/* ]] || continue
        echo "$layer$path"
        return
    done
    return 1
}
