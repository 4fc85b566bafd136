"""Recognize an etcd that Requorum must leave to another tool, and say which tool that is.

What is found here explains a host without a member of a supported kind. It never overrules such a member: k3s may use an
external etcd on its own host, and any host may have an old container.
"""

import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.shell import sh, shell_script
from requorum.common.wording import command, lines
from requorum.etcd.config import bitnami
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.shell import SHELLS
from requorum.hosts.launchers.containers.docker import ENGINE, Container, is_member_command
from requorum.hosts.launchers.facts.discovery import MEMBER_NAME, Discovered
from requorum.hosts.launchers.facts.offline import (
    DISTRIBUTIONS_GUIDE,
    REPLACE_MEMBER,
    RESTORE_SNAPSHOT,
    advise_by_hand,
    find_data_dir,
)
from requorum.remote.probes import distributions
from requorum.remote.probes.distributions import DISTRIBUTIONS


@dataclass(frozen=True)
class _Orchestrator:
    """A program that manages containers."""

    name: str
    label: str
    """It sets this label on its containers."""
    replace: str
    restore: str


_ORCHESTRATORS = (
    _Orchestrator(
        "RKE",
        "io.rancher.rke.container.name",
        replace="Remove only the failed node from the cluster, in cluster.yml and with `rke up`, or in Rancher. "
        "Then move its etcd data aside, and add it again.",
        restore="RKE takes it from /opt/rke/etcd-snapshots:\n  rke etcd snapshot-restore --name SNAPSHOT",
    ),
    _Orchestrator(
        "Docker Swarm",
        "com.docker.swarm.service.name",
        replace=REPLACE_MEMBER,
        restore=f"Stop the services with `docker service scale`. {RESTORE_SNAPSHOT}",
    ),
)

_OTHER_UNIT = "If a systemd unit runs the member that you mean, name it with `unit` in the inventory or `init --unit`."
_MEMBER_VARIABLES = {"ETCD_LISTEN_PEER_URLS", "ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_CONFIG_FILE"}

_CHANGE = "member +(add|remove) "
_BITNAMI_IMAGE = re.compile(r"(^|/)bitnami[a-z]*[/-]etcd([:@]|$)|:[\d.]+-debian-\d+-r\d+")
"""Matches the image's name, or its kind of tag, which a mirror keeps."""
_BITNAMI_SETTINGS = (
    f" Without the scripts, etcd needs `ETCD_DATA_DIR={bitnami.DATA_DIR}`, and its own listen and advertise URLs."
)


COMMAND = f"""#: look for an etcd that another tool manages
{distributions.COMMAND}
{shell_script("hosts/launchers/facts/foreign.sh")}
trace_statefulset_pods
"""
"""Shell: prints the traces that `find_owner` needs besides those from discovery."""


def likely_members(discovered: Discovered) -> list[Container]:
    """Return etcd's containers, without leftovers if there are others. A recovery stops a Compose service itself."""
    every = discovered.member_containers or list(filter(_resembles_member, discovered.containers))
    in_use = [container for container in every if container.is_in_use or container.is_member]
    return in_use or [container for container in every if container.project] or every


def _resembles_member(container: Container) -> bool:
    """Return whether a container's name or variables show a member, although its entrypoint does not, as with Kolla's."""
    if container.project or is_client(container):
        return False
    return bool(MEMBER_NAME.fullmatch(container.name)) or has_member_variables(container)


def is_client(container: Container) -> bool:
    return bool(re.search(r"etcdctl|gateway|grpc-proxy", " ".join(container.created.words)))


def has_member_variables(container: Container) -> bool:
    return not _MEMBER_VARIABLES.isdisjoint(container.created.environment)


def has_member_service(discovered: Discovered) -> bool:
    """Return whether the member is a Compose service whose command shows etcd, so that it is found while it is stopped."""
    service = sole_service(discovered)
    return service is not None and is_member_command(service.created.image, service.created.words)


def sole_service(discovered: Discovered) -> Container | None:
    """Return the container of a Compose service, if no other container may be the member."""
    containers = likely_members(discovered)
    services = {member.project and (member.project.name, member.project.service) for member in containers}
    return containers[0] if len(services) == 1 and containers[0].project else None


def sole_project(discovered: Discovered) -> Project | None:
    """Return the Compose project to which every container belongs that may be a member."""
    projects = [container.project for container in likely_members(discovered)]
    names = {project and project.name for project in projects}
    return projects[0] if len(names) == 1 else None


def find_harmless_scripts(container: Container) -> tuple[str, ...]:
    """Return the directories of a container's scripts that are known to leave its member and its data alone.

    Bitnami's do so for a single member of a Compose service, also if a shell command calls them.
    """
    created = container.created
    line = " ".join(created.words)
    has_peers = bitnami.has_peers(created.environment) or "ETCD_INITIAL_CLUSTER=" in line
    return (bitnami.SCRIPTS,) if container.project and bitnami.RUN_SCRIPT in line and not has_peers else ()


def find_owner(host: str, discovered: Discovered, output: str) -> Problem | None:
    """Return the refusal of an etcd that another tool manages, or of several. `output` is that of `COMMAND`."""
    traces: dict[str, list[str]] = {}
    for key, _, value in (line.partition("=") for line in output.splitlines()):
        traces.setdefault(key, []).append(value)
    containers = likely_members(discovered)
    if problem := _find_distribution(host, traces):
        return problem
    for tool in _ORCHESTRATORS:
        if managed := [container for container in containers if tool.label in container.labels]:
            summary = f"{tool.name} manages etcd here: {_listed(managed)}."
            remedy = advise_by_hand(*_data_dirs(managed), replace=tool.replace, restore=tool.restore)
            return Problem("etcd-managed-elsewhere", host, summary, remedy)
    if len(containers) > 1:
        summary = f"Several containers run etcd here: {_listed(containers)}. Requorum supports one member per host."
        remedy = f"{_OTHER_UNIT}\nIf they are members of one cluster, recover it by hand. "
        remedy += advise_by_hand(*_data_dirs(containers))
        return Problem("several-members-on-host", host, summary, remedy)
    if "pod" in traces and not (containers or discovered.data or discovered.moved_manifests):
        return _stateful_set(host, traces["pod"], traces.get("pod-data", ()))
    return None


def _data_dirs(containers: Sequence[Container]) -> list[str]:
    return [find_data_dir(container.created) for container in containers]


def _listed(containers: Sequence[Container]) -> str:
    return "; ".join(
        f"{member.name} (image {member.created.image}, {'Docker is stopped' if member.status == 'unknown' else member.status})"
        for member in containers
    )


def _stateful_set(host: str, pods: Sequence[str], data_dirs: Sequence[str]) -> Problem:
    commands = set()
    for pod in pods:
        namespace, _, pod_name = pod.partition("_")
        name = pod_name.rpartition("-")[0]
        words = ["init", "--statefulset", f"{namespace}/{name}", "-o", f"{name}.yaml"]
        commands.add(f"  {invocation.subcommand(shlex.join(words))}")
    remedy = [
        "Requorum recovers it through kubectl instead of SSH (docs/guides/statefulset.md). Write an inventory for that:",
        *sorted(commands),
        _OTHER_UNIT,
        "If a Kubernetes operator owns it, use that operator's own procedures.",
        advise_by_hand(*data_dirs, replace="Have the operator replace only the failed members.", restore="").rstrip(),
    ]
    return Problem(
        "etcd-managed-elsewhere",
        host,
        f"Kubernetes runs etcd here in a StatefulSet: {', '.join(sorted({pod.replace('_', '/') for pod in pods}))}.",
        "\n".join(remedy),
    )


def check_commands_apply(host: str, discovered: Discovered) -> Problem | None:
    """Return the refusal of start and stop commands on a host where they cannot replace what was detected."""
    running = discovered.rootless_processes
    if running or (discovered.rootless and not discovered.processes):
        return rootless(host, ", ".join((*discovered.rootless, *running)))
    if discovered.is_run_by_platform:
        summary = f"{discovered.unit} runs etcd here, so the start and stop commands do not apply."
    elif discovered.has_compose_fence or any(unit.is_fenced for unit in discovered.candidates):
        summary = "A recovery has fenced etcd's definition here, and the start command would not remove that fence."
    else:
        return None
    return Problem("runtime-unsupported", host, summary, "Leave out the two commands for this host, and rerun.")


def other_root(host: str, pid: int, path: str) -> Problem:
    """Return the refusal of an etcd that sees another file at one of its paths than the host does."""
    return Problem(
        "runtime-unsupported",
        host,
        f"etcd (process {pid}) has another root directory, and its {path} is not the host's {path}. "
        "Outside Docker and Podman, Requorum needs etcd's paths to be the same on the host.",
        f"While that process runs, the host can read it at /proc/{pid}/root{path}.\n{advise_by_hand()}",
    )


def rootless(host: str, evidence: str) -> Problem:
    return Problem(
        "runtime-unsupported",
        host,
        f"etcd is run by rootless Podman ({evidence}). Requorum supports Podman only when root runs it.",
        f"Work as that user. `podman unshare` gives access to the data.\n{advise_by_hand()}",
    )


def check_command(
    host: str,
    image: str,
    words: Sequence[str],
    mounts: Sequence[str] = (),
    data_dir: str = "",
    container: Container | None = None,
) -> Problem | None:
    """Return the refusal if the image, the command or the mount points show an entry script that adds or removes members.

    It would do so in the middle of a recovery. Without `words`, the image's own command runs. `data_dir` is the data's
    path on the host, if it is known.
    """
    line = " ".join(words)
    if re.search(_CHANGE, line):
        return _script_refusal(host, image, "a command that adds or removes members", data_dir, container)
    if container and find_harmless_scripts(container):
        return None
    is_bitnami = _BITNAMI_IMAGE.search(image) or any(f"{path}/".startswith("/bitnami/") for path in mounts)
    is_direct = "etcd" in map(posixpath.basename, words[:2])
    if bitnami.RUN_SCRIPT not in line and (is_direct or not is_bitnami):
        return None
    what = "Bitnami's scripts, which can add members and erase data. Requorum accepts them only for one member under Compose"
    restore = "Use the image's own `ETCD_START_FROM_SNAPSHOT` setting, as Bitnami documents."
    return _script_refusal(host, image, what, data_dir, container, restore, _BITNAMI_SETTINGS)


def scripts_command(container: Container) -> str:
    """Return the command that prints a container's scripts that change the membership; empty if it starts none."""
    copy = "docker cp -L" if container.engine == "docker" else "podman cp"
    checks = []
    for word in " ".join(container.created.words).split()[:6]:
        if posixpath.basename(word) == "etcd":
            break
        if posixpath.basename(word) in SHELLS or not re.fullmatch(r"\.?/[\w./-]+|\w[\w./-]*\.sh", word):
            continue
        if word.startswith(find_harmless_scripts(container)):
            continue
        folders = (container.created.directory or "/", *(() if "/" in word else ("/usr/local/bin", "/usr/bin")))
        for path in (posixpath.normpath(posixpath.join(folder, word)) for folder in folders):
            source = f"{container.id}:{path}"
            read = sh(t"timeout -k 1 10 {copy:raw} {source} - 2>/dev/null | head -c 262144")
            checks.append(sh(t"! grep -aqE '^[^#]*{_CHANGE:raw}' < <({read:raw}) || echo {path}"))
    guard = (ENGINE, "docker_is_up || exit 0") if container.engine == "docker" else ()
    return "\n".join(("#: read the entry script", *guard, *checks)) if checks else ""


def check_scripts(host: str, container: Container, output: str) -> Problem | None:
    """Return the refusal if the output of `scripts_command` names a script."""
    if not output.strip():
        return None
    what = f"the script {output.splitlines()[0]}, which can add or remove members"
    return _script_refusal(host, container.created.image, what, find_data_dir(container.created), container)


def check_wrapper(host: str, launcher: str, text: str) -> Problem | None:
    """Return the refusal if the commands and scripts with which a host starts etcd add or remove members."""
    if not re.search(_CHANGE, text):
        return None
    summary = f"etcd is started through {launcher}, whose command or script adds or removes members by itself."
    remedy = f"Remove `member add` and `member remove` from it, and rerun. Or recover by hand.\n{advise_by_hand()}"
    return Problem("entry-script-changes-members", host, summary, remedy)


def _script_refusal(
    host: str,
    image: str,
    what: str,
    data_dir: str,
    container: Container | None,
    restore: str = RESTORE_SNAPSHOT,
    settings: str = "",
) -> Problem:
    remedy = lines(
        f"Requorum can recover it once the container's entrypoint is etcd, with the same data directory and settings.{settings}",
        _advise_new_container(container, data_dir),
        "Or recover by hand.",
        advise_by_hand(data_dir, replace="Replace only the failed members, as the image documents.", restore=restore),
    )
    return Problem(
        "entry-script-changes-members", host, f"The container of {image} starts etcd through {what}.", remedy
    )


def _advise_new_container(container: Container | None, data_dir: str) -> str:
    """Return how an edit of the entrypoint takes effect. It is not known yet whether the member serves."""
    warning = "" if data_dir else " First make sure that etcd's data is in a volume."
    text = f"That edit takes a new container. Replace one at a time, and start only a member that was serving.{warning}"
    project = container.project if container else None
    if project is None:
        return text
    up = sh(t"docker compose {project.options():raw} up --no-start --no-deps --force-recreate {project.service}")
    return lines(f"{text} For such a member, replace --no-start with -d:", command(up))


def _find_distribution(host: str, traces: Mapping[str, Sequence[str]]) -> Problem | None:
    """Return the refusal of a host of k3s or RKE2."""
    program = next((program for program in DISTRIBUTIONS if program in traces), "")
    if not program:
        return None
    name = DISTRIBUTIONS[program].name
    server_dir = posixpath.join(traces[f"{program}-root"][0], "server")
    role = traces.get(f"{program}-role", ())
    if "agent" in role:
        summary = f"This is an agent of {name}, which has no etcd."
        return Problem("etcd-not-found", host, summary, f"etcd runs on the servers. See {DISTRIBUTIONS_GUIDE}.")
    if "sqlite" in role:
        summary = f"This server of {name} has no etcd data. It has a SQLite database, {server_dir}/db/state.db."
        return Problem("etcd-not-found", host, summary, "Requorum cannot recover SQLite. Do not use `--cluster-reset`.")
    evidence = " and ".join(traces[program])
    summary = f"This is a server of {name}, which manages its own etcd in {server_dir}. It has {evidence}."
    remedy = (
        f"Set `runtime: {program}` under `etcd` in the inventory, and list every server. "
        f"Requorum then says what is wrong and what to run ({DISTRIBUTIONS_GUIDE}).\n"
        f"If {name} uses an external etcd, run Requorum on the hosts where that etcd is installed."
    )
    return Problem("etcd-managed-elsewhere", host, summary, remedy)
