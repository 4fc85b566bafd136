"""The runtime-specific questions that the rest of Requorum asks about a host.

The survey attaches the host's runtime to its facts as `HostFacts.advisor`, so the diagnosis does not need to know
which runtimes exist. The implementations are in `requorum.hosts.runtimes`.
"""

from dataclasses import dataclass
from typing import ClassVar, Protocol, TypeVar

from requorum.common.parsing.env_file import Dialect
from requorum.common.problems import Problem
from requorum.hosts.launchers.facts.process import Process

Facts = TypeVar("Facts")
"""Always `HostFacts`, which contain the advisor and so cannot be imported here."""


@dataclass(frozen=True, slots=True)
class ManualStep:
    command: str
    """One line of shell."""
    reason: str = ""
    """Full sentences; empty if the command needs no explanation."""


@dataclass(frozen=True, slots=True)
class ProgramAdvice:
    """What to tell the operator about a program of etcd that is missing or unsuitable."""

    etcd_remedy: str
    etcdctl_remedy: str
    v2_etcdctl_remedy: str
    absence: str
    """Where a program was not found, as a phrase that follows its name."""


class RuntimeAdvisor(Protocol[Facts]):
    """The read-only half of `requorum.hosts.runtimes.base.Runtime`. Every method is a pure function of the facts."""

    name: ClassVar[str]
    """The value of the inventory's `etcd.runtime` that describes this runtime."""
    env_dialect: ClassVar[Dialect]
    """The syntax in which an environment file reaches etcd."""
    needs_container_engine: ClassVar[bool] = True
    """etcd can start only while Docker or a similar engine is running."""
    unknown_version_reason: ClassVar[str] = "no container of etcd is running"
    """Why the version of a stopped etcd may be unknown; empty if its binary is always on the host."""
    has_own_unit: ClassVar[bool] = True
    """The state of `RuntimeFacts.unit` is etcd's, and not that of a supervisor such as Docker."""
    is_run_by_kubelet: ClassVar[bool] = False
    """A kubelet starts etcd, and waits longer after each failure. Its restart ends that wait."""
    implies_control_plane: ClassVar[bool] = False
    """etcd serves a Kubernetes control plane, which starts an emptied member by itself and writes to it."""
    stop_is_fence: ClassVar[bool] = False
    """A stopped etcd does not start at boot, and nothing can enable it without starting it."""
    edits_settings: ClassVar[bool] = True
    """Requorum can change etcd's settings. Otherwise etcd always starts with its own, and only its data is changed."""
    restarts_on_edit: ClassVar[bool] = False
    """An edit of the settings restarts a running etcd."""
    keeps_old_settings: ClassVar[bool] = False
    """An edit takes a new container, so it cannot be applied to a running etcd without a restart."""
    forces_by_flag: ClassVar[bool] = False
    """Requorum's own forced start has `--force-new-cluster` on the command line."""
    forced_start_note: ClassVar[str] = ""
    """What else is stopped during a forced start, for the operator."""
    removes_probe: ClassVar[bool] = False
    """A recovery removes the liveness probe, if there is one."""

    def evidence(self, facts: Facts) -> str:
        """Return why this runtime was detected, as a clause."""

    def definition_files(self, facts: Facts) -> tuple[str, ...]:
        """Return the files that a backup needs to start etcd again, besides those that the settings refer to."""

    def program_advice(self, facts: Facts) -> ProgramAdvice:
        """Return how the operator provides etcd's programs."""

    def owner(self, facts: Facts) -> str:
        """Return the name or ID of the user that must own etcd's files; empty to use the data directory's owner."""

    def container_user(self, facts: Facts) -> tuple[str, set[str]]:
        """Return the user ID in etcd's container, and its groups. The ID is empty for root, a name or no container."""

    def stray_processes(self, facts: Facts) -> list[Process]:
        """Return the etcd processes that a stop would not end, because something else has started them."""
        return []

    def can_lead_joins_while_forced(self, facts: Facts) -> bool:
        """Return whether nothing can start a forced process again with its own arguments, as a container engine can."""
        return False

    def is_killed_without_quorum(self, facts: Facts) -> bool:
        """Return whether a probe that a recovery leaves in place will kill an etcd that has no quorum."""
        return False

    def after_edit(self, facts: Facts, text: str) -> Facts:
        """Return the simulated facts, apart from the settings, once a file with settings has this content."""
        return facts

    def obstacles(self, facts: Facts) -> list[Problem]:
        """Return what prevents Requorum from stopping, starting or forcing etcd. Includes `config_problems`."""

    def config_problems(self, facts: Facts) -> list[Problem]:
        """Return the settings that this runtime would pass to etcd incorrectly."""
        return []

    def image_problems(self, facts: Facts) -> list[Problem]:
        """Return why the next start may run another image. They are among the `restart_obstacles`."""
        return []

    def volume_problems(self, facts: Facts) -> list[Problem]:
        """Return a problem if etcd's data is only in its container. The rule is the same for every runtime."""

    def restart_obstacles(self, facts: Facts) -> list[Problem]:
        """Return what a restart would change without the operator's consent. They are among the `obstacles`."""
        return self.image_problems(facts)

    def duplicates(self, facts: Facts) -> list[Problem]:
        """Return the second definitions of etcd that would make stopping or starting it unreliable."""
        return []

    def abort_obstacles(self, facts: Facts) -> list[Problem]:
        """Return what prevents an abort from removing the fence while it leaves etcd stopped."""
        return []

    def boot_problems(self, facts: Facts) -> list[Problem]:
        """Return why etcd does not start at boot; empty if it does or might."""

    def boot_note(self, facts: Facts) -> str:
        """Return why etcd may not start at boot although its unit does; empty if there is no such doubt."""
        return ""

    def is_enabled_by_generator(self, facts: Facts) -> bool:
        """Return whether a generated unit starts at boot, which `systemctl is-enabled` does not tell."""
        return False

    def is_disabled(self, facts: Facts) -> bool:
        """Return whether a reboot would leave etcd stopped, even without a fence or a mask."""

    def keep_stopped_command(self, facts: Facts) -> str:
        """Return the command that stops etcd and keeps it stopped across reboots."""

    def restart_command(self, facts: Facts) -> str:
        """Return the command that restarts etcd with its present settings. It never waits for a lost quorum."""

    def reload_command(self, facts: Facts) -> str:
        """Return the command that makes the next start use an edited definition; empty if it does so anyway."""
        return ""

    def definition_command(self, facts: Facts) -> str:
        """Return the command that shows how etcd is started."""

    def log_command(self, facts: Facts) -> str:
        """Return the command that shows etcd's service log."""

    def force_path(self, facts: Facts) -> str:
        """Return the file through which Requorum enables `--force-new-cluster`."""
