"""The `podman` topology: systemd runs each member in Podman, from a Quadlet file or an ordinary unit."""

from pathlib import Path

from lab import images, layouts
from lab.settings import Files, Settings, flags, in_container, take, text, variables
from lab.spec import Host

QUADLETS = "/etc/containers/systemd"

_TLS = f"{layouts.ENGINE_TLS}:/certs:ro"
_HEAD = ("# This host's member of the cluster.", "[Unit]", "Description=Key-value store", "")
_TAIL = ("Restart=always", "RestartSec=5", "", "[Install]", "WantedBy=multi-user.target")


def _engine(host: Host) -> Files:
    order = f"Before={host.layout.unit}.service etcd-data-volume.service"
    return {
        images.FIRST_BOOT: images.first_boot_unit(order, images.import_commands("podman")[0]),
        # A lab host may have no cgroup controllers.
        "/etc/containers/containers.conf": text(["[containers]", "pids_limit = 0"]),
    }


def _quadlet(*lines: str) -> str:
    return text([*_HEAD, "[Container]", f"Image={images.ETCD}", f"Volume={_TLS}", *lines, "", "[Service]", *_TAIL])


def quadlet_with_environment(host: Host, settings: Settings) -> Files:
    """Render a Quadlet file with `Environment=`, a named volume from a `.volume` file, and published ports."""
    quadlet = _quadlet(
        "Volume=etcd-data.volume:/etcd-data",
        "PublishPort=2379:2379",
        "PublishPort=2380:2380",
        "# The initial settings matter only while the volume is empty.",
        *(f"Environment={line}" for line in variables(in_container(settings, is_bridged=True))),
    )
    volume = text(["# The member's data", "[Volume]"])
    return {**_engine(host), f"{QUADLETS}/etcd.container": quadlet, f"{QUADLETS}/etcd-data.volume": volume}


def quadlet_with_exec(host: Host, settings: Settings) -> Files:
    """Render a Quadlet file with `Exec=` and `EnvironmentFile=`, a bind mount, and the host's network."""
    path, settings = "/etc/etcd/etcd.env", in_container(settings)
    own = take(settings, "name", "-urls", "initial-cluster")
    quadlet = _quadlet(
        "ContainerName=etcd",
        "Network=host",
        "Volume=/var/lib/etcd:/etcd-data:Z",
        f"EnvironmentFile={path}",
        "# What differs between the hosts",
        " \\\n  ".join([f"Exec={images.ETCD_PROGRAM}", *flags(own)]),
    )
    shared = text(["# The same on every host", *variables(settings)])
    return {**_engine(host), f"{QUADLETS}/etcd.container": quadlet, path: shared}


def detached_unit(host: Host, settings: Settings) -> Files:
    """Render a unit in the manner of `podman generate systemd --new`: Podman exits, and conmon is the main process."""
    settings, id_file = in_container(settings), "--cidfile=%t/%n.ctr-id"
    passed = [f"-e {line}" for line in variables(take(settings, "-file", "-auth", "-state"))]
    options = [id_file, "--cgroups=no-conmon", "--rm", "--sdnotify=conmon", "--replace", "-d", "--name etcd"]
    options += ["--network host", "-v /var/lib/etcd:/etcd-data:Z", f"-v {_TLS}", *passed]
    words = ["ExecStart=/usr/bin/podman run", *options, f"{images.ETCD} {images.ETCD_PROGRAM}", *flags(settings)]
    service = [
        "[Service]",
        "Type=notify",
        "NotifyAccess=all",
        "Environment=PODMAN_SYSTEMD_UNIT=%n",
        " \\\n\t".join(words),
        f"ExecStop=/usr/bin/podman stop --ignore -t 10 {id_file}",
        f"ExecStopPost=/usr/bin/podman rm -f --ignore -t 10 {id_file}",
    ]
    return {**_engine(host), host.layout.unit_file: text([*_HEAD, *service, *_TAIL])}


def hold_quadlet(upper: Path) -> str:
    """Keep etcd from starting at the next boot of a powered-off host. Return the command that then undoes this."""
    # This masks only the dependency that Quadlet generates, not the unit.
    link = "etc/systemd/system/multi-user.target.wants/etcd.service"
    (upper / link).symlink_to("/dev/null")
    return f"rm /{link}"
