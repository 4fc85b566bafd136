"""The `compose` topology: each host has Docker and a Compose project with one member. No unit describes etcd."""

from collections.abc import Iterable
from pathlib import Path

from lab import docker, images, layouts
from lab.settings import Files, Settings, flags, in_container, take, text, variable, variables
from lab.spec import Host

COMMAND = f"docker compose --project-directory {layouts.PROJECT}"
"""The operator's command for the project."""
CONTAINER = "$(docker ps --all --quiet --filter label=com.docker.compose.service=etcd)"
"""Shell text that expands to the ID of etcd's container, if there is one."""
OTHER_SERVICE = "app"
OTHER_SECRET = "a-password-of-the-other-service"

_TLS = f"{layouts.ENGINE_TLS}:/certs:ro"


def _list(key: str, items: Iterable[str]) -> list[str]:
    return [f"    {key}:", *(f"      - {item}" for item in items)]


def _project(*lines: str) -> str:
    head = ["# This host's member of the cluster.", "services:", "  etcd:", f"    image: {images.ETCD}"]
    return text([*head, "    restart: always  # also after a reboot", *lines])


def _engine() -> Files:
    imports = images.import_commands("docker")
    # The unit stands in for an operator's first command, so it must not remain as something that starts the project.
    once = f"{COMMAND} up --detach", f"systemctl disable {Path(images.FIRST_BOOT).name}"
    unit = images.first_boot_unit(f"Wants={docker.UNIT}\nAfter={docker.UNIT}", *imports, *once)
    return {images.FIRST_BOOT: unit}


def with_command(host: Host, settings: Settings) -> Files:
    """Render a list of flags, a named volume, and a bridge network with published ports."""
    project = _project(
        "    container_name: etcd",
        "    # The initial settings matter only while the volume is empty.",
        *_list("command", [images.ETCD_PROGRAM, *flags(in_container(settings, is_bridged=True))]),
        *_list("ports", ['"2379:2379"  # clients', '"2380:2380"  # peers']),
        *_list("volumes", ["data:/etcd-data", _TLS]),
        "",
        "volumes:",
        "  data:",
    )
    return {**_engine(), f"{layouts.PROJECT}/compose.yaml": project}


def with_environment(host: Host, settings: Settings) -> Files:
    """Render variables that refer to `.env`, a relative bind mount, and the host's network."""
    shared = {"NAME": host.etcd_name, "ADDRESS": host.address, "MEMBERS": settings["initial-cluster"]}
    settings = {flag: value.replace(host.address, "${ADDRESS}") for flag, value in in_container(settings).items()}
    settings |= {"name": "${NAME}", "initial-cluster": "${MEMBERS}", "initial-cluster-state": "${STATE:-new}"}
    project = _project(
        "    network_mode: host",
        "    environment:",
        "      # What differs between the hosts is in .env.",
        *(f'      {variable(flag)}: "{value}"' for flag, value in settings.items()),
        *_list("volumes", ["./data:/etcd-data", _TLS]),
    )
    return {
        **_engine(),
        f"{layouts.PROJECT}/docker-compose.yml": project,
        f"{layouts.PROJECT}/.env": text(
            ["# Values of this host", *(f"{key}={value}" for key, value in shared.items())]
        ),
    }


def with_override(host: Host, settings: Settings) -> Files:
    """Render an environment file, a folded command that an override file replaces, and a second service."""
    settings = in_container(settings, is_bridged=True)
    own = take(settings, "name", "-urls", "initial-cluster")
    project = _project(
        "    env_file: etcd.env",
        f"    command: {images.ETCD_PROGRAM} --name development",
        *_list("volumes", ["/var/lib/etcd:/etcd-data", _TLS]),
        "",
        "  # A recovery must leave this service alone.",
        f"  {OTHER_SERVICE}:",
        f"    image: {images.IDLE}",
        "    restart: always",
        "    stop_signal: SIGKILL",
        "    depends_on: [etcd]",
        *_list("environment", [f"DATABASE_PASSWORD={OTHER_SECRET}"]),
    )
    override = [
        "# Settings for production",
        "services:",
        "  etcd:",
        "    command: >",
        f"      {images.ETCD_PROGRAM}",
        *(f"      --{flag} {value}" for flag, value in own.items()),
        "    # Only on the internal network",
        *_list("ports", (f'"{host.address}:{port}:{port}"' for port in (2379, 2380))),
    ]
    return {
        **_engine(),
        f"{layouts.PROJECT}/compose.yaml": project,
        f"{layouts.PROJECT}/compose.override.yaml": text(override),
        f"{layouts.PROJECT}/etcd.env": text(["# The same on every host", *variables(settings)]),
    }
