"""Shell commands that control etcd on a lab host, as a systemd service, a static pod or a container.

They run on the host as root. They are deliberately independent of Requorum's own runtimes.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from lab import compose, docker, docker_run, images, kubelet, kubernetes_programs, layouts, podman, pods, supervisord
from lab.spec import STACKED, Host, Spec

_IS_RUNNING = f"{layouts.MEMBER_PIDS} > /dev/null"
_WAIT_FOR_EXIT = f"for _ in {{1..400}}; do {_IS_RUNNING} || exit 0; sleep 0.1; done; echo etcd still runs >&2; exit 1"


@dataclass(frozen=True, slots=True)
class Runtime:
    """The commands for one way of running etcd.

    Attributes:
        what: a name for messages, such as `etcd.service`.
        stop: stops etcd but leaves its unit enabled. For a static pod, it moves the manifest away.
        mask: run after `stop`, it prevents a start at boot. Empty if the runtime cannot be masked.
        start: undoes both, without waiting.
        state: prints `active`, `inactive`, `failed` or `activating`, followed by details.
        wants: the symbolic link on the host's disk that starts etcd at boot. Empty if there is none.
        wants_points_at: the target of that link.
        etcdctl: the command prefix that runs etcdctl with ETCDCTL_API set.
        hold: where there is no such link, edits the disk of a powered-off host so that etcd does not start at boot. It
            returns the command that undoes this.
    """

    what: str
    stop: str
    mask: str
    start: str
    state: str
    wants: str
    wants_points_at: str
    etcdctl: str
    hold: Callable[[Path], str] | None = None


def _state(unit: str) -> str:
    # systemctl does not print properties in the order requested, so query them one by one.
    shown = (f"systemctl show --property={name} --value {unit}" for name in ("ActiveState", "SubState", "LoadState"))
    return "{ " + "; ".join(shown) + "; } | xargs"


def _service(layout: layouts.Layout) -> Runtime:
    unit = layout.unit
    # A mask is a link in /etc, so a unit whose file is there cannot be masked.
    can_mask = layout.units in (layouts.PACKAGE_UNITS, layouts.GENERATED_UNITS)
    directory = "" if layout.programs == layouts.PACKAGE_PROGRAMS else f"{layout.programs}/"
    return Runtime(
        what=f"{unit}.service",
        stop=f"systemctl stop {unit}",
        mask=f"systemctl mask {unit}" if can_mask else "",
        start=(f"systemctl unmask {unit} && " if can_mask else "") + f"systemctl start --no-block {unit}",
        state=_state(unit),
        wants=f"etc/systemd/system/multi-user.target.wants/{unit}.service",
        wants_points_at=layout.unit_file,
        etcdctl=f"env ETCDCTL_API=3 {directory}etcdctl",
    )


SERVICE = _service(layouts.OF_HOST[layouts.DEFAULT])

CONTAINER = Runtime(
    what=docker.ETCD_UNIT,
    stop=f"systemctl stop {docker.ETCD_UNIT}",
    mask="",  # the unit file is in /etc, where the mask would go
    start=f"systemctl start --no-block {docker.ETCD_UNIT}",
    state=_state(docker.ETCD_UNIT),
    wants=docker.ETCD_WANTS,
    wants_points_at=f"/etc/systemd/system/{docker.ETCD_UNIT}",
    etcdctl="env ETCDCTL_API=3 etcdctl",
)

_LAB_ETCDCTL = f"env ETCDCTL_API=3 /{images.LAB_ETCDCTL}"


def _container_state(container: str) -> str:
    # A `docker` command would start a stopped Docker through its socket. During a boot, its start is still a queued job.
    return (
        'if systemctl is-active --quiet docker || [ -n "$(systemctl show --property=Job --value docker)" ]; then '
        f"case $(docker inspect --format '{{{{.State.Status}}}}' {container} 2> /dev/null) in "
        "running) echo active ;; restarting) echo activating ;; *) echo inactive ;; esac; else echo inactive; fi"
    )


COMPOSE = Runtime(
    what="Compose service etcd",
    stop=f"docker stop {compose.CONTAINER}",
    mask=f"docker update --restart=no {compose.CONTAINER}",
    start=f"{compose.COMMAND} up --detach --no-recreate && docker update --restart=always {compose.CONTAINER}",
    state=_container_state(compose.CONTAINER),
    wants="",
    wants_points_at="",
    etcdctl=_LAB_ETCDCTL,
    hold=docker.hold,
)

DOCKER_RUN = replace(
    COMPOSE,
    what=f"container {docker_run.CONTAINER}",
    stop=f"docker stop {docker_run.CONTAINER}",
    mask="",
    start=f"docker start {docker_run.CONTAINER}",
    state=_container_state(docker_run.CONTAINER),
)

SUPERVISORD = Runtime(
    what=f"supervisord's program {supervisord.PROGRAM}",
    # supervisord may stop only the start script. etcd is then left in that script's process group.
    stop=f"{supervisord.WAIT_FOR_DAEMON}; group=$(supervisorctl pid {supervisord.PROGRAM}); "
    f'supervisorctl stop {supervisord.PROGRAM}; [ "$group" -gt 1 ] && kill -- "-$group"; {_WAIT_FOR_EXIT}',
    mask="",
    # supervisorctl fails if etcd exits within `startsecs`, as an emptied member does.
    start=f"{supervisord.WAIT_FOR_DAEMON}; supervisorctl start {supervisord.PROGRAM} || true",
    state=f"{supervisord.WAIT_FOR_DAEMON}; case $(supervisorctl status {supervisord.PROGRAM}) in "
    "*RUNNING* | *STARTING*) echo active ;; *BACKOFF*) echo activating ;; *FATAL*) echo failed ;; "
    "*) echo inactive ;; esac",
    wants="",
    wants_points_at="",
    etcdctl=f"env ETCDCTL_API=3 {layouts.UNPACKED}/etcdctl",
    hold=supervisord.hold,
)


def _podman(layout: layouts.Layout) -> Runtime:
    service = replace(_service(layout), etcdctl=_LAB_ETCDCTL)
    if layout.units == layouts.GENERATED_UNITS:
        return replace(service, wants="", wants_points_at="", hold=podman.hold_quadlet)
    # The unit file is in /etc, where the mask would go.
    start = f"systemctl enable {layout.unit} && {service.start}"
    return replace(service, mask=f"systemctl disable {layout.unit}", start=start)


_MANIFEST, _PARKED = f"/{pods.FOLDER}/etcd.yaml", f"/{pods.STOPPED}/etcd.yaml"


def _pod_state(manifest: str) -> str:
    return (
        f"if [ ! -e {manifest} ]; then {_IS_RUNNING} && echo active without a manifest || echo inactive; "
        f"elif {_IS_RUNNING}; then echo active; else echo activating; fi"
    )


STATIC_POD = Runtime(
    what=f"static pod {_MANIFEST}",
    # A move within one file system is a single event for the node service.
    stop=f"mkdir -p /{pods.STOPPED} && if [ -e {_MANIFEST} ]; then mv {_MANIFEST} {_PARKED}; fi; {_WAIT_FOR_EXIT}",
    mask="",
    start=f"if [ -e {_PARKED} ]; then mv {_PARKED} {_MANIFEST} && rmdir /{pods.STOPPED}; fi; "
    f"systemctl start docker {pods.UNIT}",
    state=_pod_state(_MANIFEST),
    wants="",
    wants_points_at="",
    # Use the image's etcdctl: the host has none, and the container may be restarting.
    etcdctl=f"env ETCDCTL_API=3 /{images.PLACE}/etcd/{images.ETCDCTL}",
)

_KUBEADM_MANIFEST, _KUBEADM_PARKED = f"{kubelet.MANIFESTS}/etcd.yaml", "/etc/kubernetes/etcd.yaml"

# A kubelet that has reached no API server ignores changes to its manifests until it restarts.
KUBEADM = Runtime(
    what=f"static pod {_KUBEADM_MANIFEST}",
    stop=f"if [ -e {_KUBEADM_MANIFEST} ]; then mv {_KUBEADM_MANIFEST} {_KUBEADM_PARKED}; fi; "
    f"systemctl try-restart kubelet; {layouts.MEMBER_PIDS} | xargs -r kill; {_WAIT_FOR_EXIT}",
    mask="",
    start=f"if [ -e {_KUBEADM_PARKED} ]; then mv {_KUBEADM_PARKED} {_KUBEADM_MANIFEST}; fi; "
    f"if {_IS_RUNNING}; then systemctl start kubelet; else systemctl restart kubelet; fi",
    state=_pod_state(_KUBEADM_MANIFEST),
    wants="",
    wants_points_at="",
    etcdctl=kubernetes_programs.ETCDCTL,
)


def of(spec: Spec, host: Host | None = None) -> Runtime:
    """Return the runtime of a lab's host, by default of its first."""
    layout = host.layout if host else layouts.OF_HOST[layouts.name_for_host(spec.layout, 0, spec.topology)]
    if spec.topology == "podman":
        return _podman(layout)
    if spec.topology in STACKED:
        return KUBEADM
    uniform = {
        "static-pod": STATIC_POD,
        "container": CONTAINER,
        "compose": COMPOSE,
        "docker-run": DOCKER_RUN,
        "supervisord": SUPERVISORD,
    }
    return uniform.get(spec.topology) or _service(layout)
