"""Reach the files of an image while no container runs: through containerd, or in the store of CRI-O or Docker.

Nothing is run in a container: etcd's official images have no shell.
"""

from __future__ import annotations

from requorum.etcd.config.docker import STORAGE_CONF
from requorum.hosts.launchers.facts.runtime import BIN_DIRECTORIES

MOUNT_STEM = "/run/requorum-image."
"""Followed by a process ID, the directory on which that process has an image mounted."""
CONTAINERD_CONFIG = "/etc/containerd/config.toml"
KUBELET_FILES = "/var/lib/kubelet/config.yaml /var/lib/kubelet/instance-config.yaml /var/lib/kubelet/kubeadm-flags.env"
"""The files in which kubeadm records the container runtime's socket."""

IMAGE_FILES = rf"""
k8s_ctr() {{  # runs ctr against the kubelet's containerd
  local socket
  socket=$(grep -hsoE 'unix://[^" ]*containerd[^" ]*' {KUBELET_FILES} | tail -n 1)
  timeout -k 1 "${{ctr_seconds:-10}}" ctr ${{socket:+--address "${{socket#unix://}}"}} --namespace k8s.io "$@"
}}
full_name() {{  # prints the name under which containerd stores image $1
  local name=${{1%@*}} last
  [[ $name == */* ]] || name=library/$name
  [[ ${{name%%/*}} == *[.:]* || $name == localhost/* ]] || name=docker.io/$name
  last=${{name##*/}}
  if [[ $1 == *@* ]]; then echo "${{name%/*}}/${{last%:*}}@${{1#*@}}"
  elif [[ $last == *:* ]]; then echo "$name"
  else echo "$name:latest"; fi
}}
snapshotter() {{  # prints the one that the kubelet's images are unpacked for; with another, ctr would unpack them again
  local name
  name=$(sed -nE "s/^[[:space:]]*snapshotter *= *[\"']([^\"']+)[\"'].*/\1/p" {CONTAINERD_CONFIG} 2>/dev/null | head -n 1)
  echo "${{name:-overlayfs}}"
}}
release_image() {{  # undoes the mount on $1, with its snapshot and lease
  k8s_ctr images unmount --snapshotter "$(snapshotter)" --rm "$1" > /dev/null 2>&1
  rmdir "$1" 2>/dev/null
}}
with_containerd() (
  type -P ctr > /dev/null || exit 1
  for root in {MOUNT_STEM}*; do  # left by a process that was killed
    [ ! -d "$root" ] || [ -d "/proc/${{root##*.}}" ] || release_image "$root"
  done
  root={MOUNT_STEM}$BASHPID
  trap 'release_image "$root"' EXIT
  mkdir -p -m 0700 "$root" &&
    k8s_ctr images mount --snapshotter "$(snapshotter)" "$(full_name "$1")" "$root" > /dev/null 2>&1 && "$2" "$root"
)
with_crio() {{  # reads the layers where they are in the store, as crictl cannot mount an image
  local store layer lower= layers
  store=$(sed -nE 's/^ *graphroot *= *"([^"]+)".*/\1/p' {STORAGE_CONF} 2>/dev/null)
  store=${{store:-/var/lib/containers/storage}}
  layer=$(sed 's/{{"id":/\n/g' "$store/overlay-images/images.json" 2>/dev/null | sed -E 's/"names-history":\[[^]]*\]//' |
    grep -F "\"$(full_name "$1")\"" | sed -nE 's/.*"layer":"([0-9a-f]+)".*/\1/p' | head -n 1)
  [ -n "$layer" ] || return 1
  {{ read -r lower < "$store/overlay/$layer/lower"; }} 2>/dev/null
  layers=$layer/diff${{lower:+:$lower}}
  "$2" "$store/overlay/${{layers//:/:$store/overlay/}}"
}}
image_in_use() {{  # prints image $1, or the ID of the image of a container that is only started again: the tag may have moved
  [ -n "$etcd_engine" ] && timeout -k 1 10 "$etcd_engine" container inspect -f '{{{{.Image}}}}' "$etcd_container" 2>/dev/null |
    grep . || echo "$1"
}}
with_docker() {{  # the same for Docker's overlay2 store; needs `containers.ENGINE`
  local layers
  docker_is_up && layers=$(ask_docker image inspect 2>/dev/null \
    -f '{{{{with .GraphDriver.Data}}}}{{{{index . "UpperDir"}}}}:{{{{or (index . "LowerDir") ""}}}}{{{{end}}}}' \
    -- "$(image_in_use "$1")") && [[ $layers == /* ]] && "$2" "${{layers%:}}"
}}
with_image() {{  # calls function $2 with the root of image $1: one directory, or its layers from the top, joined by colons
  [[ -z $etcd_compose_service && $etcd_engine != docker ]] || {{ with_docker "$@"; return; }}
  [ -n "$1" ] && {{ with_containerd "$@" || with_crio "$@"; }}
}}
pull_image() {{  # pulls image $1, unless containerd has it. crictl uses the runtime's mirrors and credentials.
  local name
  if type -P crictl > /dev/null; then timeout -k 1 120 crictl pull "$1" > /dev/null; return; fi
  name=$(full_name "$1")
  type -P ctr > /dev/null && [ -z "$(k8s_ctr images list --quiet "name==\"$name\"")" ] &&
    ctr_seconds=120 k8s_ctr images pull --snapshotter "$(snapshotter)" --hosts-dir /etc/containerd/certs.d "$name" > /dev/null
}}
program_in() {{  # prints the path of program $2 in the image whose root is $1
  local folder name layers layer target hop
  IFS=: read -ra layers <<< "$1"
  for folder in {BIN_DIRECTORIES}; do
    name=/$folder/$2
    for hop in 1 2 3 4; do  # links are followed within the image, never to the host's files
      for layer in "${{layers[@]}}"; do [[ ! -e $layer$name && ! -L $layer$name ]] || break; done
      target=$(readlink "$layer$name") || break
      [[ $target == /* ]] && name=$target || name=${{name%/*}}/$target
    done
    [[ -f $layer$name && $(readlink -f "$layer$name") == "$(readlink -f "$layer")"/* ]] && echo "$layer$name" && return
  done
  return 1
}}
"""
"""Shell: `with_image IMAGE FUNCTION`, `program_in ROOT NAME` and `pull_image IMAGE`. Only the last leaves anything behind."""
