"""What the runtimes that use a systemd unit have in common: the service and the container.

Their fence is a drop-in with an assertion that always fails. It is not a mask, because systemd cannot mask a unit
whose file is in /etc, and because Requorum could not tell its own mask from an operator's.

They enable `--force-new-cluster` with files under /run alone. After a reboot, the fence applies again.
"""

from collections.abc import Mapping

from requorum.common.problems import Problem
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.unit import UnitSource
from requorum.etcd.config.unit_force import (
    DEFAULT_ELECTION,
    ENVIRONMENT,
    FAST_ELECTION,
    Overlay,
    last_drop_in,
    overlay_for,
    plain_overlay,
)
from requorum.etcd.config.values import parse_integer
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.files import AssembleFile, RemoveFile, WriteFile
from requorum.hosts.changes.service import EnableEtcd, ReloadUnits, RunEtcd, StopEtcd
from requorum.hosts.diagnosis.preflight.capacity import has_large_database
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.discovery_errors import advise_commands
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.runtimes.base import (
    START_BY_RECOVERY,
    Runtime,
    check_no_conflicts,
    check_unit_enabled,
    kill_if_hung,
)
from requorum.run.change import Change

_CANNOT_BE_DISABLED = ("static", "generated")
"""Unit file states without an [Install] section. `systemctl disable` has no effect, and another unit may start etcd."""
_DROP_IN = (
    "# Requorum forces a new cluster at the next start of etcd, and takes this away again.\n"
    "# Its fence does not hold meanwhile.\n"
    f"[Unit]\nAssertPathExists=\n[Service]\nEnvironmentFile=-{ENVIRONMENT}\n"
)
"""Compared with the file on the host, which an earlier release may have written: do not reword it."""


class UnitRuntime(Runtime):
    def definition_files(self, facts: HostFacts) -> tuple[str, ...]:
        return facts.unit.fragment, *facts.unit.drop_ins, *facts.unit.environment_files

    def stop(self, facts: HostFacts) -> list[ScriptChange]:
        runtime = facts.unit.runtime
        kill = kill_if_hung(facts, "systemctl", "thaw", runtime.unit)
        return [*kill, StopEtcd(facts.name, unit=runtime.unit, container=runtime.container)]

    def start_at_boot(self, facts: HostFacts) -> list[Change]:
        return [EnableEtcd(facts.name, facts.unit.runtime.unit)]

    def run(self, facts: HostFacts) -> list[Change]:
        return [RunEtcd(facts.name, facts.unit.runtime.unit)]

    def fence(self, facts: HostFacts) -> list[Change]:
        """Write the drop-in before stopping etcd, so that nothing can restart it in between."""
        path = facts.unit.runtime.fence
        since = f"recovery {facts.marker.recovery} by {facts.marker.operator}" if facts.marker else "a recovery"
        # This text is compared with the file on the host, which an earlier release may have written: do not reword it.
        text = (
            f"# Requorum keeps etcd down on this host: {since}.\n"
            "# It lifts this fence when the host joins the cluster again. Etcd must not start here with its old data.\n"
            "[Unit]\n"
            "AssertPathExists=/this-host-is-fenced-by-requorum\n"
        )
        return [
            WriteFile(facts.name, path, text, is_generated=True, describes_run=True),
            ReloadUnits(facts.name, path, present=True),
            *self.stop(facts),
        ]

    def unfence(self, facts: HostFacts) -> list[Change]:
        path = facts.unit.runtime.fence
        return [RemoveFile(facts.name, path), ReloadUnits(facts.name, path, present=False)]

    def force(self, facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
        """Write the files. The facts report a force if the first drop-in exists, so the second never exists without it."""
        host, conf, runtime = facts.name, facts.conf, facts.unit.runtime
        overlay = _overlay(facts, leads_joins=leads_joins)
        generated = conf.source.generated if isinstance(conf.source, UnitSource) else {}
        readers = {"reader": facts.unit.user, "reader_of": conf.data_dir}
        changes: list[Change] = [
            *(
                AssembleFile.of(host, path, parts, conf.texts, generated, like=original, **readers)
                for path, (original, parts) in overlay.copies.items()
            ),
            WriteFile(host, ENVIRONMENT, overlay.environment, is_generated=True),
            WriteFile(host, runtime.force, _DROP_IN, is_generated=True),
        ]
        if not overlay.drop_in:
            return [*changes, ReloadUnits(host, runtime.force, present=True)]
        last = last_drop_in(runtime.unit)
        return [
            *changes,
            AssembleFile.of(host, last, overlay.drop_in, conf.texts, generated, like=runtime.force),
            ReloadUnits(host, last, present=True),
            ReloadUnits(host, runtime.force, present=True),
        ]

    def unforce(self, facts: HostFacts) -> list[Change]:
        drop_ins, others = _files(facts)
        return [
            *(RemoveFile(facts.name, path) for path in drop_ins),
            *(ReloadUnits(facts.name, path, present=False) for path in drop_ins),
            *(RemoveFile(facts.name, path) for path in others),
        ]

    def force_path(self, facts: HostFacts) -> str:
        return facts.unit.runtime.force

    def config_problems(self, facts: HostFacts) -> list[Problem]:
        return check_no_conflicts(facts)

    def boot_problems(self, facts: HostFacts) -> list[Problem]:
        if facts.unit.runtime.manifest_missing:  # the verdict reports the manifest
            return []
        return check_unit_enabled(facts, START_BY_RECOVERY if facts.unit.fenced else "")

    def is_disabled(self, facts: HostFacts) -> bool:
        return facts.unit.file_state == "disabled"

    def keep_stopped_command(self, facts: HostFacts) -> str:
        unit, short = facts.unit, facts.unit.runtime.short
        if unit.load == "not-found":  # the unit file is gone, and an etcd started by hand belongs to no unit
            pids = " ".join(str(process.pid) for process in facts.processes)
            return f"systemctl stop {short}" if unit.is_running else f"kill {pids}"
        command = f"systemctl mask --now {short}"
        if unit.masked:
            command = f"systemctl stop {short}"
        elif unit.file_state not in _CANNOT_BE_DISABLED:
            command = f"systemctl disable --now {short}"
        elif unit.fragment.startswith("/etc/systemd/system/"):  # masking a unit there fails with "File exists"
            command = f"systemctl stop {short} && mv {unit.fragment} /root/ && systemctl daemon-reload"
        return " && ".join((command, *map(_stop_command, self.stray_processes(facts))))

    def restart_command(self, facts: HostFacts) -> str:
        return facts.unit.runtime.restart_unit_command(waits=facts.api.is_healthy)

    def log_command(self, facts: HostFacts) -> str:
        return f"journalctl -u {facts.unit.runtime.short}"

    def reload_command(self, facts: HostFacts) -> str:
        return "systemctl daemon-reload"


def _stop_command(stray: Process) -> str:
    """Return the command that stops a stray etcd permanently and waits until it has exited.

    An etcd started by hand may be inside sshd.service, which must keep running. A transient unit cannot be disabled.
    """
    if stray.unit.endswith(".service") and "etcd" in stray.unit:
        return f"{{ systemctl disable --now {stray.unit} || systemctl stop {stray.unit}; }}"
    return f"kill {stray.pid} && tail --pid={stray.pid} -f /dev/null"


def check_forceable(facts: HostFacts) -> list[Problem]:
    """Return a problem if no files under /run would make this etcd start with `--force-new-cluster`."""
    try:
        _overlay(facts)
    except ConfigError as error:
        remedy = advise_commands(facts.unit.runtime.unit)
        return [Problem("runtime-unsupported", facts.name, str(error), remedy)]
    return []


def _overlay(facts: HostFacts, *, leads_joins: bool = False) -> Overlay:
    source, timers = facts.conf.source, _timers(facts, leads_joins=leads_joins)
    return overlay_for(source, facts.conf.texts, timers) if isinstance(source, UnitSource) else plain_overlay(timers)


def _timers(facts: HostFacts, *, leads_joins: bool) -> Mapping[str, str]:
    """Return the timers that shorten the forced start's election; empty to keep the configured ones.

    They stay if a flag sets one, because etcd 3.4 refuses a flag with its variable. A leader steps down if its followers
    are silent for an election timeout, so a process that leads the joins gets nothing shorter than etcd's defaults. It may
    also become a follower, so its timeout has to span two of the configured heartbeats. With a large database it keeps
    the configured timers: the joins then take long and load the disks, and a second hardly matters.
    """
    if any(facts.has_flag(flag) for flag in FAST_ELECTION):
        return {}
    if not leads_joins:
        return FAST_ELECTION
    heartbeat, election = (parse_integer(facts.conf.get(name) or default) for name, default in DEFAULT_ELECTION.items())
    if has_large_database(facts) or heartbeat is None or election is None:
        return {}
    return DEFAULT_ELECTION if 2 * heartbeat <= int(DEFAULT_ELECTION["election-timeout"]) < election else {}


def _files(facts: HostFacts) -> tuple[list[str], list[str]]:
    """Return the drop-ins, in the order in which to remove them, and the other files."""
    runtime = facts.unit.runtime
    last = last_drop_in(runtime.unit)
    try:
        overlay = _overlay(facts)
    except ConfigError:  # the operator has changed the unit since
        return [last, runtime.force], [ENVIRONMENT]
    has_last = bool(overlay.drop_in) or last in facts.unit.drop_ins
    return [*([last] if has_last else []), runtime.force], [ENVIRONMENT, *overlay.copies]
