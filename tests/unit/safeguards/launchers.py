"""How each runtime looks on a fake host: its files, its containers, and what the discovery prints about them.

The answers have the shape of those that the lab's hosts give.
"""

import json
import shlex
from abc import ABC, abstractmethod
from base64 import b64encode

import yaml

from requorum.hosts.launchers.containers.pod_profile import KUBEADM, OPENSHIFT
from tests.unit.safeguards.situation import IMAGE, Situation, State, settings_of, wipe_unless_ready

PID = 312
CONTAINER_ID = "6fe6336fcaa7" * 5 + "140c"
IMAGE_ID = "sha256:" + "361d" * 16
ENV_FILE = "/etc/etcd/etcd.conf"
SCRIPT = "/opt/etcd/start.sh"
DUMPER = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


def encode(content: str | bytes) -> str:
    return b64encode(content.encode() if isinstance(content, str) else content).decode()


class Launcher(ABC):
    """What starts etcd on one host. The defaults are those of a host that has nothing but a process."""

    runtime = "service etcd.service"
    """What `find_runtime` detects before the discovery has bound any variable."""
    cgroup = ""
    host_dir = "/var/lib/etcd"
    """The directory on the host that is meant for the data."""
    mounted_at = ""
    """Where a container has that directory."""

    def __init__(self, name: str, situation: Situation) -> None:
        self.member = situation.member(name)
        self.data_dir = "/unmounted/etcd" if situation.is_data_in_container else self.mounted_at or self.host_dir
        self.settings = settings_of(name, situation.names, self.data_dir) | situation.settings
        self.flags = [f"--{flag}={value}" for flag, value in self.settings.items()]
        self.variables = {f"ETCD_{flag.upper().replace('-', '_')}": value for flag, value in self.settings.items()}
        self.wiping = wipe_unless_ready(self.data_dir) if situation.has_wiping_script else ""
        self.argv = ["/usr/bin/etcd", *self.flags]
        self.environment: dict[str, str] = {}
        self.files: dict[str, str] = {}
        self.image_files: dict[str, str] = {}
        self.container: dict | None = None
        self.install()

    @abstractmethod
    def install(self) -> None:
        """Set the host's files, and its container if it has one."""

    @abstractmethod
    def discover(self) -> list[str]:
        """Return the discovery's lines about units and containers."""

    @abstractmethod
    def describe_state(self) -> list[str]:
        """Return the lines of `hosts.launchers.facts.service.COMMAND`."""

    def answer(self, words: list[str]) -> dict[str, str] | None:
        """Return the answers, by topic, to a question that only this launcher gets; None if it is unknown."""
        return None

    def print_file(self, path: str) -> str:
        return f"file={encode(self.files[path])} {path}" if path in self.files else f"missing={path}"

    def _use_env_file(self) -> None:
        self.files[ENV_FILE] = "".join(f"{name}={value}\n" for name, value in self.variables.items())
        self.argv = ["/usr/bin/etcd"]
        self.environment = self.variables

    def _write_script(self) -> str:
        return f"#!/bin/sh\n{self.wiping}exec {shlex.join(self.argv)}\n"

    def _write_command(self) -> list[str]:
        return ["/bin/sh", "-c", self._write_script()] if self.wiping else self.argv

    def _describe_unit(self, unit: str, kind: str, active: str, *files: str) -> list[str]:
        path = f"/etc/systemd/system/{unit}"
        properties = [f"Type={kind}", "MainPID=0", f"Names={unit}", "LoadState=loaded", f"ActiveState={active}"]
        printed = [self.print_file(file) for file in (path, *files) if file in self.files]
        return [f"unit={unit}", *properties, "UnitFileState=enabled", f"fragment={path}", *printed]

    def _report_state(self, failing: tuple[str, str] = ("activating", "auto-restart")) -> list[str]:
        active, sub = ("inactive", "dead")
        if self.member.is_running:
            active, sub = ("active", "running")
        elif self.member.state is State.FAILING:
            active, sub = failing
        return ["LoadState=loaded", f"ActiveState={active}", f"SubState={sub}", "UnitFileState=enabled", "DropInPaths="]

    def _create_container(self, source: str, command: list[str], labels: dict[str, str]) -> None:
        status = {State.STOPPED: "exited", State.FAILING: "restarting"}.get(self.member.state, "running")
        mount = {"Type": "bind", "Source": source, "Destination": self.mounted_at}
        if source.endswith("/_data"):
            mount |= {"Type": "volume", "Name": source.split("/")[-2]}
        self.container = {
            "Id": CONTAINER_ID,
            "Name": "/etcd",
            "Image": IMAGE_ID,
            "State": {"Status": status},
            "HostConfig": {"NetworkMode": "host", "RestartPolicy": {"Name": "always"}},
            "Mounts": [mount],
            "Config": {
                "Image": IMAGE,
                "Entrypoint": [SCRIPT] if SCRIPT in self.image_files else None,
                "Cmd": command,
                "Env": ["PATH=/usr/bin", *map("=".join, self.environment.items())],
                "Labels": labels,
            },
        }

    def _list_containers(self) -> list[str]:
        return ["docker=yes", f"container={encode(json.dumps(self.container))}"]


class Unit(Launcher):
    unit = "etcd.service"
    cgroup = "/system.slice/etcd.service"
    kind = "notify"

    def install(self) -> None:
        self._use_env_file()
        self.command = "/usr/bin/etcd"
        if self.wiping:
            self.command = SCRIPT
            self.files[SCRIPT] = self._write_script()
        self._write_unit()

    def _write_unit(self) -> None:
        service = f"Type={self.kind}\nEnvironmentFile={ENV_FILE}\nExecStart={self.command}\nRestart=always\n"
        self.files[f"/etc/systemd/system/{self.unit}"] = f"[Service]\n{service}[Install]\nWantedBy=multi-user.target\n"

    def discover(self) -> list[str]:
        active = self._report_state()[1].partition("=")[2]
        return self._describe_unit(self.unit, self.kind, active, ENV_FILE, SCRIPT)

    def describe_state(self) -> list[str]:
        return [
            f"Runtime=service {self.unit}",
            *self._report_state(),
            f"MainPID={PID if self.member.is_running else 0}",
            f"FragmentPath=/etc/systemd/system/{self.unit}",
            f"ExecStart={{ path={self.command.split()[0]} ; argv[]={self.command} ; ignore_errors=no ; pid=0 }}",
            f"EnvironmentFiles={ENV_FILE} (ignore_errors=no)",
        ]


class ContainerInUnit(Unit):
    cgroup = f"/system.slice/docker-{CONTAINER_ID}.scope"
    kind = "simple"
    mounted_at = "/etcd-data"

    def install(self) -> None:
        self._use_env_file()
        options = f"--name etcd --rm --net=host -v {self.host_dir}:{self.mounted_at} --env-file={ENV_FILE}"
        self.command = f"/usr/bin/docker run {options} {IMAGE} /usr/bin/etcd"
        self._write_unit()
        if self.wiping:  # It is the image's entry script.
            self.image_files[SCRIPT] = f'#!/bin/sh\n{self.wiping}exec "$@"\n'
        if self.member.is_running:
            self._create_container(self.host_dir, self.argv, {})

    def discover(self) -> list[str]:
        return [*(self._list_containers() if self.container else ["docker=yes"]), *super().discover()]

    def answer(self, words: list[str]) -> dict[str, str] | None:
        if words[:2] == ["answer", "container image"]:
            return {"container image": f"{IMAGE} {IMAGE_ID}\n{IMAGE_ID}" if self.container else ""}
        return None


class Compose(Launcher):
    cgroup = ContainerInUnit.cgroup
    host_dir = "/var/lib/docker/volumes/etcd_data/_data"
    mounted_at = "/etcd-data"

    def install(self) -> None:
        self.service = {"image": IMAGE, "restart": "always", "container_name": "etcd", "network_mode": "host"}
        self.service["command"] = self._write_command()
        project = {"services": {"etcd": self.service | {"volumes": ["data:/etcd-data"]}}, "volumes": {"data": None}}
        self.files["/opt/etcd/compose.yaml"] = yaml.dump(project, Dumper=DUMPER)
        labels = {
            "project": "etcd",
            "service": "etcd",
            "oneoff": "False",
            "project.working_dir": "/opt/etcd",
            "project.config_files": "/opt/etcd/compose.yaml",
        }
        labels = {f"com.docker.compose.{name}": value for name, value in labels.items()}
        self._create_container(self.host_dir, self.service["command"], labels)

    def discover(self) -> list[str]:
        has_data = self.member.data and not self.member.is_deleted and self.data_dir == self.mounted_at
        return [*self._list_containers(), *([f"volume_data={self.host_dir}/member"] if has_data else [])]

    def describe_state(self) -> list[str]:
        return ["Runtime=compose docker.service", "Engine=up", "Policy=always", "FragmentPath=", *self._report_state()]

    def answer(self, words: list[str]) -> dict[str, str] | None:
        volumes = [{"type": "volume", "source": "data", "target": self.mounted_at, "volume": {}}]
        service = self.service | {"entrypoint": None, "volumes": volumes}
        project = json.dumps(
            {"name": "etcd", "services": {"etcd": service}, "volumes": {"data": {"name": "etcd_data"}}}
        )
        if words[:2] == ["answer", "services"]:
            return {"services": project}
        if words[:2] == ["answer", "compose"]:
            return {"compose": project, "home": "/root"}
        if words[:2] == ["answer", f"image {IMAGE}"]:
            config = {"Env": ["PATH=/usr/bin"], "Cmd": None, "Entrypoint": None}
            return {words[1]: json.dumps({"Id": IMAGE_ID, "Config": config})}
        if words == ["ask_volume", "etcd_data"]:
            volume = {"Driver": "local", "Mountpoint": self.host_dir, "Name": "etcd_data", "Options": None}
            return {"volume etcd_data": f"reported\n/etcd_data/_data\n{json.dumps(volume)}"}
        return None


class KubeadmPod(Launcher):
    runtime = "static-pod kubelet.service"
    cgroup = f"/kubepods.slice/kubepods-burstable.slice/cri-containerd-{CONTAINER_ID}.scope"
    mounted_at = "/var/lib/etcd"
    profile = KUBEADM

    def install(self) -> None:
        self.argv = ["etcd", *self.flags]
        command = self._write_command()
        self._write_manifest({"name": "etcd", "labels": {"component": "etcd"}}, {"command": command}, [self.host_dir])

    def _write_manifest(self, metadata: dict, container: dict, directories: list[str]) -> None:
        mounts = [{"name": f"volume-{number}", "mountPath": path} for number, path in enumerate(directories)]
        volumes = [{"name": mount["name"], "hostPath": {"path": mount["mountPath"]}} for mount in mounts]
        containers = [{"name": "etcd", "image": IMAGE, **container, "volumeMounts": mounts}]
        spec = {"hostNetwork": True, "containers": containers, "volumes": volumes}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata | {"namespace": "kube-system"}, "spec": spec}
        self.files[self.profile.manifest] = yaml.dump(pod, Dumper=DUMPER, width=1000)

    def discover(self) -> list[str]:
        return [self.print_file(KUBEADM.manifest), *(["aside=yes"] if self.member.state is State.STOPPED else [])]

    def describe_state(self) -> list[str]:
        is_aside = self.member.state is State.STOPPED
        path = self.profile.aside if is_aside else self.profile.manifest
        return [
            f"Runtime={self.runtime}",
            *self._report_state(),
            f"UnitFileState={'disabled' if is_aside else 'enabled'}",
            f"FragmentPath={path}",
            f"Profile={self.profile.name}",
            f"Manifest={path}",
            "Node=active",
            "NodeBoot=enabled",
            f"Text={encode(self.files[self.profile.manifest])}",
        ]


class OpenShiftPod(KubeadmPod):
    runtime = "static-pod origin-node.service"
    cgroup = f"/kubepods.slice/kubepods-besteffort.slice/docker-{CONTAINER_ID}.scope"
    profile = OPENSHIFT

    def install(self) -> None:
        self._use_env_file()
        script = f"#!/bin/sh\nset -o allexport\nsource {ENV_FILE}\n{self.wiping}exec etcd\n"
        metadata = {"name": "master-etcd", "labels": {"openshift.io/component": "etcd"}}
        self._write_manifest(metadata, {"command": ["/bin/sh", "-c"], "args": [script]}, ["/etc/etcd", self.host_dir])

    def discover(self) -> list[str]:
        return []

    def describe_state(self) -> list[str]:
        forces = [f"Forces={ENV_FILE}"] if "force-new-cluster" in self.settings else []
        return [*super().describe_state(), f"EnvironmentFiles={ENV_FILE} (ignore_errors=no)", *forces]


class Supervisord(Launcher):
    cgroup = "/system.slice/supervisor.service"
    command = "/usr/bin/supervisord -n -c /etc/supervisord.conf"

    def install(self) -> None:
        self.files["/etc/systemd/system/supervisor.service"] = f"[Service]\nExecStart={self.command}\n"
        self.files[SCRIPT] = self._write_script()
        self.files["/etc/supervisord.conf"] = (
            "[unix_http_server]\nfile=/run/supervisor.sock\n[supervisord]\n[rpcinterface:supervisor]\n"
            "supervisor.rpcinterface_factory = supervisor.rpcinterface:make_main_rpcinterface\n"
            "[supervisorctl]\nserverurl=unix:///run/supervisor.sock\n"
            f"[program:etcd]\ndirectory=/opt/etcd\nuser=root\ncommand={SCRIPT}\nstdout_logfile=/var/log/etcd.log\n"
        )

    def discover(self) -> list[str]:
        unit = self._describe_unit("supervisor.service", "simple", "active") if self.member.is_running else []
        return ["daemon=supervisord", *unit]

    def describe_state(self) -> list[str]:
        state = self._report_state(failing=("inactive", "dead"))
        return ["Runtime=data-only supervisor.service", "FragmentPath=", f"Fence={self.host_dir}/proxy", *state]

    def answer(self, words: list[str]) -> dict[str, str] | None:
        match words:
            case ["ask_units", *_]:
                return {"units": f"/etc/systemd/system/supervisor.service:ExecStart={self.command}"}
            case ["ask_processes", *pids]:
                return {f"program {pid}": "etcd" for pid in pids}
            case ["ask_supervisors"]:
                return {"supervisord 34": "\n".join(["/", "supervisor.service", *self.command.split()])}
        return None


class DockerRun(Launcher):
    cgroup = ContainerInUnit.cgroup
    mounted_at = "/etcd-data"

    def install(self) -> None:
        self._create_container(self.host_dir, self._write_command(), {})

    def discover(self) -> list[str]:
        return self._list_containers()

    def describe_state(self) -> list[str]:
        state = self._report_state(failing=("inactive", "dead"))
        return ["Runtime=data-only docker.service", "FragmentPath=", f"Fence={self.host_dir}/proxy", *state]

    def answer(self, words: list[str]) -> dict[str, str] | None:
        return {} if words[0] in ("ask_units", "ask_processes", "ask_supervisors") else None


LAUNCHERS = {
    "service": Unit,
    "container": ContainerInUnit,
    "compose": Compose,
    "data-only": Supervisord,
    "data-only-container": DockerRun,
    "openshift": OpenShiftPod,
    "kubeadm": KubeadmPod,
}
"""By the names in `requorum.hosts.runtimes.registry.RUNTIMES`."""
