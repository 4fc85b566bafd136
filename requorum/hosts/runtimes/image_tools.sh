# shellcheck shell=bash
# Copy etcd, etcdctl and etcdutl from the member's image to the host. Images have etcdutl from 3.5
# on, so it is optional, but 3.6 needs it to read a snapshot. Each program is named NAME.part until
# all of them have been copied.
#
# This needs tools_directory.sh, `is_dormant`, and find_runtime.sh, tool.sh and image_files.sh
# from facts/.

# These come with the scripts from facts/.
: "${profile=}" "${pod_manifest=}" "${extracted_tools=}" "${image_bin_folders=}"
# These come from image_tools.py.
: "${extracted_image_note=}" "${no_tools_note=}" "${crash_loop_seconds=}"
: "${no_place_error=}" "${no_place_advice=}" "${start_docker_alone=}"

copy_from_running() {
    local name from
    for name in etcd etcdctl; do
        from=$(beside_etcd "$name" apart) || return 1
        [ -s "$from" ] || return 1
        cp -L "$from" "$extracted_tools/$name.part" || return 1
    done
    if from=$(beside_etcd etcdutl apart) && [ -s "$from" ]; then
        cp -L "$from" "$extracted_tools/etcdutl.part"
    fi
}

# `with_image` calls this with the root of the image.
copy_from_root() {
    local root=$1 name from
    for name in etcd etcdctl; do
        from=$(program_in "$root" "$name") || return 1
        cp -L "$from" "$extracted_tools/$name.part" || return 1
    done
    if from=$(program_in "$root" etcdutl); then
        cp -L "$from" "$extracted_tools/etcdutl.part"
    fi
}

# Copy from a new container. It is never started, because etcd's official images have no shell and
# no cp. This function runs alone in another bash, with the variables that tool.sh exports.
# It exits with 3 if the image is there, but lacks a program.
copy_through_engine() {
    # These are not local, because the trap needs them.
    tools_engine=$1
    tools_container=requorum-tools
    local image=$2 create=(create) copy=(cp) name folder
    if [ "$tools_engine" = docker ]; then
        # Podman always follows links.
        copy+=(-L)
    else
        # Podman's configured policy could otherwise pull an image that the host already has.
        create+=(--pull=missing)
    fi
    trap '"$tools_engine" rm -fv "$tools_container" > /dev/null 2>&1' EXIT
    # An interrupted run may have left the container.
    "$tools_engine" rm -fv "$tools_container" > /dev/null 2>&1
    "$tools_engine" "${create[@]}" --name "$tools_container" "$image" etcd > /dev/null || exit 1
    for name in etcd etcdctl etcdutl; do
        for folder in $image_bin_folders; do
            "$tools_engine" "${copy[@]}" "$tools_container:/$folder/$name" \
                "$extracted_tools/$name.part" > /dev/null 2>&1 && continue 2
        done
        [ "$name" = etcdutl ] || exit 3
    done
    exit 0
}

# If this fails, `image_advice` may say why.
copy_from_image() {
    local image=$1 engine=$2
    # A node of kubeadm usually has the image in containerd or CRI-O, and may have no Docker.
    if [ "$profile" = kubeadm ]; then
        with_image "$image" copy_from_root && return 0
        pull_image "$image" && with_image "$image" copy_from_root && return 0
        # With cri-dockerd, Docker has the image.
        type -P docker > /dev/null || return 1
        # After a slow pull, there is no time for a second one.
        ((SECONDS < 30)) || return 1
    fi
    # Any `docker` command would start Docker, and with it every unit that it wants.
    if [ "$engine" = docker ] && is_dormant; then
        printf -v image_advice '\n%s\n  %s' \
            "Docker is stopped. Start it without starting the unit of etcd, then rerun:" \
            "$start_docker_alone"
        return 1
    fi
    # A hanging Docker daemon must leave time for the fallbacks.
    timeout -k 5 240 bash -c "$(declare -f copy_through_engine); copy_through_engine \"\$@\"" \
        - "$engine" "$(image_in_use "$image")"
    case $? in
        0) return 0 ;;
        3) image_advice=$'\n'"The image is there, but has them in none of the usual directories." ;;
        *) image_advice=$'\n'"Make sure that $engine responds, and has the image or can pull it." ;;
    esac
    return 1
}

# Wait for a crash-looping pod to run for a moment. Under CRI-O, Docker does not have its image.
copy_from_crashing() {
    local deadline=$((SECONDS + crash_loop_seconds))
    # Without its manifest, the pod is not restarted.
    [ -f "$pod_manifest" ] || return 1
    until copy_from_running; do
        ((SECONDS < deadline)) || return 1
        sleep 0.2
    done
}

# Fall back on the host's own programs. If it has none, print the arguments as the error.
use_host_binaries() {
    remove_tools_directory "$extracted_tools"
    if type -P etcd > /dev/null && type -P etcdctl > /dev/null; then
        # The note counts only for this process, so a later run tries the image again.
        # shellcheck disable=SC2174  # The mode is meant only for the last directory.
        mkdir -p -m 0755 "$extracted_tools" && echo $$ > "$no_tools_note" && return 0
    fi
    echo "$*" >&2
    return 1
}

# Rename PATH.part to PATH, once it is on the disk.
finish_tools_file() {
    local path=$1
    sync "$path.part" && mv -fT "$path.part" "$path"
}

finish_copied_tools() {
    local name names=(etcd etcdctl)
    if [ -s "$extracted_tools/etcdutl.part" ]; then
        names+=(etcdutl)
    fi
    for name in "${names[@]}"; do
        chmod 0755 "$extracted_tools/$name.part" || return 1
        finish_tools_file "$extracted_tools/$name" || return 1
    done
}

try_extracted_tools() {
    "$extracted_tools/etcd" --version && ETCDCTL_API=3 "$extracted_tools/etcdctl" version
}

extract_tools() {
    local image=$1 engine=$2
    local place output image_advice=''
    find_runtime
    remove_tools_directory "$extracted_tools" || return 1
    if ! place=$(choose_tools_directory "$extracted_tools"); then
        # The output is then the reason against each place.
        use_host_binaries "$no_place_error"$'\n'"$place"$'\n'"$no_place_advice"
        return
    fi
    create_tools_directory "$extracted_tools" "$place" || return 1
    if ! { copy_from_running || copy_from_image "$image" "$engine" || copy_from_crashing; }; then
        use_host_binaries "etcd and etcdctl are not in a running container," \
            "the image $image, or the host.$image_advice"
        return
    fi
    finish_copied_tools || return 1
    # The programs may need libraries that only the image has.
    if ! output=$(try_extracted_tools 2>&1); then
        use_host_binaries "The image's etcd and etcdctl do not run on this host: $output"
        return
    fi
    # The note comes last, because it says that the extraction is complete.
    echo "$image" > "$extracted_image_note.part" && finish_tools_file "$extracted_image_note"
}
