"""The `docker-run` topology: each member is a container that was created by hand. No unit or project describes it."""

from pathlib import Path

from lab import docker, images, layouts
from lab.settings import Files, Settings, flags, in_container, take, variables
from lab.spec import Host

CONTAINER = "etcd"
CREATE = "/usr/libexec/lab/create-container"
"""A shell script with the command that the operator once typed. Nothing runs it after the first boot."""


def _files(host: Host, *arguments: str) -> Files:
    words = [
        f"docker run --detach --name {CONTAINER}",
        f"--restart {host.layout.restart_policy}",
        f"-v {layouts.ENGINE_TLS}:/certs:ro",
        *arguments,
    ]
    unit = images.first_boot_unit(
        f"Wants={docker.UNIT}\nAfter={docker.UNIT}",
        images.import_commands("docker")[0],
        f"sh {CREATE}",
        f"systemctl disable {Path(images.FIRST_BOOT).name}",
    )
    return {images.FIRST_BOOT: unit, CREATE: " \\\n  ".join(words) + "\n"}


def with_flags(host: Host, settings: Settings) -> Files:
    """Render flags, a named volume, and a bridge network with published ports."""
    command = [images.ETCD_PROGRAM, *flags(in_container(settings, is_bridged=True))]
    return _files(host, "-p 2379:2379 -p 2380:2380", "-v etcd-data:/etcd-data", images.ETCD, *command)


def with_variables(host: Host, settings: Settings) -> Files:
    """Render variables for the image's own command, a bind mount, and the host's network."""
    options = [f"-e {line}" for line in variables(in_container(settings))]
    return _files(host, "--network host", "-v /var/lib/etcd:/etcd-data", *options, images.ETCD)


def with_entrypoint(host: Host, settings: Settings) -> Files:
    """Render another entry point, both flags and variables, and ports that are published on one address."""
    settings = in_container(settings, is_bridged=True)
    options = [f"-e {line}" for line in variables(take(settings, "-file", "-auth"))]
    options += [f"-p {host.address}:{port}:{port}" for port in (2379, 2380)]
    options += ["--mount type=bind,source=/var/lib/etcd,target=/etcd-data", f"--entrypoint {images.ETCD_PROGRAM}"]
    return _files(host, *options, images.ETCD, *flags(settings))
