"""Reach the files of a kubelet's image while no container runs, through containerd or, under CRI-O, Podman.

Nothing is run in a container: etcd's official images have no shell.
"""

from __future__ import annotations

from requorum.facts.runtime import BIN_DIRECTORIES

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
with_podman() (  # CRI-O and Podman share their images
  image=$1
  type -P podman > /dev/null && root=$(timeout -k 1 10 podman image mount "$image" 2>/dev/null) || exit 1
  trap 'timeout -k 1 10 podman image unmount "$image" > /dev/null 2>&1' EXIT
  "$2" "$root"
)
with_image() {{  # calls function $2 with the root of image $1, which is mounted read-only meanwhile
  [ -n "$1" ] && {{ with_containerd "$@" || with_podman "$@"; }}
}}
pull_image() {{  # pulls image $1, unless containerd has it. crictl uses the runtime's mirrors and credentials.
  local name
  if type -P crictl > /dev/null; then timeout -k 1 120 crictl pull "$1" > /dev/null; return; fi
  name=$(full_name "$1")
  type -P ctr > /dev/null && [ -z "$(k8s_ctr images list --quiet "name==\"$name\"")" ] &&
    ctr_seconds=120 k8s_ctr images pull --snapshotter "$(snapshotter)" --hosts-dir /etc/containerd/certs.d "$name" > /dev/null
}}
program_in() {{  # prints the path of program $2 in the image whose root is $1
  local folder path target
  for folder in {BIN_DIRECTORIES}; do
    path=$1/$folder/$2
    target=$(readlink "$path") && [[ $target == /* ]] && path=$1$target  # it would lead to the host's file
    [[ -f $path && -x $path && $(readlink -f "$path") == "$(readlink -f "$1")"/* ]] && echo "$path" && return
  done
  return 1
}}
"""
"""Shell: `with_image IMAGE FUNCTION`, `program_in ROOT NAME` and `pull_image IMAGE`. Only the last leaves anything behind."""
