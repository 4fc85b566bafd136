"""Reach the files of an image while no container runs: through containerd, or in the store of CRI-O or Docker.

Nothing is run in a container: etcd's official images have no shell.
"""

from requorum.common.shell import assign, shell_script
from requorum.etcd.config.docker import STORAGE_CONF
from requorum.hosts.launchers.facts.runtime import BIN_DIRECTORIES

MOUNT_STEM = "/run/requorum-image."
"""Followed by a process ID, the directory on which that process has an image mounted."""
CONTAINERD_CONFIG = "/etc/containerd/config.toml"
KUBELET_FILES = "/var/lib/kubelet/config.yaml /var/lib/kubelet/instance-config.yaml /var/lib/kubelet/kubeadm-flags.env"
"""The files in which kubeadm records the container runtime's socket."""

IMAGE_FILES = shell_script("hosts/launchers/facts/image_files.sh") + assign(
    kubelet_socket_files=KUBELET_FILES,
    containerd_config=CONTAINERD_CONFIG,
    image_mount_stem=MOUNT_STEM,
    containers_storage_conf=STORAGE_CONF,
    image_bin_folders=BIN_DIRECTORIES,
)
"""Shell: `with_image IMAGE FUNCTION`, `program_in ROOT NAME` and `pull_image IMAGE`. Only the last leaves anything behind."""
