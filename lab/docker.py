"""Docker on lab hosts: Debian's docker.io for the `container` topology, and a fake for OpenShift's static pods.

The unit that runs etcd follows OpenShift 3.9, roles/etcd/templates/etcd.docker.service. 3.11 no longer installs it, but
upgraded clusters still have it.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from lab import images, standins
from lab.spec import Host
from lab.state import Record

UNIT = "docker.service"
ETCD_UNIT = "etcd_container.service"
ETCD_CONTAINER = "etcd_container"
"""The container's name."""
ETCD_IMAGE = "registry.example.com/etcd"
ETCD_WANTS = f"etc/systemd/system/{UNIT}.wants/{ETCD_UNIT}"
DATA_ROOT = "var/lib/docker"
STORAGE = {"container": DATA_ROOT, "compose": DATA_ROOT, "docker-run": DATA_ROOT, "podman": "var/lib/containers"}
"""The directory of the container engine, by topology."""

# Containers use the host's network. /proc/sys is read-only, and a host cannot load the kernel's netfilter modules.
_DAEMON = {"bridge": "none", "iptables": False, "ip-forward": False, "ip-masq": False, "storage-driver": "overlay2"}

_IMPORT = f"""\
[Service]
# The lab has no registry, so a new host imports the image at its first boot.
ExecStartPost=/bin/sh -c '[ -e /{DATA_ROOT}/imported ] || {{ \
docker import --change "CMD [\\"/usr/bin/etcd\\"]" /{images.ARCHIVE} {ETCD_IMAGE} && touch /{DATA_ROOT}/imported; }}'
"""

_FAKE_UNIT = """\
[Unit]
Description=Stand-in for Docker
After=network.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/bin/docker standin-daemon start
ExecStop=/usr/bin/docker standin-daemon stop

[Install]
WantedBy=multi-user.target
"""

_ETCD_UNIT = f"""\
[Unit]
Description=The Etcd Server container
After={UNIT}
Requires={UNIT}
PartOf={UNIT}

[Service]
EnvironmentFile=/etc/etcd/etcd.conf
ExecStartPre=-/usr/bin/docker rm -f {ETCD_CONTAINER}
ExecStart=/usr/bin/docker run --name {ETCD_CONTAINER} --rm -v /var/lib/etcd/:/var/lib/etcd/:z -v /etc/etcd:/etc/etcd:ro \
--env-file=/etc/etcd/etcd.conf --net=host --entrypoint=/usr/bin/etcd {ETCD_IMAGE}
ExecStop=/usr/bin/docker stop {ETCD_CONTAINER}
SyslogIdentifier=etcd_container
Restart=always
RestartSec=5s

[Install]
WantedBy={UNIT}
"""


@dataclass(frozen=True, slots=True)
class File:
    """A file on a host. The path has no leading slash."""

    path: str
    content: str | bytes
    mode: int


@dataclass(frozen=True, slots=True)
class Link:
    """A symbolic link on a host."""

    path: str
    points_at: str


def fake_files() -> Iterable[File | Link]:
    """Yield the files of the fake Docker, and what its images need on the host."""
    for name in ("containers.py", "docker.py", "docker_show.py"):
        yield File(f"{standins.PLACE}/{name}", standins.text(name), 0o755)
    yield Link("usr/bin/docker", f"/{standins.PLACE}/docker.py")
    yield File(f"etc/systemd/system/{UNIT}", _FAKE_UNIT, 0o644)
    yield Link(f"etc/systemd/system/multi-user.target.wants/{UNIT}", f"/etc/systemd/system/{UNIT}")
    for image, repositories in images.REFERENCES.items():
        yield File(f"{images.PLACE}/{image}/references", "\n".join(repositories) + "\n", 0o644)
    yield File(f"{images.FIRST_IN_PATH}/etcdctl", standins.text("image-etcdctl"), 0o755)


def packages(release: str) -> tuple[str, ...]:
    """Return Docker's packages in a Debian release."""
    return ("docker.io",) if release in ("bullseye", "bookworm") else ("docker.io", "docker-cli")


def nspawn_options(record: Record, host: Host) -> list[str]:
    """Return the options that systemd-nspawn needs for a host that runs Docker or Podman."""
    storage = STORAGE.get(record.spec.topology)
    if storage is None:
        return []
    return [
        # runc creates a session keyring, and restricts a container's devices with a BPF program.
        "--system-call-filter=@keyring bpf",
        # overlay2 cannot write to an overlay. Binding the directory from the host's own layer keeps it in saved states.
        f"--bind={record.upper(host) / storage}:/{storage}",
    ]


def files() -> Iterable[File | Link]:
    """Yield Docker's settings and the unit that runs etcd in a container, and mask the package's etcd.service."""
    yield File("etc/docker/daemon.json", json.dumps(_DAEMON, indent=2) + "\n", 0o644)
    yield File(f"etc/systemd/system/{UNIT}.d/image.conf", _IMPORT, 0o644)
    yield File(f"etc/systemd/system/{ETCD_UNIT}", _ETCD_UNIT, 0o644)
    yield Link(ETCD_WANTS, f"/etc/systemd/system/{ETCD_UNIT}")
    yield Link("etc/systemd/system/etcd.service", "/dev/null")


def hold(upper: Path) -> str:
    """Keep Docker from starting etcd at the next boot of a powered-off host. Return the command that then undoes this."""
    undo = []
    for container in (upper / DATA_ROOT).glob("containers/*"):
        if json.loads((container / "config.v2.json").read_bytes())["Config"]["Image"] == images.ETCD:
            path = container / "hostconfig.json"
            config = json.loads(path.read_bytes())
            undo.append(f"docker update --restart={config['RestartPolicy']['Name']} {container.name}")
            config["RestartPolicy"]["Name"] = "no"
            path.write_text(json.dumps(config), encoding="utf-8")
    return " && ".join(undo)
