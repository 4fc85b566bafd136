"""The extension point for how etcd is run, and helpers that its implementations share."""

import shlex
from collections.abc import Sequence
from typing import Protocol

from requorum.common.problems import Problem
from requorum.etcd.config.env_file import FORCE_LINES, with_force
from requorum.etcd.config.model import ConfigError, EtcdConfig, variable_of
from requorum.hosts.changes.backup import snapshot_cleanup
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.maintenance import Maintenance
from requorum.hosts.changes.restart import KillHung
from requorum.hosts.diagnosis.advice import advise_change
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.advisor import ManualStep, ProgramAdvice, RuntimeAdvisor
from requorum.hosts.launchers.facts.runtime import MANIFEST
from requorum.hosts.launchers.facts.service import NOT_AT_BOOT
from requorum.hosts.runtimes.image_tools import ExtractTools, RemoveTools
from requorum.hosts.runtimes.volumes import check_data_on_host
from requorum.run.change import Change

START_BY_RECOVERY = "If this host should be a member, a recovery starts it or lets it rejoin."


class Runtime(RuntimeAdvisor[HostFacts], Protocol):
    """One way of running etcd.

    The methods here return the changes for an action. The problems and advice are in `RuntimeAdvisor`. An
    implementation is a stateless value, because it becomes part of the facts. The defaults suit an etcd that runs from
    an image. mypy reports a method without a default that an implementation lacks.
    """

    def stop(self, facts: HostFacts) -> list[ScriptChange]:
        """Stop etcd cleanly and wait until no etcd process is left."""

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        """Start etcd and wait until it serves, allowing `loading` extra seconds for it to load its data."""

    def run(self, facts: HostFacts) -> list[Change]:
        """Start etcd and wait only until its process runs. Without a quorum it never serves."""

    def start_at_boot(self, facts: HostFacts) -> list[Change]:
        """Make etcd start at boot."""

    def force(self, facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
        """Enable `--force-new-cluster` for the next start. With `leads_joins`, other members will join that process."""

    def unforce(self, facts: HostFacts) -> list[Change]:
        """Undo `force`."""

    def fence(self, facts: HostFacts) -> list[Change]:
        """Stop etcd and keep it stopped across reboots."""

    def unfence(self, facts: HostFacts) -> list[Change]:
        """Allow `start` to start etcd again."""

    def unfence_only(self, facts: HostFacts) -> list[Change]:
        """Remove the fence from a host whose etcd is to remain stopped."""
        return self.unfence(facts)

    def try_fence(self, facts: HostFacts, scripts: str) -> list[Change]:
        """Verify on a fenced host without data that `scripts`, which start etcd, cannot undo the fence."""
        return []

    def save_settings(self, facts: HostFacts) -> list[Change]:
        """Save on the host the settings that a later run could not read while etcd is stopped."""
        return []

    def prepare_join(self, facts: HostFacts, through: HostFacts) -> list[Change]:
        """Tell a joiner about the cluster of `through`, if `initial-cluster` cannot do that."""
        return []

    def keep_alive_during(self, facts: HostFacts, change: Maintenance) -> Change:
        """Keep health checks from killing etcd during a change in which it answers no request."""
        return change

    def extract_tools(self, facts: HostFacts) -> ScriptChange | None:
        """Make etcd's programs available on the host while etcd is stopped; None if they always are."""
        return ExtractTools(facts.name, facts.image)

    def remove_tools(self, facts: HostFacts) -> list[Change]:
        """Undo `extract_tools`, and remove what an interrupted snapshot has left in the data directory."""
        return [RemoveTools(facts.name), *snapshot_cleanup(facts)]

    def save_log(self, facts: HostFacts, directory: str) -> list[Change]:
        """Save the service log in a new directory, if a restart of etcd would delete it."""
        return []

    def volume_problems(self, facts: HostFacts) -> list[Problem]:
        return check_data_on_host(facts)

    def definition_command(self, facts: HostFacts) -> str:
        runtime = facts.unit.runtime
        return f"cat {runtime.manifest}" if runtime.manifest else f"systemctl cat {runtime.short}"

    def program_advice(self, facts: HostFacts) -> ProgramAdvice:
        """Return advice about the image. Installing a package would not help."""
        install = "Put the etcdctl of etcd's release on the host, and set `etcd.bin_dir` to its directory."
        return ProgramAdvice(
            etcd_remedy=f"Make sure that Docker can run the image {facts.image}.",
            etcdctl_remedy=install,
            v2_etcdctl_remedy=install,
            absence=f"is neither in the image {facts.image} nor on the host",
        )

    def owner(self, facts: HostFacts) -> str:
        """Return the container's user, but only if the data directory belongs to root, as that of a new disk does.

        The container's user ID may be mapped to another on the host.
        """
        disk = facts.machine.provisions.disk("data")
        return self.container_user(facts)[0] if disk is not None and disk.owner == 0 else ""


class HostProgram(Runtime):
    """What differs from the defaults if etcd is installed on the host, and has no image."""

    needs_container_engine = False
    unknown_version_reason = ""

    def extract_tools(self, facts: HostFacts) -> ScriptChange | None:
        return None

    def owner(self, facts: HostFacts) -> str:
        return "" if facts.unit.user == "root" else facts.unit.user

    def container_user(self, facts: HostFacts) -> tuple[str, set[str]]:
        return "", set()


def kill_if_hung(facts: HostFacts, *thaw: str) -> list[ScriptChange]:
    """Return what has to precede the stop of a hung etcd. `thaw` are the words of `KillHung.thaw`."""
    process = facts.hung_process
    return [KillHung(facts.name, process.pid, process.started, shlex.join(thaw))] if process else []


def numeric_user(user: str, group: str, *added: str) -> tuple[str, set[str]]:
    """Return the result of `container_user` for a container's settings. The default group has the user's ID."""
    return user if user.isdecimal() and user != "0" else "", {group or user, *added}


def format_steps(steps: Sequence[ManualStep]) -> str:
    """Return the reasons, then the commands on one line, joined by `&&` so that a failure stops the rest."""
    reasons = " ".join(dict.fromkeys(step.reason for step in steps if step.reason))
    return f"{reasons} Run:\n  {' && '.join(step.command for step in steps)}".lstrip()


def check_unit_loaded(facts: HostFacts) -> list[Problem]:
    unit = facts.unit
    if unit.load in ("loaded", "masked"):
        return []
    remedy = f"Correct the fault that this shows, and run `systemctl daemon-reload`:\n  systemctl status {unit.runtime.short}"
    if unit.load == "not-found":
        remedy = (
            "Restore whatever runs etcd on this host, without starting it. Requorum looks for a systemd unit that runs "
            f"etcd or its container, and for a static pod ({MANIFEST})."
        )
    return [Problem("unit-not-loaded", facts.name, f"{unit.runtime.unit} is {unit.load}.", remedy)]


def check_unit_enabled(facts: HostFacts, remedy: str = "") -> list[Problem]:
    """Return a problem if the unit of etcd or its supervisor does not start at boot. The default remedy enables it."""
    state = facts.unit.file_state
    runtime = facts.unit.runtime
    if state not in NOT_AT_BOOT:
        return []
    option = "--runtime " if state == "masked-runtime" else ""
    unmask = f"systemctl unmask {option}{runtime.short} && " if state.startswith("masked") else ""
    summary = f"etcd does not start at boot: {runtime.unit} is {state}."
    remedy = remedy or f"Run:\n  {unmask}systemctl enable {runtime.short}"
    return [Problem("not-started-at-boot", facts.name, summary, remedy)]


def config_not_read(facts: HostFacts) -> Problem:
    runtime = facts.unit.runtime
    return Problem(
        "config-not-read",
        facts.name,
        f"{runtime.manifest or runtime.unit} does not read {facts.conf.path}.",
        "Requorum found no other settings for it. If an edit has removed that reference, restore it.",
    )


def check_no_conflicts(facts: HostFacts) -> list[Problem]:
    """Return a problem if this version of etcd would refuse to start, because a setting is a flag and a variable."""
    conflicts = facts.conf.launch.conflicts if facts.conf.launch else ()
    if not conflicts:
        return []
    pairs = ", ".join(f"--{name} and {variable_of(name)}" for name in conflicts)
    runtime = facts.unit.runtime
    show = f"\nThis shows the unit's files:\n  systemctl cat {runtime.short}" if facts.advisor.has_own_unit else ""
    where = runtime.unit if facts.advisor.has_own_unit else runtime.manifest or facts.conf.path
    summary = f"{where} sets both {pairs}. From 3.4 on, etcd refuses to start with both."
    remedy = advise_change(facts, "Remove one of each pair.", where, needs_restart=False) + show
    return [Problem("flag-and-variable", facts.name, summary, remedy)]


def check_force_not_set(facts: HostFacts) -> list[Problem]:
    """Return a problem if the configuration file sets `force-new-cluster` in a way that would override Requorum's line."""
    conf = facts.conf
    if "force-new-cluster" not in conf.settings or _is_overridable(conf):
        return []
    summary = f"{conf.path} sets {conf.spell('force-new-cluster')}."
    remedy = "Remove the assignment. Requorum has to override it for one start, and cannot do that as it is written."
    return [Problem("config-sets-force", facts.name, summary, remedy)]


def _is_overridable(conf: EtcdConfig) -> bool:
    """Return whether no assignment of the operator's is left while Requorum forces etcd."""
    rest = with_force(conf.text).removeprefix(FORCE_LINES)
    try:
        return "force-new-cluster" not in conf.source.parse({**conf.texts, conf.path: rest}).settings
    except ConfigError:
        return False
