"""Changes to the container of etcd's Compose service. No other service of the project is ever named.

Docker may restart only a container that has the current settings and is not forced. A container keeps the settings that
it was created with, so every start creates a new one. Compose hands anonymous volumes on to it.
"""

import posixpath
from dataclasses import dataclass

import yaml

from requorum.common.shell import assign, call, sh, shell_script
from requorum.etcd.config import bitnami, traced, yaml_file
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.model import ConfigError, EtcdConfig, Launch, variable_of
from requorum.etcd.config.traced import Span
from requorum.etcd.config.values import is_true
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.files import AssembleFile, WriteFile, atomic_write
from requorum.hosts.changes.service import CLOSE_STALLED, SERVES, Start, StopEtcd, started, with_own_file
from requorum.hosts.changes.start_log import FAILURES, WATCH_LOG
from requorum.hosts.facts.client_host import Facts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.docker import ENGINE, FENCE, FORCE, FORCE_CONFIG, FORCE_LABEL
from requorum.hosts.launchers.facts.process import FORCE_FLAG, IS_RUNNING
from requorum.hosts.runtimes.engines import UPDATE_POLICY
from requorum.run.change import Change

_CREATE_SECONDS = 120
"""How long Compose may take to replace the container. It may have to pull the image."""
_RUNNING = "-f status=running -f status=restarting -f status=paused"
_STOPPED = "-f status=created -f status=exited -f status=dead"
_COPIES = posixpath.dirname(FORCE_CONFIG)

_FUNCTIONS = (
    ENGINE
    + IS_RUNNING
    + UPDATE_POLICY
    + shell_script("hosts/runtimes/compose/containers.sh")
    + assign(running_container_filters=_RUNNING)
)
_IS_SETTING_UP = shell_script("hosts/runtimes/compose/bitnami.sh") + assign(
    bitnami_setup_name=posixpath.basename(bitnami.SETUP_SCRIPT), bitnami_data_dir=bitnami.DATA_DIR
)
_NEEDS_DOCKER = (
    'docker_is_up || { echo "Docker is not running. Rerun to see how to start it safely." >&2; return 1; }\n'
)


def _define_recreate(project: Project) -> str:
    """Return the shell function `recreate OPTION`, which replaces the container, with the force if it is enabled."""
    timeout = f"timeout -k 5 {_CREATE_SECONDS}"
    return (
        shell_script("hosts/runtimes/compose/recreate.sh")
        + assign(compose_force=FORCE, recreated_service=project.service)
        + f'run_compose() {{ {timeout} {project.command()} "$@"; }}\n'
        + f'run_forced_compose() {{ {timeout} {project.command(FORCE)} "$@"; }}\n'
    )


@dataclass(frozen=True)
class StopService(StopEtcd):
    """Stop the service's container, and wait until no etcd process is left."""

    def describe(self) -> str:
        return sh(t"docker stop -t {f'{self.patience:g}'} {self.container}")

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"container": self.container}

    def test(self) -> str:
        return f"{_FUNCTIONS}is_compose_service_stopped"

    def act(self) -> str:
        return (
            _NEEDS_DOCKER
            + CLOSE_STALLED
            + shell_script("hosts/runtimes/compose/stop.sh")
            + call("stop_compose_service", f"{self.patience:g}", f"{self.seconds:g}")
        )


@dataclass(frozen=True)
class FenceService(ScriptChange):
    """Save the container's restart policy in the fence file, and then take the policy away."""

    container: str

    def describe(self) -> str:
        return sh(t"docker update --restart=no {self.container} (the policy is saved in {FENCE:raw})")

    def test(self) -> str:
        return f"{_FUNCTIONS}[ -f {FENCE} ] && current=$(policies) && ! grep -qvxE 'no|' <<< \"$current\""

    def act(self) -> str:
        comment = "# Requorum keeps etcd stopped on this host. Its container had this restart policy:"
        written = sh(t"printf '%s\\n' {comment} \"${{current:-no}}\"")
        return f"""{_NEEDS_DOCKER}if [ ! -f {FENCE} ]; then
current=$(policies) || return 1
path={FENCE}
{atomic_write(written)}fi
set_policy no || return 1
for id in $(service_ids); do sync "$(docker_root)/containers/$id" 2>/dev/null || sync; done  # against a power loss"""

    def after(self, facts: HostFacts) -> HostFacts:
        return with_own_file(facts, FENCE, present=True)


@dataclass(frozen=True)
class UnfenceService(ScriptChange):
    """Undo `FenceService`. A forced container never gets a restart policy."""

    container: str
    stays_stopped: bool = False
    """No start follows. Otherwise a stopped container gets no policy, because its settings may be outdated."""

    def describe(self) -> str:
        restore = sh(t", after restoring the restart policy of {self.container}") if self.stays_stopped else ""
        return f"rm {FENCE}{restore}"

    def test(self) -> str:
        return f"[ ! -e {FENCE} ]"

    def act(self) -> str:
        return f"""{_FUNCTIONS}{_NEEDS_DOCKER}forced=$(service_ids -f label={FORCE_LABEL}) || return 1
[ -n "$forced" ] || set_policy "$(tail -n 1 {FENCE})" {"" if self.stays_stopped else _RUNNING} || return 1
rm -f {FENCE} && sync {posixpath.dirname(FENCE)}"""

    def after(self, facts: HostFacts) -> HostFacts:
        return with_own_file(facts, FENCE, present=False)


@dataclass(frozen=True)
class WriteForce(WriteFile):
    """Write the Compose file with which the next start forces a new cluster."""

    def after(self, facts: Facts) -> Facts:
        return with_own_file(facts, FORCE, present=True) if isinstance(facts, HostFacts) else facts


@dataclass(frozen=True)
class RemoveForce(ScriptChange):
    """Undo `WriteForce`. A forced container that is stopped can then never start again, so an ordinary one replaces it."""

    project: Project
    not_planned = ("project",)

    def describe(self) -> str:
        return f"rm -f {FORCE}, and create the container again if it was forced and is stopped"

    def test(self) -> str:
        return f"{_FUNCTIONS}[[ ! -e {FORCE} && ! -e {_COPIES} ]] && has_no_container -f label={FORCE_LABEL} {_STOPPED}"

    def act(self) -> str:
        # Docker restarts no container that has never run, so the new one is harmless until its policy is gone.
        return f"""rm -rf {FORCE} {_COPIES} || return 1
{_NEEDS_DOCKER}{_define_recreate(self.project)}
holds || {{ recreate --no-start && {{ [ ! -e {FENCE} ] || set_policy no; }}; }}"""

    seconds = _CREATE_SECONDS

    def after(self, facts: HostFacts) -> HostFacts:
        return with_own_file(facts, FORCE, present=False)


@dataclass(frozen=True)
class StartService(Start):
    """Create the container from the current files and start it, unless etcd is running. Then wait for etcd.

    Once a forced etcd serves, the same command removes the fence and the force.
    """

    project: Project
    patience: float = 60
    serves: bool = True
    """Wait until etcd has a leader. Otherwise wait only for its process."""
    not_planned = ("patience", "serves")

    def describe(self) -> str:
        return sh(
            t"docker compose {self.project.options():raw} up -d --no-deps --force-recreate {self.project.service}"
        )

    def test(self) -> str:
        serves = "serves && " if self.serves else ""
        functions = f"{_FUNCTIONS}{SERVES}{_IS_SETTING_UP}"
        return f"{functions}etcd_lives && ! is_setting_up && {serves}has_container -f status=running"

    def act(self) -> str:
        return (
            _NEEDS_DOCKER
            + self.define_start_deadline(self.patience)
            + WATCH_LOG
            + _define_recreate(self.project)
            + shell_script("hosts/runtimes/compose/start.sh")
            + assign(
                compose_fence=FENCE,
                compose_force=FORCE,
                compose_force_copies=_COPIES,
                compose_most_starts=FAILURES,
                bitnami_setup_seconds=bitnami.SETUP_SECONDS,
            )
            + "launch_compose_service || return 1\n"
            + self.exit_if_stalled(has_failed="! etcd_lives")
            + "await_compose_service"
        )

    @property
    def seconds(self) -> float:
        return _CREATE_SECONDS + self.patience * self.periods

    def after(self, facts: HostFacts) -> HostFacts:
        return started(facts) if self.serves else facts


def force_changes(facts: HostFacts, service: str) -> list[Change]:
    """Return the changes that enable `--force-new-cluster` with files under /run alone. Raises ConfigError if none would.

    The forced container has no restart policy. It also mounts the file that forced it, so Docker refuses to start it again
    once Requorum or a reboot has removed that file.
    """
    conf, launch = facts.conf, facts.conf.launch or Launch("")
    guard = {"type": "bind", "source": FORCE, "target": "/.requorum-force", "read_only": True}
    mounts: list[object] = [{**guard, "bind": {"create_host_path": False}}]
    copies: list[Change] = []
    if path := launch.config_file:
        # With Z, Docker gives the copy the SELinux label of the new container. Compose may ignore that in the long syntax.
        mounts += [
            f"{FORCE_CONFIG}:{posixpath.normpath(f'{target}/{path.removeprefix(source)}')}:ro,Z"
            for source, target in launch.volumes
            if f"{path}/".startswith(f"{source.rstrip('/')}/")
        ]
        access = {"like": path, "reader": "root", "reader_of": "/"}
        copies.append(AssembleFile.of(facts.name, FORCE_CONFIG, _forced_copy(conf, path), conf.texts, {}, **access))
    elif FORCE_FLAG in launch.flags and not is_true(conf.get(FORCE_FLAG)):  # a repair removes one that is true
        raise ConfigError(f"{conf.locate(FORCE_FLAG)} would override the variable with which Requorum forces etcd.")
    override = {
        "restart": "no",
        "deploy": {"restart_policy": {"condition": "none", "max_attempts": 0}},  # it takes precedence over `restart`
        "labels": {FORCE_LABEL: "true"},
        # etcd ignores the variable if it has a YAML file, but a survey recognises the forced process by it.
        "environment": {variable_of(FORCE_FLAG): "true"},
        "volumes": mounts,
    }
    text = yaml.safe_dump({"services": {service: override}}, sort_keys=False)
    comment = "# Requorum forces a new cluster with this file for one start, and then removes it.\n"
    return [*copies, WriteForce(facts.name, FORCE, comment + text, is_generated=True)]


def _forced_copy(conf: EtcdConfig, path: str) -> list[Span | str]:
    """Return the parts of a copy of etcd's YAML file in which only `force-new-cluster` differs. Raises ConfigError."""
    text = conf.texts[path]
    for splices in yaml_file.changes(path, text, FORCE_FLAG, "true"):
        parts = traced.pieces(Span(path, 0, len(text)), splices)
        try:
            if yaml.safe_load(traced.join(parts, conf.texts)) == {**yaml.safe_load(text), FORCE_FLAG: True}:
                return parts
        except yaml.YAMLError:
            continue
    raise ConfigError(f"Requorum found no way to set {FORCE_FLAG} in a copy of {path}.")
