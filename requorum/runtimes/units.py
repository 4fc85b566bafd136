"""What the runtimes that use a systemd unit have in common: the service and the container.

Their fence is a drop-in with an assertion that always fails. It is not a mask, because systemd cannot mask a unit
whose file is in /etc, and because Requorum could not tell its own mask from an operator's.
"""

from __future__ import annotations

from requorum.changes import Change
from requorum.changes.files import RemoveFile, WriteFile
from requorum.changes.service import EnableEtcd, ReloadUnits, RunEtcd, StopEtcd
from requorum.facts.host import HostFacts
from requorum.facts.machine.process import Process
from requorum.facts.machine.service import NOT_AT_BOOT
from requorum.problems import Problem
from requorum.runtimes.base import START_BY_RECOVERY, Runtime, kill_if_hung

_CANNOT_BE_DISABLED = ("static", "generated")
"""Unit file states without an [Install] section. `systemctl disable` has no effect, and another unit may start etcd."""


class UnitRuntime(Runtime):
    """The shared part of a `Runtime` in which a systemd unit starts and stops etcd."""

    def definition_files(self, facts: HostFacts) -> tuple[str, ...]:
        return facts.unit.fragment, *facts.unit.drop_ins, *facts.unit.environment_files

    def stop(self, facts: HostFacts) -> list[Change]:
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
            WriteFile(facts.name, path, text, is_generated=True),
            ReloadUnits(facts.name, path, present=True),
            *self.stop(facts),
        ]

    def unfence(self, facts: HostFacts) -> list[Change]:
        path = facts.unit.runtime.fence
        return [RemoveFile(facts.name, path), ReloadUnits(facts.name, path, present=False)]

    def boot_problems(self, facts: HostFacts) -> list[Problem]:
        unit, short = facts.unit, facts.unit.runtime.short
        if (
            unit.file_state not in NOT_AT_BOOT or unit.runtime.manifest_missing
        ):  # the verdict reports a missing manifest
            return []
        unmask = f"systemctl unmask {short} && " if unit.file_state.startswith("masked") else ""
        remedy = f"Run:\n  {unmask}systemctl enable {short}"
        if unit.fenced:
            remedy = START_BY_RECOVERY
        summary = f"etcd does not start at boot: {unit.runtime.unit} is {unit.file_state}."
        return [Problem("not-started-at-boot", facts.name, summary, remedy)]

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
        return f"systemctl restart {facts.unit.runtime.short}"

    def log_command(self, facts: HostFacts) -> str:
        return f"journalctl -u {facts.unit.runtime.short}"

    def flag_removal_advice(self, facts: HostFacts, flag: str) -> str:
        short = facts.unit.runtime.short
        return (
            f"Remove --{flag} from the unit, whatever its value. This shows the unit's files:\n"
            f"  systemctl cat {short}\n"
            "Then run:\n"
            f"  systemctl daemon-reload && systemctl restart --no-block {short}"
        )


def _stop_command(stray: Process) -> str:
    """Return the command that stops a stray etcd permanently and waits until it has exited.

    An etcd started by hand may be inside sshd.service, which must keep running. A transient unit cannot be disabled.
    """
    if stray.unit.endswith(".service") and "etcd" in stray.unit:
        return f"{{ systemctl disable --now {stray.unit} || systemctl stop {stray.unit}; }}"
    return f"kill {stray.pid} && tail --pid={stray.pid} -f /dev/null"
