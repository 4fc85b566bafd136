"""Read the state of what runs etcd: a systemd unit, or a static pod or Compose service described in the terms of a unit."""

import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, cast

from requorum.common.parsing.secrets import redact_arguments
from requorum.common.parsing.unit_file import read_file_state
from requorum.common.parsing.urls import HIDDEN
from requorum.common.shell import assign, shell_script
from requorum.etcd.config.docker import parse_run
from requorum.etcd.config.env_file import FORCE_LINES, PATH
from requorum.etcd.config.values import FALSE_SPELLINGS, FORCE_MENTIONED, FORCE_TURNED_OFF
from requorum.hosts.launchers.containers import compose_state, mounts
from requorum.hosts.launchers.containers import pod as pod_facts
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.containers.mounts import Volumes
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.launchers.containers.pod_profile import KUBEADM, OPENSHIFT
from requorum.hosts.launchers.facts.advisor import RuntimeAdvisor
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.read_only import READ_ONLY
from requorum.hosts.launchers.facts.runtime import (
    FIND,
    FORCE_SHELL,
    MASTER_CONFIG,
    RECOVERY_MARKER,
    SERVICE,
    Kind,
    RuntimeFacts,
)
from requorum.remote.answers import MUST
from requorum.remote.recording import filtered

NAME = SERVICE
_SERVICE = RuntimeFacts()
FENCE = _SERVICE.fence
"""The fence of a unit with the usual name. For a surveyed host, use `RuntimeFacts.fence`."""
FORCE = _SERVICE.force
"""The force drop-in of a unit with the usual name. For a surveyed host, use `RuntimeFacts.force`."""
FORCE_ENVIRONMENT = "/run/requorum-force.env"
MANAGER = "systemd's own environment (systemctl unset-environment ETCD_FORCE_NEW_CLUSTER)"
"""Listed in `Unit.forces` if systemd's own environment forces every etcd that it starts."""
NOT_AT_BOOT = ("disabled", "masked", "masked-runtime")
"""The values of UnitFileState with which systemd does not start a unit at boot."""

_FLAG = re.compile(r"--?(name|data-dir|wal-dir|initial-[a-z-]+|[a-z-]*urls|[a-z-]*file)(?:=| +)(\S*)")
_ANY_UNIT = RuntimeFacts(unit="%s")
"""Its paths are formats for `printf`, because only the script knows the name of the unit."""
_READ = (
    "#: detect what runs etcd and how it is started\n"
    + FIND
    + READ_ONLY
    + FORCE_SHELL
    + IS_RUNNING
    + MUST
    + pod_facts.FUNCTION
    + compose_state.FUNCTION
    + shell_script("hosts/launchers/facts/launcher_state.sh")
    + shell_script("hosts/launchers/facts/unit_state.sh")
    + shell_script("hosts/launchers/facts/service.sh")
    + assign(
        usual_conf=PATH,
        master_config=MASTER_CONFIG,
        recovery_marker=RECOVERY_MARKER,
        fence_path_format=_ANY_UNIT.fence,
        force_path_format=_ANY_UNIT.force,
        force_environment=FORCE_ENVIRONMENT,
        force_lines_bytes=len(FORCE_LINES),
        force_turned_off=FORCE_TURNED_OFF,
        force_mentioned=FORCE_MENTIONED,
        false_spellings="|".join(FALSE_SPELLINGS),
        manager_environment=MANAGER,
    )
    + "print_runtime_state\n"
)
"""Print the runtime and its state.

Also print which start-up files, other than Requorum's, force a new cluster or select a YAML configuration file, and which
later environment files override the member's name, directories, URLs or certificates.
"""

_RECORDED = frozenset({
    "LoadState", "ActiveState", "SubState", "UnitFileState", "MainPID", "Result", "FragmentPath", "DropInPaths", "User",
    "EnvironmentFile", "EnvironmentFiles", "BindPaths", "Runtime", "Forces", "ConfigFile", "Overrides", "Beside", "Astray",
    "OurForce", "OurFence", "Manifest", "Node", "NodeBoot", "Further", "Probing", "Image", "Container", "Profile",
    "Fence", "Supervisor", "PodPath", "PodPathFile", "PodPathFlag", "PodLog", *compose_state.KEYS,
})  # fmt: skip
"""The lines that contain only states and paths. The others contain a command line or a manifest."""


def recorded(output: str) -> str:
    lines = []
    for line in output.splitlines():
        name, _, value = line.partition("=")
        if name == "ExecStart":
            lines.append(f"ExecStart={redact_arguments(_argv(value).split())}")
        elif name in ("Text", "Kept", "Perhaps"):
            lines.append(f"{name}={HIDDEN}")
        else:
            lines.append(line if name in _RECORDED else HIDDEN)
    return "".join(f"{line}\n" for line in lines)


COMMAND = filtered(_READ, recorded)


@dataclass(frozen=True, slots=True)
class Unit:
    """The properties that `systemctl show` reports for etcd's unit. For a static pod they are derived from its manifest."""

    load: str
    """LoadState."""
    active: str
    """ActiveState."""
    sub: str
    """SubState."""
    file_state: str
    """UnitFileState."""
    main_pid: int
    fragment: str
    """The path of the unit file."""
    drop_ins: tuple[str, ...]
    exec_start: str = field(repr=False)
    environment_files: tuple[str, ...]
    user: str
    advisor: RuntimeAdvisor[Any]
    """The runtime that was detected. Ask it through `HostFacts.advisor`."""
    forces: tuple[str, ...] = ()
    """The files, or `MANAGER`, that force a new cluster at every start. For Requorum's own, see `forced`."""
    config_file: tuple[str, ...] = ()
    """The files that make etcd read a YAML file, and so ignore flags and variables."""
    overrides: tuple[str, ...] = ()
    """The variables of etcd.conf that a later environment file overrides, each as `VARIABLE in FILE`."""
    force_file: bool = False
    """Requorum's `--force-new-cluster` is on disk. If systemd has not loaded it yet, the next reload will."""
    fence_file: bool = False
    """The same for the fence drop-in."""
    runtime: RuntimeFacts = _SERVICE
    pod: Pod | None = None
    """The details of a static pod; None for other runtimes."""
    volumes: Volumes = ()

    @property
    def is_running(self) -> bool:
        """Whether the unit has a process or is about to, as during a hanging start or a restart delay."""
        return self.active in ("active", "activating", "reloading", "deactivating")

    @property
    def masked(self) -> bool:
        """Whether the unit is masked. Requorum's fence is a drop-in, never a mask."""
        return self.load == "masked"

    @property
    def fenced(self) -> bool:
        """Whether Requorum's fence exists, even if it takes effect only at the next boot."""
        return self.fence_file or self.runtime.fence in (*self.drop_ins, self.runtime.manifest)

    @property
    def fence_active(self) -> bool:
        """Whether the fence is in effect: systemd has loaded it, and no force drop-in overrides it."""
        if self.runtime.data_fence:
            return self.fenced
        if self.masked:  # It cannot start now, and systemd loads the fence when it is unmasked.
            return self.fenced and not self.forced
        voided = not {self.runtime.force, self.runtime.guard}.isdisjoint(self.drop_ins)
        return self.runtime.fence == self.runtime.manifest or (self.runtime.fence in self.drop_ins and not voided)

    @property
    def forced(self) -> bool:
        """Whether Requorum has enabled `--force-new-cluster` for the next start."""
        return self.force_file or self.runtime.force in self.drop_ins or self.runtime.guard in self.drop_ins

    @property
    def image(self) -> str:
        """The image that etcd runs from; empty for a systemd service."""
        return self.pod.manifest.image if self.pod else self.runtime.image

    @property
    def pod_command(self) -> tuple[str, ...]:
        """The command and arguments in a static pod's manifest; empty for other runtimes."""
        return self.pod.manifest.words if self.pod else ()

    @property
    def probed(self) -> bool:
        """Whether this is a static pod with a liveness probe that a recovery removes."""
        return self.pod is not None and self.pod.manifest.probed and self.advisor.removes_probe

    @property
    def probe_removed(self) -> bool:
        """Whether a recovery has removed the liveness probe and not yet restored it."""
        return self.pod is not None and self.pod.original is not None

    @property
    def memory_limit(self) -> str:
        """The memory limit as the manifest or the `run` command has it; empty if there is none."""
        run = parse_run(self.exec_start)
        return self.pod.manifest.memory_limit if self.pod else run.last("--memory") or run.last("-m")

    @property
    def liveness_seconds(self) -> int:
        """After how long a liveness probe kills an etcd that does not respond; 0 if there is none."""
        return self.pod.manifest.liveness_seconds if self.pod else 0

    @property
    def first_probe(self) -> tuple[str, int]:
        """The probe that can kill a starting etcd, and after how many seconds; 0 if there is none."""
        if self.pod and self.pod.manifest.startup_seconds:
            return "startup", self.pod.manifest.startup_seconds
        return "liveness", self.liveness_seconds

    @property
    def overriding_flags(self) -> tuple[str, ...]:
        """The flags in ExecStart that override a variable of etcd.conf instead of expanding one."""
        is_run_line = self.runtime.image and not self.pod  # the options before the image are Docker's
        flags = _FLAG.findall(parse_run(self.exec_start).arguments if is_run_line else self.exec_start)
        return tuple(
            redact_arguments([f"--{name}", *value.split()])
            for name, value in flags
            if "$" not in value and name != "config-file"
        )

    @property
    def state(self) -> str:
        """The state for a message, such as `activating (start)`."""
        text = self.active if self.sub == self.active else f"{self.active} ({self.sub})"
        return ", ".join([text, *self._start_barriers])

    @property
    def _start_barriers(self) -> list[str]:
        barriers = ["masked"] if self.masked else ["disabled"] if self.file_state == "disabled" else []
        return [*barriers, "fenced"] if self.fenced else barriers

    @property
    def state_sentence(self) -> str:
        if self.active != "failed":
            return f"etcd is {self.state}."
        barriers = " and ".join(self._start_barriers)
        return f"etcd has failed, and is {barriers}." if barriers else "etcd has failed."

    def without_file(self, path: str) -> Unit:
        """Return the facts as they are after `path` is deleted. Only Requorum's own files make a difference."""
        if path == self.runtime.force:
            return replace(self, force_file=False)
        if path == self.runtime.fence:
            return replace(self, fence_file=False)
        if path == SAVED_MANIFEST and self.pod is not None:
            return replace(self, pod=replace(self.pod, original=None))
        return self


def parse(output: str, advisor_for: Callable[[RuntimeFacts], RuntimeAdvisor[Any]]) -> Unit:
    """Parse the output of `COMMAND` and attach the advisor for its runtime. Raises ValueError if a property is missing."""
    values = dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)
    runtime = _runtime(output)
    pod = pod_facts.parse(output) if runtime.kind == "static-pod" else None
    exec_start = pod.manifest.command if pod else _argv(values.get("ExecStart", ""))
    unit_volumes = mounts.of_container(exec_start) if runtime.image else mounts.of_unit(values.get("BindPaths", ""))
    # systemd 219 (RHEL 7) prints this property in the singular.
    environment_files = _values_of(output, "EnvironmentFiles") or _values_of(output, "EnvironmentFile")
    try:
        return Unit(
            load=values["LoadState"],
            active=values["ActiveState"],
            sub=values["SubState"],
            file_state=read_file_state(values),
            main_pid=int(values.get("MainPID", "0")),
            fragment=values["FragmentPath"],
            drop_ins=tuple(values["DropInPaths"].split()),
            exec_start=exec_start,
            environment_files=tuple(line.rpartition(" (")[0] or line for line in environment_files),
            user=values.get("User", ""),
            advisor=advisor_for(runtime),
            forces=_values_of(output, "Forces"),
            config_file=_values_of(output, "ConfigFile"),
            overrides=_values_of(output, "Overrides"),
            force_file=values.get("OurForce") == "yes",
            fence_file=values.get("OurFence") == "yes",
            runtime=runtime,
            pod=pod,
            volumes=pod.manifest.volumes if pod else unit_volumes,
        )
    except KeyError as missing:
        raise ValueError(f"`systemctl show {runtime.unit}` did not print the property {missing}") from None


def _runtime(output: str) -> RuntimeFacts:
    kind, _, unit = (_values_of(output, "Runtime") or (f"service {SERVICE}",))[0].partition(" ")
    run = parse_run(_argv((_values_of(output, "ExecStart") or ("",))[0]))
    container, image = run.last("--name"), run.image
    if discovered := _values_of(output, "Image"):  # also through variables and wrapper scripts
        container, image = "".join(_values_of(output, "Container")), discovered[0]
    return RuntimeFacts(
        kind="container" if kind == "service" and image else cast("Kind", kind),
        unit=unit,
        other_units=tuple(dict.fromkeys(_values_of(output, "Beside"))),  # printed once if active and once if enabled
        manifest=(_values_of(output, "Manifest") or ("",))[0],
        node=(_values_of(output, "Node") or ("",))[0],
        other_manifests=_values_of(output, "Further"),
        node_at_boot="disabled" not in _values_of(output, "NodeBoot"),
        strays=pod_facts.strays(output),
        container=container,
        image=image,
        manifest_missing="Astray=yes" in output.splitlines(),
        profile=KUBEADM if KUBEADM.name in _values_of(output, "Profile") else OPENSHIFT,
        compose=compose_state.parse(output) if kind == "compose" else _SERVICE.compose,
        data_fence="".join(_values_of(output, "Fence")),
        is_supervisor_up=not _values_of(output, "Supervisor"),
    )


def _argv(value: str) -> str:
    _, _, rest = value.partition("argv[]=")
    return rest.partition(" ; ignore_errors")[0]


def _values_of(output: str, key: str) -> tuple[str, ...]:
    lines = (line.partition("=") for line in output.splitlines())
    return tuple(value for name, _, value in lines if name == key and value)
